package pdu

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// enterprisesPrefix is the OID of the private enterprises subtree (SMI Network Management Private
// Enterprise Codes). The OIDs in a model are relative to it.
const enterprisesPrefix = ".1.3.6.1.4.1."

// model describes how the outlets of a product line are switched and read. Models that share a name
// are firmware variants of one product line, with their objects at different OIDs. The driver
// detects the variant from the PDU's responses.
//
// OIDs are given as templates, with placeholders such as {outlet} for the outlet's index.
type model struct {
	name  string // name is the value of the setting "model".
	title string // title names the vendor and the product line.
	// objectIDs lists the matching values of sysObjectID. Each value also matches everything below
	// it, unless it starts with "=". In a template, a leading {id} stands for the value that
	// matches the PDU.
	objectIDs []string
	// index lists the components of an outlet's index. Leading components with a default may be
	// omitted.
	index      []indexComponent
	off, on    command
	status     string // status is the OID template of the column that holds the outlet's state.
	states     statusValues
	auxColumns []auxColumn // auxColumns are read together with the state.
	// numberColumn and unitColumn are the templates of the columns in which a table row reports its
	// outlet number and unit. If several PDUs share one network port and one table, these columns
	// are used to find the {row} of an outlet. Otherwise they identify rows that have no outlet.
	numberColumn, unitColumn string
	// labelColumn is the template of the column with the outlet's user-assigned name.
	labelColumn string
	// variantChecks must all pass for this variant. Without any, it is sufficient that the outlet's
	// status exists.
	variantChecks []variantCheck
	// runsMarkedActions is set if every command also executes the actions that other users have
	// marked in the command column.
	runsMarkedActions bool
}

// indexComponent is one number of an outlet's index. The settings may omit a component that has a
// default value.
type indexComponent struct{ name, defaultValue string }

// These are the common numbering schemes for outlets.
var (
	outletIndex        = []indexComponent{{name: "outlet"}}
	unitFromOneIndex   = []indexComponent{{"unit", "1"}, {name: "outlet"}}
	unitFromZeroIndex  = []indexComponent{{"unit", "0"}, {name: "outlet"}}
	deviceFromOneIndex = []indexComponent{{"device", "1"}, {name: "outlet"}}
)

// command is the object and value that are written to switch an outlet. All built-in commands take
// effect immediately. Values that delay, cycle or lock are never written.
type command struct {
	oid   string // oid is an OID template.
	value int    // value is written as an SNMP INTEGER.
}

// statusValues is the enumeration of the status column, which often differs from that of the
// command column.
type statusValues struct {
	off, on int64
	// transitional values mean that the outlet is switching, or is off but will come back on.
	transitional []namedValue
	// others are known values that are not certainly on or off, such as locked, tripped or error.
	others []namedValue
	absent []namedValue // absent values mean that the outlet does not exist or cannot be switched.
}

// namedValue is a value of an SNMP enumeration and its name.
type namedValue struct {
	value int64
	text  string
}

// lookupName returns the name of the value v, or "" if names does not contain v.
func lookupName(names []namedValue, v int64) string {
	i := slices.IndexFunc(names, func(w namedValue) bool { return w.value == v })
	if i < 0 {
		return ""
	}
	return names[i].text
}

// auxColumn is an auxiliary column that is read together with an outlet's state. An outlet counts
// as off only if the column has an allowed value. Otherwise the outlet may come back on, or may
// never have lost power.
type auxColumn struct {
	oid           string // oid is an OID template.
	allowedValues []int64
	maxValue      int64              // maxValue, if positive, replaces allowedValues and allows every value up to it.
	description   string             // description explains any other value. It may contain %d for the value.
	state         fencing.PowerState // state is reported instead of off for any other value.
}

// contradictsOff reports whether the value v in this column means that the outlet must not count as
// off.
func (c *auxColumn) contradictsOff(v int64) bool {
	if c.maxValue > 0 {
		return v > c.maxValue
	}
	return !slices.Contains(c.allowedValues, v)
}

// reportsPending reports whether the column shows pending commands.
func (c *auxColumn) reportsPending() bool { return c.state == fencing.PowerTransition }

