package fence

import (
	"context"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// prepareDevice waits until the program that serves a device is running, or until ctx ends. Checks
// call it before their timeouts start, because a program that starts slowly says nothing about the
// device. The first check thus also starts the program long before a power-off needs it.
func prepareDevice(ctx context.Context, dev fencing.Device) {
	if served, ok := dev.(interface{ Prepare(context.Context) }); ok {
		served.Prepare(ctx)
	}
}

// prepareHost calls prepareDevice for each device of a host. It uses at most half of the time that
// ctx has left, so that a program that hangs cannot make the host's other devices fail their check.
func prepareHost(ctx context.Context, opened fencing.Host) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	for _, level := range opened.Levels {
		for _, dev := range level {
			prepareDevice(ctx, dev)
		}
	}
}

// recordSlowStart remembers the devices that reported On while the host was alive, after an attempt
// that has ended before the host was off. The attempt that confirms the power-off sees neither of
// these facts, and could not mark the devices as tested without them.
func (f *Fencer) recordSlowStart(
	cfg *witness.Config, spec *host.Host, action *cluster.Action, res *fencing.Result, watch *livenessWatch,
) {
	if watch.initial == nil || !(<-watch.initial).isAlive {
		return
	}
	steps := sortedSteps(spec)
	for i := range res.Evidence.Devices {
		if hasOnReading(&res.Evidence.Devices[i]) {
			key := newDeviceKey(cfg, spec.Name, steps[i].Device)
			f.readings.update(key, func(d *deviceReadings) { d.slowAction = action.ID })
		}
	}
}

// findSlowStarts returns the devices that recordSlowStart has remembered for the action. A device
// whose settings have changed since then is not among them.
func (f *Fencer) findSlowStarts(cfg *witness.Config, spec *host.Host, action *cluster.Action) (devices []string) {
	for _, step := range spec.Fence {
		remembered := f.readings.get(newDeviceKey(cfg, spec.Name, step.Device)).slowAction
		if remembered != "" && remembered == action.ID {
			devices = append(devices, step.Device)
		}
	}
	return devices
}
