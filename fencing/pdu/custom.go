package pdu

import (
	"strconv"
	"strings"
)

// buildCustomModel converts an operator's description of a PDU to a model, and records an error for
// each invalid setting. A description that uses the command column of a built-in model must agree
// with that model, because other values may be delayed commands or may switch the wrong way.
//
// A model stores its OIDs as templates that are relative to enterprisesPrefix and in which {outlet}
// stands for the outlet's number.
func (v *configValidator) buildCustomModel(c *CustomModel) *model {
	if c.OnOID == "" {
		c.OnOID = c.OffOID
	}
	requireValue := func(key string, value *int) int {
		if value == nil {
			v.Add("%s: this setting is required with `model: custom`", key)
			return 0
		}
		return *value
	}
	custom := &model{
		name: customModel, title: "described in the settings", index: outletIndex,
		off: command{value: requireValue("off_value", c.OffValue)},
		on:  command{value: requireValue("on_value", c.OnValue)},
		states: statusValues{
			off: int64(requireValue("status_off", c.StatusOff)),
			on:  int64(requireValue("status_on", c.StatusOn)),
		},
	}
	// The only_if settings become an auxiliary column, which must have the given value for an
	// outlet to count as off. Its OID is filled in below.
	if c.OnlyIfOID != "" || c.OnlyIfValue != nil {
		custom.auxColumns = []auxColumn{pendingColumn("", int64(requireValue("only_if_value", c.OnlyIfValue)))}
		custom.auxColumns[0].description = "but fails your `only_if_oid` check"
	}
	type setting struct {
		key, value string
		to         *string
	}
	oids := []setting{
		{"object_id", c.ObjectID, nil},
		{"off_oid", c.OffOID, &custom.off.oid},
		{"on_oid", c.OnOID, &custom.on.oid},
		{"status_oid", c.StatusOID, &custom.status},
	}
	if custom.auxColumns != nil {
		oids = append(oids, setting{"only_if_oid", c.OnlyIfOID, &custom.auxColumns[0].oid})
	}
	for _, field := range oids {
		oid, ok := parseOID(field.value)
		if !ok {
			v.Add("%s: %q is not an OID in the vendor subtree %s",
				field.key, field.value, strings.Trim(enterprisesPrefix, "."))
			continue
		}
		relative := strings.TrimPrefix(oid, enterprisesPrefix)
		if field.to == nil {
			custom.objectIDs = []string{relative}
		} else {
			*field.to = relative + ".{outlet}"
		}
	}
	if custom.states.off == custom.states.on {
		v.Add("`status_off` and `status_on` must differ, but both are %d", custom.states.off)
	}
	if custom.off == custom.on {
		v.Add("`off_value` and `on_value` are both %d. They must differ when they use the same OID", custom.off.value)
	}
	if known, conflicts := custom.findConflictingModel(); conflicts {
		v.Add("the custom settings contradict the built-in model %[1]s. They use that model's command OID, but with "+
			"different values or a different `status_oid`. Use `model: %[1]s` instead of `model: custom`",
			known)
	}
	return custom
}

// parseOID validates a numeric OID below the enterprises subtree, with or without a leading dot,
// and returns it with the dot.
func parseOID(text string) (string, bool) {
	oid := "." + strings.TrimPrefix(strings.TrimSpace(text), ".")
	rest, below := strings.CutPrefix(oid, enterprisesPrefix)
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

// findConflictingModel returns the name of a built-in model that uses the same command column as
// the custom model m. It reports no conflict if there is no such model, or if one of them agrees
// with m completely.
func (m *model) findConflictingModel() (name string, conflicts bool) {
	sample := outlet{index: []uint32{7}, row: 7} // Any outlet number would do.
	offOID := m.expandOID(m.off.oid, sample)
	onOID := m.expandOID(m.on.oid, sample)
	statusOID := m.expandOID(m.status, sample)
	for _, builtin := range models {
		for _, id := range builtin.objectIDs {
			// Some built-in models have the sysObjectID in their OIDs, which forObjectID fills in.
			known := builtin.forObjectID(enterprisesPrefix + id)
			if !known.isCommandOID(offOID) && !known.isCommandOID(onOID) {
				continue
			}
			name = known.name
			conflicts = true
			knownOutlet, isStatusOID := known.outletForStatusOID(statusOID)
			if !isStatusOID {
				continue
			}
			sameOff := known.expandOID(known.off.oid, knownOutlet) == offOID && known.off.value == m.off.value
			sameOn := known.expandOID(known.on.oid, knownOutlet) == onOID && known.on.value == m.on.value
			sameStates := known.states.off == m.states.off && known.states.on == m.states.on
			if sameOff && sameOn && sameStates {
				return "", false
			}
		}
	}
	return name, conflicts
}

// isCommandOID reports whether oid lies in the model's column for the off or the on command. The
// OID of a column is the part of its template before the first placeholder, such as {outlet}.
func (m *model) isCommandOID(oid string) bool {
	for _, template := range []string{m.off.oid, m.on.oid} {
		if fixed, _, _ := strings.Cut(template, ".{"); strings.HasPrefix(oid, enterprisesPrefix+fixed+".") {
			return true
		}
	}
	return false
}