// pendingColumn describes a column that shows whether an outlet that is off will come back on,
// because a command is pending or a reboot is in progress. The outlet counts as off only if the
// column has one of the idle values.
func pendingColumn(oid string, idle ...int64) auxColumn {
	return auxColumn{oid: oid, allowedValues: idle, description: "pending", state: fencing.PowerTransition}
}

// relayColumn describes a column that shows whether the relay works. The outlet counts as off only
// if the column has the healthy value.
func relayColumn(oid string, healthy int64) auxColumn {
	return auxColumn{
		oid:           oid,
		allowedValues: []int64{healthy},
		description:   "but its relay failed",
		state:         fencing.PowerUnknown,
	}
}

// meterColumn describes the column of an outlet's power meter, in watts. The value is negative if
// the outlet has no meter. The outlet counts as off only once the meter shows no more than noise. A
// lagging meter delays the confirmation even if its value has not changed since the command,
// because stuck contacts look the same.
func meterColumn(oid string) auxColumn {
	return auxColumn{
		oid:         oid,
		maxValue:    fencing.MeterNoiseWatts,
		description: "but drawing %d W",
		state:       fencing.PowerUnknown,
	}
}

// variantCheck tests one SNMP object to distinguish the firmware variants of a product line.
type variantCheck struct {
	oid         string // oid is an OID template.
	description string // description names the object in error messages.
	matches     func(gosnmp.SnmpPDU) bool
}

// decodeStatus converts a value of the status column to a power state and a text such as "off(2)".
// Only the exact off value counts as off, and an unlisted value is unknown.
func (s statusValues) decodeStatus(v int64) (fencing.PowerState, string) {
	text, state := "unknown", fencing.PowerUnknown
	switch {
	case v == s.off:
		text, state = "off", fencing.PowerOff
	case v == s.on:
		text, state = "on", fencing.PowerOn
	case lookupName(s.transitional, v) != "":
		text, state = lookupName(s.transitional, v), fencing.PowerTransition
	case lookupName(s.others, v) != "":
		text = lookupName(s.others, v)
	case lookupName(s.absent, v) != "":
		text = lookupName(s.absent, v)
	}
	return state, fmt.Sprintf("%s(%d)", text, v)
}

// outlet identifies one outlet by its name in the settings and by its SNMP index.
type outlet struct {
	name  string
	index []uint32
	// row is the outlet's row in a table that covers several units. Until the row has been looked
	// up, it is the outlet number, which is correct for the first unit.
	row uint32
}

// parseOutlet parses an outlet such as "3", or "1.1.3" if outlets are numbered within units.
// Omitted leading components get their default values.
func (m *model) parseOutlet(text string) (outlet, error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	omitted := len(m.index) - len(parts)
	hasTooManyParts := omitted < 0
	omitsRequiredPart := omitted > 0 && m.index[omitted-1].defaultValue == ""
	if hasTooManyParts || omitsRequiredPart {
		return outlet{}, fmt.Errorf("%q is not of the form %s. Model %s requires this form",
			text, m.indexFormat(), m.name)
	}
	o := outlet{name: strings.TrimSpace(text)}
	for i, c := range m.index {
		number := c.defaultValue
		if i >= omitted {
			number = parts[i-omitted]
		}
		v, err := strconv.ParseUint(number, 10, 16)
		if err != nil {
			return outlet{}, fmt.Errorf("in %q, the %s %q is not a number from 0 to 65535", text, c.name, number)
		}
		o.index = append(o.index, uint32(v))
	}
	o.row = o.index[len(o.index)-1]
	return o, nil
}

// indexFormat describes the model's numbering scheme for messages, for example "[unit.]outlet".
// Brackets mark optional components.
func (m *model) indexFormat() string {
	var b strings.Builder
	for i, c := range m.index {
		switch {
		case i == len(m.index)-1:
			b.WriteString(c.name)
		case c.defaultValue != "":
			b.WriteString("[" + c.name + ".]")
		default:
			b.WriteString(c.name + ".")
		}
	}
	return b.String()
}

