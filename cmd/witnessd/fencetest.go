package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"quorate/witness"
	"quorate/witness/host/probe"
	"quorate/witness/httpapi"
	"quorate/witness/leader"
)

// fenceCare is what the API shows of the fence devices and their secrets, and of
// the witnesses beside each other.
type fenceCare struct {
	fencer  *leader.Fencer
	checker *leader.Checker
	secrets httpapi.Secrets
	drift   httpapi.Drift
	backups *backups
	history *auditor

	keys    *zoneKeys
	certs   certificateSigner // the API shows all of them together
	machine *machine
	life    *probe.Life
}

// fenceTest asks the fence devices of a host from here, as the API shows it.
func fenceTest(b *backend, f *leader.Fencer, c *leader.Checker) func(context.Context, string) (httpapi.FenceTest, error) {
	return func(ctx context.Context, host string) (httpapi.FenceTest, error) {
		res, err := f.Check(ctx, b.State(), host)
		if err != nil {
			return httpapi.FenceTest{}, err
		}
		c.Tested(ctx, &res)
		out := httpapi.FenceTest{Host: host, State: string(res.State), Devices: []httpapi.DeviceTest{}}
		for i := range res.Devices {
			d := &res.Devices[i]
			trust := b.State().Trust(host, d.Device)
			test := httpapi.DeviceTest{
				Device: d.Device, Level: d.Level, Ready: d.Ready, State: string(d.State), Found: d.Found, Follows: trust.Follows,
				Faults: append([]string{}, d.Faults...), Warnings: append([]string{}, d.Warnings...), Took: d.Took.Seconds(),
			}
			if wrong := cmp.Or(d.Wrong, trust.Wrong); wrong != "" {
				test.Ready, test.Faults = false, append(test.Faults, wrong)
			}
			out.Devices = append(out.Devices, test)
		}
		return out, nil
	}
}

// declaredTime bounds the look at all devices of a declaration.
const declaredTime = 20 * time.Second

// declaredDevices asks the fence devices of a configuration from here, before it holds. A relay on the board of another
// witness is for that one to ask.
func declaredDevices(node string, f *leader.Fencer) func(context.Context, *witness.Config, []string) map[string]httpapi.DeviceTest {
	return func(ctx context.Context, cfg *witness.Config, names []string) map[string]httpapi.DeviceTest {
		ctx, cancel := context.WithTimeout(ctx, declaredTime)
		defer cancel()
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			d := cfg.Device(name)
			return d == nil || d.Driver == "gpio" && d.Settings["witness"] != node
		})
		out := map[string]httpapi.DeviceTest{}
		for name, d := range f.CheckDeclared(ctx, cfg, names) {
			out[name] = httpapi.DeviceTest{Device: name, Ready: d.Ready, Certain: d.Certain, State: string(d.State), Found: d.Found, Faults: d.Faults, Warnings: d.Warnings}
		}
		return out
	}
}
