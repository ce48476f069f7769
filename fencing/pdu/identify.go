package pdu

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// verifyIdentity checks the PDU's sysObjectID and sysName against the configuration, detects its
// firmware variant, and stores the results in d. It rejects a PDU of any other model, because the
// same values may mean different things there.
func (d *Device) verifyIdentity(ctx context.Context, id gosnmp.SnmpPDU, name string) error {
	objectID, ok := parseSysObjectID(id)
	if !ok {
		return d.wrapError(errors.New("cannot identify the PDU because it reports no sysObjectID. " +
			"That SNMP value tells Quorate which model the PDU is"))
	}
	// The configured model must be among the built-in models that match the sysObjectID most
	// specifically. A custom model only has to match. All of d.variants have the name of the
	// configured model.
	candidates := slices.DeleteFunc(bestMatchingModels(objectID), func(variant *model) bool {
		return variant.name != d.variants[0].name
	})
	if configured := d.variants[0]; configured.name == customModel && configured.matchScore(objectID) > 0 {
		candidates = d.variants
	}
	if len(candidates) == 0 {
		return d.wrongModelError(ctx, objectID)
	}
	if d.config.SysName != "" && name != d.config.SysName {
		return d.wrapError(fmt.Errorf("%w: this is the wrong PDU. Its sysName is %q, but the setting `sysname` is "+
			"%q. No command was sent. Check the settings `address` and `sysname`",
			fencing.ErrPermanent, name, d.config.SysName))
	}
	variant, err := d.detectVariant(ctx, candidates)
	if err != nil {
		return err
	}
	d.model = variant
	d.candidates = candidates
	d.objectID = objectID
	d.columns = variant.columnsToRead()
	d.outletsRead = false
	d.identity = fmt.Sprintf("snmp%s://%s:%d %s sysObjectID=%s sysName=%s",
		d.config.Version, d.host, d.port, variant.name, objectID, name)
	if engine := d.session.engineID(); engine != "" {
		d.identity += " engine=" + engine
	}
	return nil
}

// parseSysObjectID returns a sysObjectID with a leading dot. It also accepts a string value, which
// some PDUs report instead of an OID.
func parseSysObjectID(v gosnmp.SnmpPDU) (string, bool) {
	if id, ok := v.Value.(string); ok && v.Type == gosnmp.ObjectIdentifier {
		return "." + strings.TrimPrefix(id, "."), true
	}
	if v.Type == gosnmp.OctetString {
		return parseOID(stringValue(v))
	}
	return "", false
}

// detectVariant determines which of a model's firmware variants the PDU has. A variant matches if
// the first outlet's status object exists and all of its variant checks pass. If the outlet exists
// but no single variant matches, the error is permanent, because a wrong guess could read a running
// outlet as off.
func (d *Device) detectVariant(ctx context.Context, candidates []*model) (*model, error) {
	if len(candidates) == 1 {
		return candidates[0], nil
	}
	first := d.outlets[0]
	var present, matching []*model
	var observed []string
	for _, variant := range candidates {
		oids := []string{variant.expandOID(variant.status, first)}
		for _, check := range variant.variantChecks {
			oids = append(oids, variant.expandOID(check.oid, first))
		}
		values, err := d.getOptional(ctx, oids)
		if err != nil {
			return nil, err
		}
		if isMissingValue(values[0]) {
			continue
		}
		present = append(present, variant)
		observed = nil
		allMatch := true
		for i, check := range variant.variantChecks {
			v := values[i+1]
			allMatch = allMatch && check.matches(v)
			observed = append(observed, fmt.Sprintf("%s %s", check.description, formatValue(v)))
		}
		if allMatch {
			matching = append(matching, variant)
		}
	}
	switch {
	case len(present) == 0:
		return candidates[0], nil // The outlet exists in no variant, which the first reading will report.
	case len(matching) == 1:
		return matching[0], nil
	default:
		return nil, d.wrapError(fmt.Errorf("%w: cannot identify the firmware variant of this %s PDU. The variants "+
			"use different commands, so no command was sent. Check the setting `model`, or use `model: custom`. SNMP "+
			"values for a bug report: %s",
			fencing.ErrPermanent, d.variants[0].name, strings.Join(observed, ", ")))
	}
}

// formatValue formats an SNMP value for an error message.
func formatValue(v gosnmp.SnmpPDU) string {
	if v.Type == gosnmp.OctetString {
		return fmt.Sprintf("%q", stringValue(v))
	}
	if n, ok := integerValue(v); ok {
		return fmt.Sprintf("%v %d", v.Type, n)
	}
	return v.Type.String()
}

