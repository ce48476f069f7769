package snmppdu

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Profile describes one product according to its MIB. Its OIDs are relative to the enterprises
// subtree, .1.3.6.1.4.1.
type Profile struct {
	Model        string // Model is the name of the driver's model for this product.
	ObjectID     string // ObjectID is the sysObjectID. It is absolute if it starts with a dot.
	IDAsText     bool   // IDAsText reports the sysObjectID as a string instead of an OID.
	Outlets      []OutletSpec
	Status       StatusColumn
	Off, On      Command
	ExtraColumns []ExtraColumn
	// These optional columns hold each outlet's name, its number, and the number of its unit.
	NameColumn, NumberColumn, UnitColumn string
	// WattsColumn holds the real load of the outlet, regardless of the reported relay state. A "*"
	// marks the position of the row index if that is not at the end.
	WattsColumn string
	// EmptyRows are table rows that exist without an outlet. Their status is EmptyState.
	EmptyRows  []string
	EmptyState int
	// ExtraObjects are other nearby objects, such as thresholds, commands for all outlets, and the
	// firmware name.
	ExtraObjects []Object
	// TwoPhaseCommands means that the commands 1 to 4 only mark an outlet, and that any other
	// command also executes all marks.
	TwoPhaseCommands bool
}

// OutletSpec describes one outlet of a product.
type OutletSpec struct {
	Name       string // Name is the outlet's name in the driver's settings.
	Row        string // Row is the outlet's index in the tables.
	CommandRow string // CommandRow is the index in the command column. It defaults to Row.
	Unit       int
	Number     int // Number is the outlet's number within its unit.
}

// StatusColumn describes the column of outlet states, and the value for each state. Transitioning,
// Rebooting and Locked are 0 if the product has no such value.
type StatusColumn struct {
	Column                           string
	Off, On                          int
	Transitioning, Rebooting, Locked int
}

// Command is the write that switches an outlet immediately.
type Command struct {
	Column string
	Value  int
}

// ExtraColumn describes an additional status column, which shows whether a command is pending or
// the relay has failed. Pending and Failed are 0 if the column has no such value.
type ExtraColumn struct {
	Column          string
	Off, On         int // Off and On are the values while no command is pending.
	Pending, Failed int
}

// Object is a single SNMP object that belongs to no outlet.
type Object struct {
	OID      string
	Type     string // Type is INTEGER, GAUGE or STRING.
	Value    string
	Writable bool
}

const enterprises = ".1.3.6.1.4.1."

// numberedOutlets returns the outlets 1 to n, whose names and rows are their numbers.
func numberedOutlets(n int) []OutletSpec { return prefixedOutlets("", "", n) }

// prefixedOutlets returns the outlets 1 to n, whose names and rows are their numbers with a prefix.
func prefixedOutlets(namePrefix, rowPrefix string, n int) []OutletSpec {
	var list []OutletSpec
	for i := 1; i <= n; i++ {
		list = append(list, OutletSpec{
			Name:   namePrefix + strconv.Itoa(i),
			Row:    rowPrefix + strconv.Itoa(i),
			Number: i,
			Unit:   1,
		})
	}
	return list
}

// chainedOutlets returns the outlets of several chained units that share one table. The names have
// the form "unit.number", and the rows are numbered consecutively.
func chainedOutlets(units, perUnit int) []OutletSpec {
	var list []OutletSpec
	for i := range units * perUnit {
		s := OutletSpec{Row: strconv.Itoa(i + 1), Unit: i/perUnit + 1, Number: i%perUnit + 1}
		s.Name = fmt.Sprintf("%d.%d", s.Unit, s.Number)
		list = append(list, s)
	}
	return list
}

// scalarOutlets returns the outlets 1 to n of a MIB that has a scalar object for each outlet
// instead of a table. The functions map an outlet's number to the numbers of its state object and
// its command object.
func scalarOutlets(n int, state, command func(outlet int) int) []OutletSpec {
	var list []OutletSpec
	for i := 1; i <= n; i++ {
		list = append(list, OutletSpec{
			Name:       strconv.Itoa(i),
			Row:        fmt.Sprintf("%d.0", state(i)),
			CommandRow: fmt.Sprintf("%d.0", command(i)),
			Number:     i,
		})
	}
	return list
}

// formatRange formats each integer from first to last, inclusive.
func formatRange(first, last int, format string) []string {
	var list []string
	for i := first; i <= last; i++ {
		list = append(list, fmt.Sprintf(format, i))
	}
	return list
}

// OutletNames returns the names of all outlets, as they appear in the driver's settings.
func (p *Profile) OutletNames() []string {
	var list []string
	for _, s := range p.Outlets {
		list = append(list, s.Name)
	}
	return list
}

