package pdu

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// enterprises is the root below which every OID of the table lies (SMI Network Management Private Enterprise Codes).
const enterprises = ".1.3.6.1.4.1."

// model is one row of the table: how the outlets of a product line are switched and read. Rows that share a name are the
// forms of one product line, whose firmwares have their objects at different places; the PDU shows which one it is.
type model struct {
	name  string // value of the setting model
	title string // maker and product line
	// objectIDs are the values of sysObjectID, below enterprises: each with everything below it, or, after "=", exactly. A
	// template that begins with {id} continues the one that fits.
	objectIDs []string
	index     []component // of an outlet; the last ones may be given alone
	off, on   command
	status    string // OID template of the column that tells the state
	states    states
	beside    []beside // read together with the state
	// number and unit are the templates of the columns in which a row tells whose it is. Where several PDUs share one network
	// port, their outlets are the rows of one table, and {row} is found by these; elsewhere a row without an outlet is known by
	// them.
	number, unit string
	label        string // the outlet's own name, which its owner has given it
	signs        []sign // all of them hold for this form; none: its outlets answer
	marks        bool   // every command also carries out what others have marked in its column
}

// component is one number of an outlet's index. It may be left out if it has a default.
type component struct{ name, fallback string }

// The numbering schemes.
var (
	plain     = []component{{name: "outlet"}}
	unitOne   = []component{{"unit", "1"}, {name: "outlet"}}
	unitZero  = []component{{"unit", "0"}, {name: "outlet"}}
	deviceOne = []component{{"device", "1"}, {name: "outlet"}}
)

// command is what is written to switch. All values of the table are immediate: those that are delayed, cycle or lock are
// never written.
type command struct {
	oid   string // template
	value int    // INTEGER
}

// states is the enumeration of the status column, which often is not that of the command column.
type states struct {
	off, on int64
	moving  []word // on the way, or off and going on by itself
	others  []word // known, and neither on nor off for certain: locked, tripped, in error
	absent  []word // there is no such outlet, or it cannot be switched
}

// word is what a number means.
type word struct {
	value int64
	text  string
}

func find(words []word, v int64) string {
	i := slices.IndexFunc(words, func(w word) bool { return w.value == v })
	if i < 0 {
		return ""
	}
	return words[i].text
}

// beside is a column that is read together with the state: an outlet that is off beside any other value than these may go
// on by itself, or may never have gone off.
type beside struct {
	oid   string // template
	fine  []int64
	most  int64              // instead of fine: everything up to it is
	says  string             // what every other value means; %d is the value
	state fencing.PowerState // what the outlet is then
}

func (b *beside) speaksAgainst(v int64) bool {
	if b.most > 0 {
		return v > b.most
	}
	return !slices.Contains(b.fine, v)
}

// waits reports whether the column tells of commands that wait.
func (b *beside) waits() bool { return b.state == fencing.PowerTransition }

// pending is the column that tells whether an outlet which is off will go on by itself, since a command waits or somebody's
// reboot runs; it stays off beside the values in idle.
func pending(oid string, idle ...int64) beside {
	return beside{oid: oid, fine: idle, says: "pending", state: fencing.PowerTransition}
}

// relay is the column that tells whether the relay obeys.
func relay(oid string, fine int64) beside {
	return beside{oid: oid, fine: []int64{fine}, says: "but its relay failed", state: fencing.PowerUnknown}
}

// power is the column of an outlet's own meter, in watts; negative where it has none. A meter that lags makes off wait for it,
// even while it shows just what it did before the order: so does one behind contacts that are stuck, and nothing tells them apart sooner.
func power(oid string) beside {
	return beside{oid: oid, most: fencing.MeterNoiseWatts, says: "but drawing %d W", state: fencing.PowerUnknown}
}

// sign tells the forms of a product line apart.
type sign struct {
	oid  string // template
	what string // for people
	fits func(gosnmp.SnmpPDU) bool
}

// judge reads one value of the status column. Exactly off is off; a number that the table does not know is unknown.
func (s states) judge(v int64) (fencing.PowerState, string) {
	text, state := "unknown", fencing.PowerUnknown
	switch {
	case v == s.off:
		text, state = "off", fencing.PowerOff
	case v == s.on:
		text, state = "on", fencing.PowerOn
	case find(s.moving, v) != "":
		text, state = find(s.moving, v), fencing.PowerTransition
	default:
		text = cmp.Or(find(s.others, v), find(s.absent, v), text)
	}
	return state, fmt.Sprintf("%s(%d)", text, v)
}