// getOptional reads objects that may not exist, and returns one value per OID. An object for which
// the PDU returns an error status has the type NoSuchInstance.
func (d *Device) getOptional(ctx context.Context, oids []string) ([]gosnmp.SnmpPDU, error) {
	if d.session == nil { // An earlier request of this call has closed a stale session.
		return nil, d.wrapError(errStaleSession)
	}
	resp, err := d.session.get(ctx, oids)
	switch {
	case err != nil:
		return nil, d.handleRequestError(err)
	case resp.status == gosnmp.NoError:
		return resp.values, nil
	case len(oids) == 1:
		return []gosnmp.SnmpPDU{{Name: oids[0], Type: gosnmp.NoSuchInstance}}, nil
	}
	// SNMP version 1 fails the whole request if one object is missing, so each one is read
	// separately.
	var values []gosnmp.SnmpPDU
	for _, oid := range oids {
		one, err := d.getOptional(ctx, []string{oid})
		if err != nil {
			return nil, err
		}
		values = append(values, one...)
	}
	return values, nil
}

// wrongModelError returns the permanent error for a PDU that is not of the configured model. The
// error suggests the built-in models that match the sysObjectID, if there are any.
func (d *Device) wrongModelError(ctx context.Context, objectID string) error {
	if advice := d.suggestModels(ctx, bestMatchingModels(objectID)); advice != "" {
		return d.wrapError(fmt.Errorf("%w: the wrong model (%s) is configured. The PDU (sysObjectID %s) is %s. "+
			"No command was sent",
			fencing.ErrPermanent, d.variants[0].name, objectID, advice))
	}
	return d.wrapError(fmt.Errorf("%w: the wrong model (%s) is configured. No built-in model matches this PDU "+
		"(sysObjectID %s). Check the address, or describe the PDU with `model: custom`. No command was sent",
		fencing.ErrPermanent, d.variants[0].name, objectID))
}

// suggestModels returns advice that names the candidates other than the configured model, or "" if
// there are none. Among several candidates, it names only those whose outlets the PDU has, unless
// the PDU has none of them. It modifies candidates.
func (d *Device) suggestModels(ctx context.Context, candidates []*model) string {
	others := slices.DeleteFunc(candidates, func(m *model) bool { return m.name == d.variants[0].name })
	var present []*model
	if len(others) > 1 {
		for _, m := range others {
			if d.hasOutletsOfModel(ctx, m) {
				present = append(present, m)
			}
		}
	}
	if len(present) == 0 {
		present = others
	}
	var names, titles []string
	for _, m := range present {
		if !slices.Contains(names, m.name) {
			// The text after a semicolon is a remark, not part of the product name.
			title, _, _ := strings.Cut(m.title, ";")
			names = append(names, m.name)
			titles = append(titles, title)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return strings.Join(titles, " or ") + ", so set `model` to " + strings.Join(names, " or ")
}

// missingOutletError returns the permanent error for a configured outlet that the PDU does not
// have. The error lists the existing outlets. If the configured model finds none, it suggests
// another model.
func (d *Device) missingOutletError(ctx context.Context, o outlet) error {
	// d.candidates holds the variants of the configured model that match the PDU's sysObjectID.
	for _, m := range d.candidates {
		list, err := d.listOutlets(ctx, m, maxListedOutlets)
		if err != nil {
			return d.wrapError(fmt.Errorf("%w: the PDU has no outlet %s. Correct the setting `outlets`. "+
				"The available outlets could not be listed: %v", fencing.ErrPermanent, o.name, err))
		}
		if len(list) > 0 {
			return d.wrapError(fmt.Errorf("%w: the PDU has no outlet %s. Its outlets are %s. Correct the setting "+
				"`outlets`. For model %s, write each entry as `%s`",
				fencing.ErrPermanent, o.name, m.formatOutletRanges(list), m.name, m.indexFormat()))
		}
	}
	var others []*model
	for _, m := range models {
		if m.matchScore(d.objectID) > 0 && d.hasOutletsOfModel(ctx, m.forObjectID(d.objectID)) {
			others = append(others, m)
		}
	}
	if advice := d.suggestModels(ctx, others); advice != "" {
		return d.wrapError(fmt.Errorf("%w: the wrong model (%s) is configured, so no outlets were found. "+
			"The PDU is %s. No command was sent", fencing.ErrPermanent, d.model.name, advice))
	}
	return d.wrapError(fmt.Errorf("%w: cannot find outlet %s. "+
		"The PDU reports no outlets when queried as model %s. Check the settings `model` and `outlets`. "+
		"Also check that the SNMP user may read the outlets",
		fencing.ErrPermanent, o.name, d.model.name))
}
