package snmppdu

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Profile is one product as its MIB describes it. Numbers are below .1.3.6.1.4.1.
type Profile struct {
	Model        string // the driver's, which is meant for it
	ObjectID     string // sysObjectID
	IDAsText     bool   // told as a text
	Outlets      []OutletSpec
	Status       StatusColumn
	Off, On      Command
	ExtraColumns []ExtraColumn
	// Columns of names and of what a row says of itself.
	NameColumn, NumberColumn, UnitColumn string
	WattsColumn                          string   // what goes through the outlet, whatever the relay says; * is the row, if it is not at the end
	EmptyRows                            []string // rows without an outlet, which exist all the same
	EmptyState                           int
	ExtraObjects                         []Object // what else lies near: thresholds, commands for all outlets, the firmware's name
	TwoPhaseCommands                     bool     // commands 1 to 4 only mark an outlet, and any other one carries out all marks
}

// OutletSpec is one outlet.
type OutletSpec struct {
	Name       string // as it is declared
	Row        string // its index in the tables
	CommandRow string // in the column of commands; empty: the same
	Unit       int
	Number     int // in the unit
}

// StatusColumn is the column of states, and its words. 0: it has none for that.
type StatusColumn struct {
	Column                           string
	Off, On                          int
	Transitioning, Rebooting, Locked int
}

// Command is an immediate one.
type Command struct {
	Column string
	Value  int
}

// ExtraColumn is a column that tells more about an outlet: whether something waits, whether its relay obeys.
type ExtraColumn struct {
	Column          string
	Off, On         int // nothing waits
	Pending, Failed int
}

// Object is a single one that is no outlet's.
type Object struct {
	OID      string
	Type     string // INTEGER, GAUGE, STRING
	Value    string
	Writable bool
}

const enterprises = ".1.3.6.1.4.1."

// numbered are outlets 1 to n.
func numbered(n int) []OutletSpec { return within("", "", n) }

// within are outlets 1 to n whose names and rows begin with something.
func within(name, row string, n int) []OutletSpec {
	var list []OutletSpec
	for i := 1; i <= n; i++ {
		list = append(list, OutletSpec{Name: name + strconv.Itoa(i), Row: row + strconv.Itoa(i), Number: i, Unit: 1})
	}
	return list
}

// chained are the outlets of several units in one table.
func chained(units, each int) []OutletSpec {
	var list []OutletSpec
	for i := range units * each {
		s := OutletSpec{Row: strconv.Itoa(i + 1), Unit: i/each + 1, Number: i%each + 1}
		s.Name = fmt.Sprintf("%d.%d", s.Unit, s.Number)
		list = append(list, s)
	}
	return list
}

// scalars are outlets that are objects of their own, which the MIB numbers one by one.
func scalars(n int, state, command func(outlet int) int) []OutletSpec {
	var list []OutletSpec
	for i := 1; i <= n; i++ {
		list = append(list, OutletSpec{Name: strconv.Itoa(i), Row: fmt.Sprintf("%d.0", state(i)), CommandRow: fmt.Sprintf("%d.0", command(i)), Number: i})
	}
	return list
}

func from(first, last int, format string) []string {
	var list []string
	for i := first; i <= last; i++ {
		list = append(list, fmt.Sprintf(format, i))
	}
	return list
}

// OutletNames are the outlets as they are declared.
func (p *Profile) OutletNames() []string {
	var list []string
	for _, s := range p.Outlets {
		list = append(list, s.Name)
	}
	return list
}

// RootOID is where all of its objects lie.
func (p *Profile) RootOID() string {
	var root []int
	for i, o := range p.objects(p.Outlets) {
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
	return format(root)
}

// object is one leaf of the tree.
type object struct {
	oid    []int
	outlet string
	kind   string // status, off, on, command, beside, name, number, unit, empty, more
	beside *ExtraColumn
	more   *Object
}

// objects are the leaves in the order of their numbers.
func (p *Profile) objects(outlets []OutletSpec) []object {
	var list []object
	add := func(o object, column, row string) {
		if column == "" {
			return
		}
		o.oid = parse(enterprises + column + "." + row)
		if !slices.ContainsFunc(list, func(other object) bool { return slices.Equal(other.oid, o.oid) }) {
			list = append(list, o)
		}
	}
	for _, s := range outlets {
		command := s.CommandRow
		if command == "" {
			command = s.Row
		}
		switch {
		case p.Off.Column == p.Status.Column: // one object is written and read
			add(object{outlet: s.Name, kind: "both"}, p.Status.Column, s.Row)
		case p.Off.Column == p.On.Column:
			o := object{outlet: s.Name, kind: "command"}
			for i := range p.ExtraColumns {
				if p.ExtraColumns[i].Column == p.Off.Column {
					o.beside = &p.ExtraColumns[i]
				}
			}
			add(o, p.Off.Column, command)
		default:
			add(object{outlet: s.Name, kind: "off"}, p.Off.Column, command)
			add(object{outlet: s.Name, kind: "on"}, p.On.Column, command)
		}
		add(object{outlet: s.Name, kind: "status"}, p.Status.Column, s.Row)
		for i := range p.ExtraColumns {
			add(object{outlet: s.Name, kind: "beside", beside: &p.ExtraColumns[i]}, p.ExtraColumns[i].Column, s.Row)
		}
		add(object{outlet: s.Name, kind: "name"}, p.NameColumn, s.Row)
		watts, after, _ := strings.Cut(p.WattsColumn, ".*")
		add(object{outlet: s.Name, kind: "watts"}, watts, s.Row+after)
		add(object{outlet: s.Name, kind: "number"}, p.NumberColumn, s.Row)
		add(object{outlet: s.Name, kind: "unit"}, p.UnitColumn, s.Row)
	}
	for _, row := range p.EmptyRows {
		add(object{kind: "empty", more: &Object{Type: "INTEGER", Value: strconv.Itoa(p.EmptyState)}}, p.Status.Column, row)
		add(object{kind: "empty", more: &Object{Type: "INTEGER", Value: "0"}}, p.NumberColumn, row)
	}
	for i := range p.ExtraObjects {
		at := strings.LastIndex(p.ExtraObjects[i].OID, ".")
		add(object{kind: "more", more: &p.ExtraObjects[i]}, p.ExtraObjects[i].OID[:at], p.ExtraObjects[i].OID[at+1:])
	}
	slices.SortFunc(list, func(a, b object) int { return slices.Compare(a.oid, b.oid) })
	return list
}

// parse reads an OID; nil if it is none.
func parse(oid string) []int {
	var list []int
	for label := range strings.SplitSeq(strings.TrimPrefix(strings.TrimSpace(oid), "."), ".") {
		n, err := strconv.Atoi(label)
		if err != nil {
			return nil
		}
		list = append(list, n)
	}
	return list
}

func format(oid []int) string {
	var b strings.Builder
	for _, n := range oid {
		b.WriteString("." + strconv.Itoa(n))
	}
	return b.String()
}
