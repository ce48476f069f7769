package leader

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"quorate/fencing"
	"quorate/witness"
)

// Life looks for signs of life of a host.
type Life interface {
	// Since returns, in words, the first sign of life later than after that any witness
	// saw of a host, or "" if none did within look.
	Since(ctx context.Context, host string, after time.Time, look time.Duration) string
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
func outlasts(ctx context.Context, life Life, host, sign string, off time.Time) string {
	for sign != "" && time.Since(off) < coasting {
		pause(ctx, lookAfterProof)
		sign = life.Since(ctx, host, time.Now(), lookAtLeisure)
	}
	return sign
}

// believed leaves out the levels of a host with a device whose off proves nothing, if
// another level is left. Whatever such a device switches, it is not this host.
func believed(s *witness.State, spec *witness.Host) *witness.Host {
	out := *spec
	out.Fence = slices.DeleteFunc(slices.Clone(spec.Fence), func(f witness.FenceStep) bool { return s.Misleads(spec.Name, f.Level) })
	if len(out.Fence) == 0 {
		return spec // its off counts only if it follows the host this time
	}
	return &out
}

// alive watches a host while it is powered off.
type alive struct {
	life   Life
	short  func(since time.Time) string
	before chan string // a sign from when the order was on its way; nil: it does not matter
}

// watch looks, beside the power-off, whether the host is alive when it begins: a device
// whose off then comes with silence is surely the right one.
func (f *Fencer) watch(ctx context.Context, s *witness.State, spec *witness.Host) *alive {
	a := &alive{life: f.Life, short: f.Short}
	if f.Life == nil || !slices.ContainsFunc(spec.Fence, func(f witness.FenceStep) bool { return !s.Trust(spec.Name, f.Device).Follows }) {
		return a
	}
	a.before = make(chan string, 1)
	began := time.Now()
	go func() { a.before <- f.Life.Since(ctx, spec.Name, began, lookAfterProof) }()
	return a
}

// judge compares a proof with the host's own signs. One that comes after it voids it.
func (a *alive) judge(ctx context.Context, s *witness.State, spec *witness.Host, res *fencing.Result, out *witness.Finished) {
	if a.life == nil {
		return
	}
	proved, on := provedBy(spec, res)
	look := lookAtLeisure
	if len(on) == len(proved) {
		look = lookAfterProof
	}
	ctx = context.WithoutCancel(ctx) // the proof stands even if the time for the whole action has run out meanwhile
	began := time.Now()
	sign := outlasts(ctx, a.life, spec.Name, a.life.Since(ctx, spec.Name, saidOff(res), look), res.Evidence.Since)
	if sign == "" && a.short != nil && a.short(began) != "" {
		out.Outcome, out.Grade = witness.Unknown, witness.GradeUnknown
		out.Reason = fmt.Sprintf("%s is said to be off, but this witness could not look for signs of life (%s). Treat it as running; nothing was released", spec.Name, a.short(began))
		return
	}
	follows := sign == "" && len(on) > 0 && a.before != nil && <-a.before != ""
	if sign != "" {
		out.Outcome, out.Grade = witness.Unknown, witness.GradeUnknown
		out.Reason = fmt.Sprintf("%s; %s, so it says nothing about %s. Treat it as running; nothing was released", sign, wrong(s.Config, proved), spec.Name)
	}
	if s.Level < witness.Needs(witness.Observe{Items: power}) || sign == "" && !follows {
		return
	}
	if follows {
		proved = on
	}
	for _, device := range proved {
		out.Paths = append(out.Paths, witness.Observation{
			Host: spec.Name, Kind: witness.SignalPower, Device: device, Down: sign != "", Follows: follows, Detail: sign,
		})
	}
}

var power = []witness.Observation{{Kind: witness.SignalPower}}

// saidOff is from when on signs of life speak against a proof.
func saidOff(res *fencing.Result) time.Time {
	if at := res.Evidence.Since.Add(slowReading); at.Before(res.Evidence.Finished) {
		return at
	}
	return res.Evidence.Finished
}

// compare holds what the devices of a host say against the host's own signs of life.
// The witnesses look only if a device says off, or was not seen to say on yet.
func (f *Fencer) compare(ctx context.Context, s *witness.State, res *HostCheck) {
	news := func(d *DeviceCheck) bool {
		t := s.Trust(res.Host, d.Device)
		return d.State == fencing.PowerOff || d.State == fencing.PowerOn && (!t.Alive || t.Wrong != "")
	}
	if f.Life == nil || !slices.ContainsFunc(res.Devices, func(d DeviceCheck) bool { return news(&d) }) {
		return
	}
	read := time.Now()
	sign := f.Life.Since(ctx, res.Host, read, lookAtLeisure)
	alive := sign != ""
	if slices.ContainsFunc(res.Devices, func(d DeviceCheck) bool { return d.State == fencing.PowerOff }) { // maybe since a moment ago
		sign = outlasts(ctx, f.Life, res.Host, sign, read)
	}
	for i := range res.Devices {
		switch d := &res.Devices[i]; {
		case d.State == fencing.PowerOn:
			d.Alive = alive
		case d.State == fencing.PowerOff && sign != "":
			d.Wrong = fmt.Sprintf("%s; %s", sign, wrong(s.Config, []string{d.Device}))
		}
	}
}

// power returns what a check has found out about devices beside their host that the
// state does not know yet. wrong says that somebody may be mending one. A check proves no
// device: a host that is silent beside an off may have been cut off before, and run on.
func (c *Checker) power(res *HostCheck) (items []witness.Observation, wrong bool) {
	s := c.Node.State()
	if s.Level < witness.Needs(witness.Observe{Items: power}) {
		return nil, false
	}
	for i := range res.Devices {
		d := &res.Devices[i]
		t := s.Trust(res.Host, d.Device)
		o := witness.Observation{Host: res.Host, Kind: witness.SignalPower, Device: d.Device, Down: d.Wrong != "", Detail: d.Wrong}
		switch {
		case d.Passive:
		case o.Down && t.Wrong == "", d.Alive && (t.Wrong != "" || !t.Alive):
			items = append(items, o)
		}
		wrong = wrong || o.Down
	}
	return items, wrong
}

// provedBy returns the devices of the level that proved a host off, and those of them
// that said on before.
func provedBy(spec *witness.Host, res *fencing.Result) (devices, on []string) {
	for i, step := range stepsOf(spec) {
		if i >= len(res.Evidence.Devices) {
			break
		}
		if d := &res.Evidence.Devices[i]; d.Level == res.Evidence.Level {
			devices = append(devices, step.Device)
			if slices.ContainsFunc(d.Readings, func(r fencing.Reading) bool { return r.State == fencing.PowerOn }) {
				on = append(on, step.Device)
			}
		}
	}
	return devices, on
}

// wrong names the likely mistake behind devices that say off of a host that is alive.
func wrong(cfg *witness.Config, devices []string) string {
	var out []string
	for _, name := range devices {
		text := name
		if d := cfg.Device(name); d != nil && len(d.Switches()) > 0 {
			text += " (" + strings.Join(d.Switches(), ", ") + ")"
		}
		out = append(out, text)
	}
	if len(out) > 1 {
		return strings.Join(out, " and ") + " say off, and do not feed it alone"
	}
	return strings.Join(out, "") + " says off, and is not its device"
}