// RootOID returns the root of the smallest subtree that contains all objects of the product. Tests
// configure snmpd to pass the requests for this subtree to the simulated PDU.
func (p *Profile) RootOID() string {
	var root []int
	for i, o := range p.buildObjects(p.Outlets) {
		if i == 0 {
			root = slices.Clone(o.oid[:len(o.oid)-1])
		}
		for j := range root {
			if j >= len(o.oid) || root[j] != o.oid[j] {
				root = root[:j]
				break
			}
		}
	}
	return formatOID(root)
}

// mibObject is one leaf of the OID tree.
type mibObject struct {
	oid    []int
	outlet string
	// kind is the object's role: status, off, on, command, both (status and command), beside (an
	// ExtraColumn), name, watts, number, unit, empty (an unused row), or more (one of
	// Profile.ExtraObjects).
	kind        string
	extraColumn *ExtraColumn
	// standalone holds the value of an object that belongs to no outlet.
	standalone *Object
}

// buildObjects returns all objects of the product with the given outlets, sorted by OID. It skips
// columns that the product lacks. If two roles share an OID, the role that is added first wins.
func (p *Profile) buildObjects(outlets []OutletSpec) []mibObject {
	var list []mibObject
	add := func(o mibObject, column, row string) {
		if column == "" {
			return
		}
		o.oid = parseOID(enterprises + column + "." + row)
		if !slices.ContainsFunc(list, func(other mibObject) bool { return slices.Equal(other.oid, o.oid) }) {
			list = append(list, o)
		}
	}
	for _, outlet := range outlets {
		commandRow := outlet.CommandRow
		if commandRow == "" {
			commandRow = outlet.Row
		}
		switch {
		case p.Off.Column == p.Status.Column: // One object takes the commands and reports the state.
			add(mibObject{outlet: outlet.Name, kind: "both"}, p.Status.Column, outlet.Row)
		case p.Off.Column == p.On.Column:
			o := mibObject{outlet: outlet.Name, kind: "command"}
			for i := range p.ExtraColumns {
				if p.ExtraColumns[i].Column == p.Off.Column {
					o.extraColumn = &p.ExtraColumns[i]
				}
			}
			add(o, p.Off.Column, commandRow)
		default:
			add(mibObject{outlet: outlet.Name, kind: "off"}, p.Off.Column, commandRow)
			add(mibObject{outlet: outlet.Name, kind: "on"}, p.On.Column, commandRow)
		}
		add(mibObject{outlet: outlet.Name, kind: "status"}, p.Status.Column, outlet.Row)
		for i := range p.ExtraColumns {
			add(mibObject{outlet: outlet.Name, kind: "beside", extraColumn: &p.ExtraColumns[i]},
				p.ExtraColumns[i].Column, outlet.Row)
		}
		add(mibObject{outlet: outlet.Name, kind: "name"}, p.NameColumn, outlet.Row)
		watts, after, _ := strings.Cut(p.WattsColumn, ".*")
		add(mibObject{outlet: outlet.Name, kind: "watts"}, watts, outlet.Row+after)
		add(mibObject{outlet: outlet.Name, kind: "number"}, p.NumberColumn, outlet.Row)
		add(mibObject{outlet: outlet.Name, kind: "unit"}, p.UnitColumn, outlet.Row)
	}
	for _, row := range p.EmptyRows {
		add(mibObject{kind: "empty", standalone: &Object{Type: "INTEGER", Value: strconv.Itoa(p.EmptyState)}},
			p.Status.Column, row)
		add(mibObject{kind: "empty", standalone: &Object{Type: "INTEGER", Value: "0"}}, p.NumberColumn, row)
	}
	for i := range p.ExtraObjects {
		at := strings.LastIndex(p.ExtraObjects[i].OID, ".")
		add(mibObject{kind: "more", standalone: &p.ExtraObjects[i]}, p.ExtraObjects[i].OID[:at],
			p.ExtraObjects[i].OID[at+1:])
	}
	slices.SortFunc(list, func(a, b mibObject) int { return slices.Compare(a.oid, b.oid) })
	return list
}

// parseOID parses a dotted OID. It returns nil if the text is not a valid OID.
func parseOID(oid string) []int {
	list := make([]int, 0, strings.Count(oid, ".")+1)
	for label := range strings.SplitSeq(strings.TrimPrefix(strings.TrimSpace(oid), "."), ".") {
		n, err := strconv.Atoi(label)
		if err != nil {
			return nil
		}
		list = append(list, n)
	}
	return list
}

// formatOID returns the dotted form of an OID, with a leading dot.
func formatOID(oid []int) string {
	text := make([]byte, 0, 64)
	for _, n := range oid {
		text = strconv.AppendInt(append(text, '.'), int64(n), 10)
	}
	return string(text)
}
