package fence

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// HostCheck is what this witness found out about the fence devices of a host.
type HostCheck struct {
	Host    string
	State   fencing.PowerState // of the host, as far as its devices agree
	Devices []DeviceCheck      // in the order of the levels
}

// DeviceCheck is one device's part of it.
type DeviceCheck struct {
	Device     string // as declared
	Level      int
	Ready      bool
	Passive    bool // switches nothing by itself: a person, or a watchdog in the machine
	State      fencing.PowerState
	Raw        string
	Identity   string   // what answered: its model, serial number and the like, as far as it tells
	Errors     []string // each keeps it from being ready
	Definitive bool     // the device itself says so: to look again would be for nothing
	Warnings   []string
	Duration   time.Duration // of the whole host: devices are asked at the same time

	ConfirmedOn bool   // it says on, and so does the host itself
	WrongReason string // it says off, and the host is alive: why it does not count, whatever Ready says
}

// Check asks every fence device of a host whether it could power it off now:
// everything that a power-off does but the command. It changes nothing.
func (f *Fencer) Check(ctx context.Context, s *witness.State, name string) (HostCheck, error) {
	spec := s.Config.Host(name)
	if spec == nil {
		return HostCheck{}, &entry.Error{
			Code: entry.CodeNotFound,
			Msg:  fmt.Sprintf("host %q does not exist. Run `witnessctl fence status` to list the hosts", name),
		}
	}
	began := time.Now()
	levels := f.host(s.Config, spec)
	var passive []bool
	for _, level := range levels.Levels {
		for _, dev := range level {
			_, is := dev.(fencing.PassiveDevice)
			passive = append(passive, is)
		}
	}
	res := fencing.Check(f.reach(ctx), levels, f.Timing)
	out := HostCheck{Host: name, State: res.State, Devices: make([]DeviceCheck, len(res.Devices))}
	steps := stepsOf(spec)
	for i := range res.Devices {
		out.Devices[i] = judged(s.Config, steps[i], &res.Devices[i])
		f.readings.recordCheck(keyOf(s.Config, name, steps[i].Device), res.Devices[i].Reading)
		out.Devices[i].Duration = time.Since(began)
		if passive[i] {
			out.Devices[i].Passive, out.Devices[i].Ready = true, false
		}
	}
	f.compare(ctx, s, &out, func() bool {
		again := fencing.Check(f.reach(ctx), levels, f.Timing)
		for i := range again.Devices {
			if out.Devices[i].State == fencing.PowerOff && again.Devices[i].Reading.State != fencing.PowerOff {
				return false
			}
		}
		return true
	})
	return out, nil
}

// hasOff reports whether any device has reported Off.
func (c *HostCheck) hasOff() bool {
	return slices.ContainsFunc(c.Devices, func(d DeviceCheck) bool { return d.State == fencing.PowerOff })
}

func judged(cfg *witness.Config, step host.FenceStep, d *fencing.DeviceState) DeviceCheck {
	out := DeviceCheck{Device: step.Device, Level: step.Level, State: d.Reading.State, Raw: d.Reading.Raw, Identity: d.Reading.Identity}
	if d.Readiness != nil {
		out.Errors = append(out.Errors, d.Readiness.Errors...)
		out.Warnings = append(out.Warnings, d.Readiness.Warnings...)
	}
	if fault := misnamed(cfg, step.Device, d); fault != "" {
		out.Errors = append(out.Errors, fault)
	}
	out.Definitive = d.Permanent || d.Error == "" && len(out.Errors) > 0
	switch {
	case len(out.Errors) > 0:
	case d.Error != "":
		out.Errors = append(out.Errors, d.Error)
	case d.Reading.State == fencing.PowerUnknown || d.Reading.State == "":
		out.Errors = append(out.Errors,
			fmt.Sprintf("the device reports the unknown power state %q, so a power-off could not be confirmed", d.Reading.Raw))
	}
	out.Ready = len(out.Errors) == 0
	return out
}

// CheckDevices asks fence devices as a configuration declares them, whether it holds or not. It changes nothing on them.
// Those that switch nothing by themselves are absent.
func (f *Fencer) CheckDevices(ctx context.Context, cfg *witness.Config, names []string) map[string]DeviceCheck {
	cfg = cfg.Indexed()
	found := map[string]DeviceCheck{}
	var mu sync.Mutex
	var wg panics.Group
	turn := make(chan struct{}, checkParallel)
	for _, name := range names {
		dev := f.open(cfg, name)
		if _, passive := dev.(fencing.PassiveDevice); passive {
			continue
		}
		wg.Go(func() {
			turn <- struct{}{}
			defer func() { <-turn }()
			state := fencing.Check(f.reach(ctx), fencing.Host{Name: name, Levels: []fencing.Level{{dev}}}, f.Timing)
			mu.Lock()
			defer mu.Unlock()
			found[name] = judged(cfg, host.FenceStep{Device: name, Level: 1}, &state.Devices[0])
		})
	}
	wg.Wait()
	return found
}
