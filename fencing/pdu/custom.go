package pdu

import (
	"strconv"
	"strings"
)

// custom makes a row of the operator's own. Where the table knows a column it also knows which values are delayed, or switch
// the wrong way: a description that says something else is refused.
func (f *faultList) custom(c *CustomModel) *model {
	if c.OnOID == "" {
		c.OnOID = c.OffOID
	}
	number := func(key string, v *int) int {
		if v == nil {
			f.Add("%s: this setting is required with `model: custom`", key)
			return 0
		}
		return *v
	}
	m := &model{
		name: customModel, title: "described in the settings", index: plain,
		off:    command{value: number("off_value", c.OffValue)},
		on:     command{value: number("on_value", c.OnValue)},
		states: states{off: int64(number("status_off", c.StatusOff)), on: int64(number("status_on", c.StatusOn))},
	}
	if c.OnlyIfOID != "" || c.OnlyIfValue != nil {
		m.beside = []beside{pending("", int64(number("only_if_value", c.OnlyIfValue)))}
		m.beside[0].says = "but only_if_oid does not match only_if_value"
	}
	type setting struct {
		key, value string
		to         *string
	}
	oids := []setting{
		{"object_id", c.ObjectID, nil},
		{"off_oid", c.OffOID, &m.off.oid},
		{"on_oid", c.OnOID, &m.on.oid},
		{"status_oid", c.StatusOID, &m.status},
	}
	if m.beside != nil {
		oids = append(oids, setting{"only_if_oid", c.OnlyIfOID, &m.beside[0].oid})
	}
	for _, o := range oids {
		oid, ok := parseOID(o.value)
		if !ok {
			f.Add("%s: %q is not an OID below %s", o.key, o.value, strings.Trim(enterprises, "."))
			continue
		}
		below := strings.TrimPrefix(oid, enterprises)
		if o.to == nil {
			m.objectIDs = []string{below}
		} else {
			*o.to = below + ".{outlet}"
		}
	}
	if m.states.off == m.states.on {
		f.Add("`status_off` and `status_on` must differ, but both are %d", m.states.off)
	}
	if m.off == m.on {
		f.Add("`off_value` and `on_value` must differ when they use the same OID, but both are %d", m.off.value)
	}
	if known := m.contradicts(); known != "" {
		f.Add("off_oid, on_oid: these OIDs belong to the built-in model %s. Your custom values or status OID "+
			"contradict that model. Use the built-in model instead of `model: custom`", known)
	}
	return m
}

// parseOID accepts an OID below enterprises, with or without the leading dot.
func parseOID(text string) (string, bool) {
	oid := "." + strings.TrimPrefix(strings.TrimSpace(text), ".")
	rest, below := strings.CutPrefix(oid, enterprises)
	if !below || rest == "" {
		return "", false
	}
	for label := range strings.SplitSeq(rest, ".") {
		if _, err := strconv.ParseUint(label, 10, 32); err != nil {
			return "", false
		}
	}
	return oid, true
}

// contradicts names the model of the table that has its commands where this one has, if they do not mean the same.
func (m *model) contradicts() string {
	o := outlet{index: []uint32{7}, row: 7} // any
	off, on, status := m.oid(m.off.oid, o), m.oid(m.on.oid, o), m.oid(m.status, o)
	there := ""
	for _, known := range models {
		for _, id := range known.objectIDs {
			known := known.at(enterprises + id)
			if !known.writes(off) && !known.writes(on) {
				continue
			}
			there = known.name
			at, ok := known.outletAt(status)
			if ok && known.oid(known.off.oid, at) == off && known.oid(known.on.oid, at) == on && known.off.value == m.off.value &&
				known.on.value == m.on.value && known.states.off == m.states.off && known.states.on == m.states.on {
				return ""
			}
		}
	}
	return there
}

// writes reports whether an object is in a column of commands.
func (m *model) writes(oid string) bool {
	for _, template := range []string{m.off.oid, m.on.oid} {
		if fixed, _, _ := strings.Cut(template, ".{"); strings.HasPrefix(oid, enterprises+fixed+".") {
			return true
		}
	}
	return false
}
