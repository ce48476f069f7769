package fence

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// LivenessChecker looks for signs of life of a host.
type LivenessChecker interface {
	// SignOfLifeSince returns, in words, the first sign of life later than after that any witness
	// saw of a host, or "" if none did within look.
	SignOfLifeSince(ctx context.Context, host string, after time.Time, look time.Duration) string
	// AwaitRenewal returns, in words, a renewal of a member on the host that any witness received
	// later than after. It waits only while a renewal is due, and returns "" if none came.
	AwaitRenewal(ctx context.Context, host string, after time.Time) string
}

// How long signs of life are looked for. An honest power-off takes longer by the
// first one; where the proof took seconds anyway, there is time for the next
// keepalive of an open connection.
const (
	lookAfterProof = 100 * time.Millisecond
	lookAtLeisure  = 1500 * time.Millisecond
	slowReading    = time.Second     // a reading may be as old as this when its answer comes
	coasting       = 2 * time.Second // a machine may go on without its outlets, by what its power supplies still hold
)

// outlasts takes back a sign of life that the host gave while it could still run without power, if it is silent afterwards. off
// is when the device first said off. A host that was just heard has to be silent for longer than one that was not.
func outlasts(ctx context.Context, life LivenessChecker, host, sign string, off time.Time) string {
	for sign != "" && time.Since(off) < coasting {
		select {
		case <-ctx.Done():
		case <-time.After(lookAfterProof):
		}
		sign = life.SignOfLifeSince(ctx, host, time.Now(), lookAtLeisure)
	}
	return sign
}

// renewsAfterOff returns a renewal that a host cannot have sent if it lost its power at off, or "".
// Renewals come only every few seconds, so the short look for other signs of life can miss them.
func renewsAfterOff(ctx context.Context, life LivenessChecker, host string, off time.Time) string {
	return life.AwaitRenewal(ctx, host, off.Add(coasting))
}

// compare holds what the devices of a host say against the host's own signs of life.
// The witnesses look only if a device says off, or was not seen to say on yet.
// stillOff reads the devices again and reports whether those that said off still do.
func (f *Fencer) compare(ctx context.Context, s *witness.State, res *HostCheck, stillOff func() bool) {
	news := func(d *DeviceCheck) bool {
		t := s.DeviceTrust(res.Host, d.Device)
		return d.State == fencing.PowerOff || d.State == fencing.PowerOn && (!t.ReportedOn || t.WrongReason != "")
	}
	if f.Liveness == nil || !slices.ContainsFunc(res.Devices, func(d DeviceCheck) bool { return news(&d) }) {
		return
	}
	read := time.Now()
	sign := f.Liveness.SignOfLifeSince(ctx, res.Host, read, lookAtLeisure)
	alive := sign != ""
	if res.hasOff() { // The host may have lost its power only a moment ago.
		sign = outlasts(ctx, f.Liveness, res.Host, sign, read)
	}
	if sign == "" && res.hasOff() {
		// The wait is long enough for a virtual machine to be started in the meantime.
		if renewal := renewsAfterOff(ctx, f.Liveness, res.Host, read); renewal != "" && stillOff() {
			sign, alive = renewal, true
		}
	} else if !alive && len(s.WrongDevices(res.Host)) > 0 {
		alive = f.Liveness.AwaitRenewal(ctx, res.Host, read) != ""
	}
	for i := range res.Devices {
		switch d := &res.Devices[i]; {
		case d.State == fencing.PowerOn:
			d.ConfirmedOn = alive
		case d.State == fencing.PowerOff && sign != "":
			d.WrongReason = fmt.Sprintf("%s, although %s reports Off", sign, describeDevice(s.Config, d.Device))
		}
	}
}

// power returns what a check has found out about devices beside their host that the
// state does not know yet. wrong says that somebody may be mending one. A check proves no
// device: a host that is silent beside an off may have been cut off before, and run on.
func (c *Checker) power(res *HostCheck) (items []host.Observation, wrong bool) {
	s := c.Node.State()
	for i := range res.Devices {
		d := &res.Devices[i]
		t := s.DeviceTrust(res.Host, d.Device)
		o := host.Observation{Host: res.Host, Kind: host.SignalPower, Device: d.Device, Down: d.WrongReason != "", Detail: d.WrongReason}
		switch {
		case d.Passive:
		case o.Down && t.WrongReason == "", d.ConfirmedOn && (t.WrongReason != "" || !t.ReportedOn):
			items = append(items, o)
		}
		wrong = wrong || o.Down
	}
	return items, wrong
}

// wrong names the likely mistake behind devices that say off of a host that is alive.
func wrong(cfg *witness.Config, devices []string) string {
	var out []string
	for _, name := range devices {
		out = append(out, describeDevice(cfg, name))
	}
	if len(out) > 1 {
		return "Fence devices " + strings.Join(out, " and ") + " report Off, so the host must have another power source"
	}
	return "Fence device " + strings.Join(out, "") + " reports Off, so it must control another machine"
}

// describeDevice returns the name of a device with the outlets or the machine that it switches.
func describeDevice(cfg *witness.Config, name string) string {
	if d := cfg.Device(name); d != nil && len(d.PowerTargets()) > 0 {
		return name + " (" + strings.Join(d.PowerTargets(), ", ") + ")"
	}
	return name
}
