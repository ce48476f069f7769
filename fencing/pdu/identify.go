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

// identify refuses every PDU that is not of the configured model: the same numbers mean other things there.
func (d *Device) identify(ctx context.Context, id gosnmp.SnmpPDU, name string) error {
	objectID, ok := objectID(id)
	if !ok {
		return d.named(errors.New("cannot identify the PDU because it reports no sysObjectID"))
	}
	fits := slices.DeleteFunc(identify(objectID), func(m *model) bool { return m.name != d.forms[0].name })
	if own := d.forms[0]; own.name == customModel && own.matches(objectID) > 0 {
		fits = d.forms
	}
	if len(fits) == 0 {
		return d.wrongModel(ctx, objectID)
	}
	if d.config.SysName != "" && name != d.config.SysName {
		return d.named(fmt.Errorf("%w: the address belongs to the wrong PDU. Its sysName is %q, but %q is configured. No command was sent", fencing.ErrPermanent, name, d.config.SysName))
	}
	m, err := d.form(ctx, fits)
	if err != nil {
		return err
	}
	d.model, d.fits, d.objectID, d.columns, d.seen = m, fits, objectID, m.columnsToRead(), false
	d.identity = fmt.Sprintf("snmp%s://%s:%d %s sysObjectID=%s sysName=%s", d.config.Version, d.host, d.port, m.name, objectID, name)
	if engine := d.session.engine(); engine != "" {
		d.identity += " engine=" + engine
	}
	return nil
}

// objectID reads a sysObjectID; some PDUs tell it as a text.
func objectID(v gosnmp.SnmpPDU) (string, bool) {
	if id, ok := v.Value.(string); ok && v.Type == gosnmp.ObjectIdentifier {
		return "." + strings.TrimPrefix(id, "."), true
	}
	if v.Type == gosnmp.OctetString {
		return parseOID(text(v))
	}
	return "", false
}

// form finds out which of the forms of a product line the PDU has.
func (d *Device) form(ctx context.Context, fits []*model) (*model, error) {
	if len(fits) == 1 {
		return fits[0], nil
	}
	first := d.outlets[0]
	var there, sure []*model
	var saw []string
	for _, m := range fits {
		oids := []string{m.oid(m.status, first)}
		for _, s := range m.signs {
			oids = append(oids, m.oid(s.oid, first))
		}
		values, err := d.peek(ctx, oids)
		if err != nil {
			return nil, err
		}
		if missing(values[0]) {
			continue
		}
		there, saw = append(there, m), nil
		all := true
		for i, s := range m.signs {
			v := values[i+1]
			all = all && s.fits(v)
			saw = append(saw, fmt.Sprintf("%s %s", s.what, told(v)))
		}
		if all {
			sure = append(sure, m)
		}
	}
	switch {
	case len(there) == 0:
		return fits[0], nil // there is no such outlet, which the first reading finds
	case len(sure) == 1:
		return sure[0], nil
	default:
		return nil, d.named(fmt.Errorf("%w: cannot determine the firmware variant of this %s PDU. Its responses conflict (%s). No command was sent",
			fencing.ErrPermanent, d.forms[0].name, strings.Join(saw, ", ")))
	}
}

// told is a value for people.
func told(v gosnmp.SnmpPDU) string {
	if v.Type == gosnmp.OctetString {
		return fmt.Sprintf("%q", text(v))
	}
	if n, ok := integer(v); ok {
		return fmt.Sprintf("%v %d", v.Type, n)
	}
	return v.Type.String()
}

// peek reads single objects, which need not be there.
func (d *Device) peek(ctx context.Context, oids []string) ([]gosnmp.SnmpPDU, error) {
	a, err := d.session.get(ctx, oids)
	switch {
	case err != nil:
		return nil, d.failed(err)
	case a.status == gosnmp.NoError:
		return a.values, nil
	case len(oids) == 1:
		return []gosnmp.SnmpPDU{{Name: oids[0], Type: gosnmp.NoSuchInstance}}, nil
	}
	var values []gosnmp.SnmpPDU // version 1 answers for the whole request
	for _, oid := range oids {
		one, err := d.peek(ctx, []string{oid})
		if err != nil {
			return nil, err
		}
		values = append(values, one...)
	}
	return values, nil
}

// wrongModel says what the PDU is instead.
func (d *Device) wrongModel(ctx context.Context, objectID string) error {
	if advice := d.instead(ctx, identify(objectID)); advice != "" {
		return d.named(fmt.Errorf("%w: the wrong model (%s) is configured. The PDU (sysObjectID %s) is %s. No command was sent",
			fencing.ErrPermanent, d.forms[0].name, objectID, advice))
	}
	return d.named(fmt.Errorf("%w: wrong model. The PDU is neither model %[3]s nor any other built-in model (sysObjectID %[2]s). "+
		"Check the address, or describe the PDU with `model: custom`. No command was sent",
		fencing.ErrPermanent, objectID, d.forms[0].name))
}

// instead names the models that would fit: those of which the PDU has outlets, or all of them if it shows none.
func (d *Device) instead(ctx context.Context, candidates []*model) string {
	others := slices.DeleteFunc(candidates, func(m *model) bool { return m.name == d.forms[0].name })
	there := slices.DeleteFunc(slices.Clone(others), func(m *model) bool { return len(others) > 1 && !d.shows(ctx, m) })
	if len(there) == 0 {
		there = others
	}
	var names, titles []string
	for _, m := range there {
		if !slices.Contains(names, m.name) {
			title, _, _ := strings.Cut(m.title, ";")
			names, titles = append(names, m.name), append(titles, title)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return strings.Join(titles, " or ") + ", so set model " + strings.Join(names, " or ")
}

// noOutlet says which outlets there are.
func (d *Device) noOutlet(ctx context.Context, o outlet) error {
	for _, m := range d.fits {
		list, err := d.survey(ctx, m, maxSurvey)
		if err != nil {
			return d.named(fmt.Errorf("%w: the PDU has no outlet %s. Correct the setting `outlets`. The available outlets could not be listed: %v", fencing.ErrPermanent, o.name, err))
		}
		if len(list) > 0 {
			return d.named(fmt.Errorf("%w: the PDU has no outlet %s. Its outlets are %s. Correct the setting `outlets` (model %s uses the format %s)",
				fencing.ErrPermanent, o.name, m.ranges(list), m.name, m.form()))
		}
	}
	var others []*model
	for _, m := range models {
		if m.matches(d.objectID) > 0 && d.shows(ctx, m.at(d.objectID)) {
			others = append(others, m)
		}
	}
	if advice := d.instead(ctx, others); advice != "" {
		return d.named(fmt.Errorf("%w: the wrong model (%s) is configured, so no outlets were found. The PDU is %s. No command was sent", fencing.ErrPermanent, d.model.name, advice))
	}
	return d.named(fmt.Errorf("%w: cannot find outlet %s. The PDU reports no outlets at the OIDs of model %s. "+
		"Check the settings `model` and `outlets`, and that the SNMP user may read the outlets",
		fencing.ErrPermanent, o.name, d.model.name))
}
