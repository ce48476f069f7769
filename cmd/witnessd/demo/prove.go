package demo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"quorate/witness/host"
	"quorate/witness/httpapi"
)

// proveSpare does what `witnessctl status` tells on the first day: a replica's host is rebooted by its
// BMC, which is then known to be its own, and may fence it before a lease is over. Then it takes over.
func (d *demo) proveSpare(ctx context.Context) error {
	c, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	spare := d.hosts[0]
	if spare.member.name == c.Holder {
		spare = d.hosts[1]
	}
	order := httpapi.FenceOrder{Op: "reboot", Host: spare.name, By: "demo", Reason: "prove its fence device"}
	if err := d.api.do(ctx, "POST", "/v1/fences", order, nil); err != nil {
		return err
	}
	if err := d.until(ctx, 30*time.Second, "the BMC of "+spare.name+" is proven, and "+spare.member.name+" is back", func(ctx context.Context) error {
		return d.proven(ctx, spare)
	}); err != nil {
		return err
	}
	d.say("%s was rebooted by its BMC, which is surely its own now: fast fencing may act by it", spare.name)
	move := httpapi.SwitchoverOrder{To: spare.member.name, By: "demo", Reason: "its fence device is proven"}
	if err := d.api.do(ctx, "POST", "/v1/clusters/demo/switchover", move, nil); err != nil {
		return err
	}
	return d.until(ctx, 30*time.Second, spare.member.name+" takes over", func(ctx context.Context) error {
		if by, _, _, _ := d.cli.seen(); by != spare.member.name {
			return fmt.Errorf("%s takes the writes", by)
		}
		return d.whole(ctx)
	})
}

// proven says whether the BMC of a host was seen to follow it, and the host is back.
func (d *demo) proven(ctx context.Context, h *machine) error {
	var doc httpapi.FencesBody
	if err := d.api.do(ctx, "GET", "/v1/fences", nil, &doc); err != nil {
		return err
	}
	for i := range doc.Hosts {
		if v := &doc.Hosts[i]; v.Name == h.name && (v.Fenced || !slices.ContainsFunc(v.Trust, func(t host.DeviceTrust) bool { return t.Follows })) {
			return fmt.Errorf("fenced %t, seen %+v", v.Fenced, v.Trust)
		}
	}
	return d.whole(ctx)
}