// expandPlaceholder returns the number that one label of an OID template stands for, or false if
// the label is not a placeholder. There are these forms:
//
//   - {outlet} is the named index component, and {row} is the outlet's table row.
//   - {outlet+1} adds one.
//   - {outlet+1!10} adds one and skips the number 10, so results from 10 on increase by one more.
func (m *model) expandPlaceholder(label string, o outlet) (uint32, bool) {
	name, found := strings.CutPrefix(label, "{")
	if !found {
		return 0, false
	}
	name, skipText, _ := strings.Cut(strings.TrimSuffix(name, "}"), "!")
	name, addOne := strings.CutSuffix(name, "+1")
	value := o.row
	// TestModelTableIsValid ensures that every placeholder names an index component of its model.
	if name != "row" {
		value = o.index[slices.IndexFunc(m.index, func(c indexComponent) bool { return c.name == name })]
	}
	if addOne {
		value++
	}
	if skipped, err := strconv.ParseUint(skipText, 10, 32); err == nil && uint64(value) >= skipped {
		value++
	}
	return value, true
}

// expandOID returns the absolute OID for an outlet from a template such as
// 534.6.6.7.6.6.1.2.{unit}.{outlet}.
func (m *model) expandOID(template string, o outlet) string {
	labels := strings.Split(template, ".")
	for i, label := range labels {
		if v, ok := m.expandPlaceholder(label, o); ok {
			labels[i] = strconv.FormatUint(uint64(v), 10)
		}
	}
	return enterprisesPrefix + strings.Join(labels, ".")
}

// objectIDMatchScore rates how specifically one pattern from model.objectIDs matches a sysObjectID.
// The score grows with the number of labels in the pattern, and is 0 if the pattern does not match.
func objectIDMatchScore(pattern, objectID string) int {
	pattern, exactly := strings.CutPrefix(pattern, "=")
	if !strings.HasPrefix(pattern, ".") {
		pattern = enterprisesPrefix + pattern
	}
	if objectID == pattern || !exactly && strings.HasPrefix(objectID, pattern+".") {
		return strings.Count(pattern, ".") + 1
	}
	return 0
}

// matchScore returns the highest score of the model's patterns for a sysObjectID, or 0 if the
// sysObjectID belongs to another product.
func (m *model) matchScore(objectID string) int {
	best := 0
	for _, pattern := range m.objectIDs {
		best = max(best, objectIDMatchScore(pattern, objectID))
	}
	return best
}

// forObjectID returns a copy of the model in which {id} is replaced by the pattern that best
// matches the sysObjectID. A model without {id} is returned unchanged.
func (m *model) forObjectID(objectID string) *model {
	if !strings.HasPrefix(m.status, "{id}") {
		return m
	}
	bound := *m
	for _, pattern := range m.objectIDs {
		if objectIDMatchScore(pattern, objectID) == m.matchScore(objectID) {
			for _, template := range []*string{&bound.off.oid, &bound.on.oid, &bound.status, &bound.labelColumn} {
				*template = strings.Replace(*template, "{id}", pattern, 1)
			}
			break
		}
	}
	return &bound
}

// bestMatchingModels returns the built-in models that match a sysObjectID most specifically. There
// may be none, or several that share the sysObjectID. The result is used to verify the configured
// model, and to suggest the right one if it is wrong.
func bestMatchingModels(objectID string) []*model {
	best := 0
	var found []*model
	for _, m := range models {
		score := m.matchScore(objectID)
		switch {
		case score == 0 || score < best:
		case score > best:
			best, found = score, []*model{m.forObjectID(objectID)}
		default:
			found = append(found, m.forObjectID(objectID))
		}
	}
	return found
}

// variantsOf returns the built-in models with the given name, which are the firmware variants of
// one product line.
func variantsOf(name string) []*model {
	var list []*model
	for _, m := range models {
		if m.name == name {
			list = append(list, m)
		}
	}
	return list
}

// statusIsCommandOID reports whether the state is read from the object that a command writes. A
// written value is then read back even if the object does not control an outlet.
func (m *model) statusIsCommandOID() bool { return m.status == m.off.oid || m.status == m.on.oid }
