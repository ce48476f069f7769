package pdu

import (
	"context"
	"fmt"
	"strings"

	"github.com/gosnmp/gosnmp"

	"github.com/quorate/quorate/fencing"
)

// Check identifies the PDU, reads every outlet, and asks what its owner calls them. Whether the user or community may write
// shows only when it does.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	r, err := d.Read(ctx)
	ready, err := fencing.NewReadiness(r, err)
	if err != nil {
		return ready, err
	}
	ctx, cancel := d.limit(ctx)
	defer cancel()
	if err := d.mayWrite(ctx); err != nil {
		ready.AddError(err)
	}
	for _, p := range r.Parts {
		if p.State != fencing.PowerOn && p.State != fencing.PowerOff {
			ready.AddWarning("%s reports the state %s. The outlet may be locked, faulty, or waiting for a delayed command", p.Name, p.Raw)
		}
	}
	ready.Reading.Identity += d.labels(ctx)
	if d.countsFromZero(ctx) {
		ready.AddWarning("check that outlet %s is the right outlet. In SNMP, this PDU numbers its outlets from 0. "+
			"If the printed labels start at 1, configure the printed number minus 1", d.outlets[0].name)
	}
	if d.config.Version != "3" {
		ready.AddWarning("SNMP version %s sends the write community unencrypted. "+
			"An attacker on the network can switch every outlet of %s and forge its responses. Use version 3",
			d.config.Version, d.config.Address)
	}
	if d.config.SysName == "" {
		ready.AddWarning("the identity of the PDU is not pinned. Set `sysname` so that an address mix-up cannot switch the wrong PDU")
	}
	return ready, nil
}

// labels are the outlets' own names, by which a person knows a wrong one.
func (d *Device) labels(ctx context.Context) string {
	if d.model.label == "" {
		return ""
	}
	var oids []string
	for _, o := range d.outlets {
		oids = append(oids, d.model.oid(d.model.label, o))
	}
	values, err := d.peek(ctx, oids)
	if err != nil {
		return "" // it has answered all that it is needed for
	}
	var list strings.Builder
	for i, v := range values {
		if name := strings.TrimSpace(text(v)); name != "" {
			fmt.Fprintf(&list, ", outlet %s is named %q", d.outlets[i].name, name)
		}
	}
	return list.String()
}

// countsFromZero looks for an outlet before the first.
func (d *Device) countsFromZero(ctx context.Context) bool {
	o := d.outlets[0]
	last := len(o.index) - 1
	if o.index[last] == 0 || d.model.byRow() {
		return false
	}
	o.index = append(o.index[:last:last], 0)
	values, err := d.peek(ctx, []string{d.model.oid(d.model.status, o)})
	if err != nil || values[0].Type != gosnmp.Integer {
		return false
	}
	state, _ := d.model.states.judge(gosnmp.ToBigInt(values[0].Value).Int64())
	return state == fencing.PowerOn || state == fencing.PowerOff
}