// outlet is one outlet in the configuration's words and in the table's.
type outlet struct {
	name  string
	index []uint32
	row   uint32 // in a table over all units; until it is looked for, that of the first unit
}

// parseOutlet reads an index such as 3, or 1.1.3 where outlets are numbered within units.
func (m *model) parseOutlet(text string) (outlet, error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	missing := len(m.index) - len(parts)
	if missing < 0 || m.index[max(missing-1, 0)].fallback == "" && missing > 0 {
		return outlet{}, fmt.Errorf("%q is not of the form %s, which model %s uses for outlets", text, m.form(), m.name)
	}
	o := outlet{name: strings.TrimSpace(text)}
	for i, c := range m.index {
		number := c.fallback
		if i >= missing {
			number = parts[i-missing]
		}
		v, err := strconv.ParseUint(number, 10, 16)
		if err != nil {
			return outlet{}, fmt.Errorf("%q: %s %q is not a number from 0 to 65535", text, c.name, number)
		}
		o.index = append(o.index, uint32(v))
	}
	o.row = o.index[len(o.index)-1]
	return o, nil
}

// form is how outlets are numbered, for people: [unit.]outlet.
func (m *model) form() string {
	var b strings.Builder
	for i, c := range m.index {
		switch {
		case i == len(m.index)-1:
			b.WriteString(c.name)
		case c.fallback != "":
			b.WriteString("[" + c.name + ".]")
		default:
			b.WriteString(c.name + ".")
		}
	}
	return b.String()
}

// slot is a label of a template that an outlet's number is filled into: {outlet}; {outlet+1}, which counts one further; or
// {outlet+1!10}, which counts one further and leaves 10 out.
func (m *model) slot(label string, o outlet) (uint32, bool) {
	name, found := strings.CutPrefix(label, "{")
	if !found {
		return 0, false
	}
	name, left, _ := strings.Cut(strings.TrimSuffix(name, "}"), "!")
	name, next := strings.CutSuffix(name, "+1")
	v := o.row
	if name != "row" { // a test makes sure that every template names components of its row
		v = o.index[slices.IndexFunc(m.index, func(c component) bool { return c.name == name })]
	}
	if next {
		v++
	}
	if out, err := strconv.ParseUint(left, 10, 32); err == nil && uint64(v) >= out {
		v++
	}
	return v, true
}

// oid fills an outlet's index into a template such as 534.6.6.7.6.6.1.2.{unit}.{outlet}.
func (m *model) oid(template string, o outlet) string {
	labels := strings.Split(template, ".")
	for i, label := range labels {
		if v, ok := m.slot(label, o); ok {
			labels[i] = strconv.FormatUint(uint64(v), 10)
		}
	}
	return enterprises + strings.Join(labels, ".")
}

// accounts returns how many labels of a sysObjectID one of a row's accounts for; 0: it is another product.
func accounts(want, objectID string) int {
	want, exactly := strings.CutPrefix(want, "=")
	if !strings.HasPrefix(want, ".") {
		want = enterprises + want
	}
	if objectID == want || !exactly && strings.HasPrefix(objectID, want+".") {
		return strings.Count(want, ".") + 1
	}
	return 0
}

// matches returns how many labels of a sysObjectID a row accounts for; 0: it is another product.
func (m *model) matches(objectID string) int {
	best := 0
	for _, want := range m.objectIDs {
		best = max(best, accounts(want, objectID))
	}
	return best
}

// at is the row for one device, whose sysObjectID is part of its templates.
func (m *model) at(objectID string) *model {
	if !strings.HasPrefix(m.status, "{id}") {
		return m
	}
	here := *m
	for _, want := range m.objectIDs {
		if accounts(want, objectID) == m.matches(objectID) {
			for _, template := range []*string{&here.off.oid, &here.on.oid, &here.status, &here.label} {
				*template = strings.Replace(*template, "{id}", want, 1)
			}
			break
		}
	}
	return &here
}

// identify returns the rows that fit a sysObjectID best: none, one, or several that share it.
func identify(objectID string) []*model {
	best := 0
	var found []*model
	for _, m := range models {
		n := m.matches(objectID)
		switch {
		case n == 0 || n < best:
		case n > best:
			best, found = n, []*model{m.at(objectID)}
		default:
			found = append(found, m.at(objectID))
		}
	}
	return found
}

// forms returns the rows of a name.
func forms(name string) []*model {
	var list []*model
	for _, m := range models {
		if m.name == name {
			list = append(list, m)
		}
	}
	return list
}

// readsBack reports whether the state is read from where the command was written to: what was written there is read there
// again, whatever the place means.
func (m *model) readsBack() bool { return m.status == m.off.oid || m.status == m.on.oid }
