package fencing

import (
	"context"
	"errors"
	"slices"

	"github.com/quorate/quorate/internal/panics"
)

// HostState is the power state that all devices of a host report at one moment. It is meant for
// display and monitoring. It rests on a single reading of each device, so it does not confirm that
// the host is off.
type HostState struct {
	State   PowerState    `json:"state"`
	Devices []DeviceState `json:"devices"`
}

// DeviceState is the part of a [HostState] that one device reported.
type DeviceState struct {
	Device    string     `json:"device"`
	Level     int        `json:"level"` // Level is the fencing level, counted from 1.
	Reading   Reading    `json:"reading"`
	Readiness *Readiness `json:"readiness,omitempty"`
	Error     string     `json:"error,omitempty"` // Error explains why the device did not answer.
	// Permanent is true if the error is an [ErrPermanent], so a retry would not help.
	Permanent bool `json:"permanent,omitempty"`
}

// Check asks all devices of a host concurrently whether they could fence it now, and closes them.
// It changes no power state. [Off] still uses a device that fails the check.
func Check(ctx context.Context, host Host, t Timing) HostState {
	t = t.withDefaults()
	var devices []DeviceState
	var wg panics.Group
	for i, level := range host.Levels {
		for _, dev := range level {
			devices = append(devices, DeviceState{Device: dev.Name(), Level: i + 1})
		}
	}
	n := 0
	for _, level := range host.Levels {
		for _, dev := range level {
			state := &devices[n]
			n++
			wg.Go(func() { checkDevice(ctx, dev, t, state) })
		}
	}
	wg.Wait()
	return HostState{State: combineDeviceStates(devices), Devices: devices}
}

// checkDevice stores the readiness and the power state of one device in state, and closes the
// device. If the driver fails or panics, the power state is unknown.
func checkDevice(ctx context.Context, dev Device, t Timing, state *DeviceState) {
	deviceTiming := timingFor(dev, t)
	call, cancel := context.WithTimeoutCause(ctx, deviceTiming.ContactTimeout, noContactError(deviceTiming))
	defer cancel()
	var ready Readiness
	err := panics.Try(func() (err error) {
		ready, err = dev.Check(call)
		return err
	})
	state.Readiness = &ready
	state.Reading = ready.Reading.reconciledWithParts()
	if err != nil {
		state.Reading.State = PowerUnknown
		state.Error = clipText(errorText(withCause(call, err)), maxError)
		state.Permanent = errors.Is(err, ErrPermanent)
	}
	closing, stop := context.WithTimeout(context.WithoutCancel(ctx), t.CloseTimeout)
	defer stop()
	_ = dev.Close(closing) // A session that stays open times out on the device.
}

// combineDeviceStates returns the power state of a host from the readings of its devices. The host
// is off only if every device of one level reads Off, and no device that observes the machine
// itself, such as a BMC, reads On. The readings of such a device have EvidenceObservedOff as their
// OffEvidence, whatever their state.
func combineDeviceStates(devices []DeviceState) PowerState {
	levelOff := map[int]bool{}
	on, off := false, false
	for _, d := range devices {
		isOff := d.Reading.State == PowerOff
		if seen, ok := levelOff[d.Level]; ok {
			isOff = isOff && seen
		}
		levelOff[d.Level] = isOff
		if d.Reading.State == PowerOn && d.Reading.OffEvidence == EvidenceObservedOff {
			on = true
		}
	}
	for _, all := range levelOff {
		off = off || all
	}
	switch {
	case on && off:
		return PowerUnknown // The devices contradict each other.
	case on:
		return PowerOn
	case off:
		return PowerOff
	default:
		return inferStateFromFeeds(devices)
	}
}

// inferStateFromFeeds returns the power state of a host for which no level reads Off and no device
// sees the machine itself running. A power feed that is on then counts as On. If any device failed
// to answer, the state is unknown, because a live feed says nothing about a machine whose BMC does
// not respond.
func inferStateFromFeeds(devices []DeviceState) PowerState {
	for _, d := range devices {
		if d.Error != "" {
			return PowerUnknown
		}
	}
	isOn := func(p PartReading) bool { return p.State == PowerOn }
	for _, d := range devices {
		if d.Reading.State == PowerOn || slices.ContainsFunc(d.Reading.Parts, isOn) {
			return PowerOn
		}
	}
	for _, d := range devices {
		if d.Reading.State == PowerTransition {
			return PowerTransition
		}
	}
	return PowerUnknown
}
