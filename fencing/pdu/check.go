package pdu

import (
	"context"
	"fmt"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// Check identifies the PDU, reads every outlet, adds the outlets' labels to the reported identity,
// and warns about risky settings. It cannot verify that the SNMP user or community has write
// access, because only a write shows that.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	reading, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(reading, err)
	if err != nil {
		return ready, err
	}
	ctx, cancel := d.withCallTimeout(ctx)
	defer cancel()
	// checkSafeToWrite finds the conditions under which Off would refuse to send its command.
	if err := d.checkSafeToWrite(ctx); err != nil {
		ready.AddError(err)
	}
	for _, part := range reading.Parts {
		if part.State != fencing.PowerOn && part.State != fencing.PowerOff {
			ready.AddWarning("%s reports the state %s. "+
				"Quorate cannot confirm a power-off in this state. Check the outlet on the PDU for a fault, a lock "+
				"or a delayed command", part.Name, part.Raw)
		}
	}
	ready.Reading.Identity += d.describeOutletLabels(ctx)
	if d.hasOutletZero(ctx) {
		ready.AddWarning("this PDU numbers its outlets from 0 in SNMP, even if its labels start at 1. Outlet %s may "+
			"therefore be the wrong outlet. Check that `outlets` counts from 0", d.outlets[0].name)
	}
	if d.config.Version != "3" {
		ready.AddWarning("SNMP version %s sends the write community unencrypted. "+
			"An attacker on the network can switch every outlet of %s and forge its responses. Use version 3",
			d.config.Version, d.config.Address)
	}
	if d.config.SysName == "" {
		ready.AddWarning("Quorate cannot verify that it controls the right PDU, because `sysname` is not set. If " +
			"`address` points to another PDU, fencing could switch off that PDU's outlets. Set `sysname` to the " +
			"PDU's SNMP sysName")
	}
	return ready, nil
}

// describeOutletLabels returns the labels that the configured outlets have on the PDU, as a suffix
// for the identity. The labels help an operator to notice a wrong outlet. The result is empty if
// there are none.
func (d *Device) describeOutletLabels(ctx context.Context) string {
	if d.model.labelColumn == "" {
		return ""
	}
	var oids []string
	for _, o := range d.outlets {
		oids = append(oids, d.model.expandOID(d.model.labelColumn, o))
	}
	values, err := d.getOptional(ctx, oids)
	if err != nil {
		return "" // The labels are optional, and the PDU has already answered all essential queries.
	}
	var list strings.Builder
	for i, v := range values {
		if name := strings.TrimSpace(stringValue(v)); name != "" {
			fmt.Fprintf(&list, ", outlet %s is named %q", d.outlets[i].name, name)
		}
	}
	return list.String()
}

// hasOutletZero reports whether the PDU numbers its outlets from 0, by reading outlet 0 of the unit
// of the first configured outlet. The last component of an outlet's index is its number, and the
// others identify its unit. It returns false without a query if that outlet is already 0, or if the
// model finds outlets by table row.
func (d *Device) hasOutletZero(ctx context.Context) bool {
	o := d.outlets[0]
	last := len(o.index) - 1
	if o.index[last] == 0 || d.model.usesRowLookup() {
		return false
	}
	o.index = append(o.index[:last:last], 0)
	values, err := d.getOptional(ctx, []string{d.model.expandOID(d.model.status, o)})
	if err != nil || values[0].Type != gosnmp.Integer {
		return false
	}
	state, _ := d.model.states.decodeStatus(gosnmp.ToBigInt(values[0].Value).Int64())
	return state == fencing.PowerOn || state == fencing.PowerOff
}
