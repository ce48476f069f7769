package fence

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

const (
	// maxOnReadingAge is the greatest age of an On reading that lets a power-off skip its linger
	// time (fencing.Timing.Linger), for which a device that was already Off must stay Off. It spans
	// two regular checks at the default interval.
	maxOnReadingAge = 15 * time.Minute

	// minSilence is the shortest time for which the witnesses must have listened for the host
	// before the linger time is skipped. They listen again after the power-off is confirmed.
	minSilence = 300 * time.Millisecond
)

// deviceKey identifies a fence device of a host. It includes the configuration of the device,
// because a change may point the device at another machine.
type deviceKey struct{ host, device string }

func newDeviceKey(cfg *witness.Config, name, device string) deviceKey {
	return deviceKey{host: name, device: fmt.Sprint(cfg.Device(device))}
}

// deviceReadings is what this witness has read from one device before an attempt to power it off.
type deviceReadings struct {
	onAt     time.Time // onAt is when a check last read On.
	bootTime time.Time // bootTime is the boot time that the device reported with that reading.
	offSince time.Time // offSince and offUntil delimit the current series of Off readings. See fencing.Watch.
	offUntil time.Time
	// slowAction is the ID of an unfinished power-off during which the device reported On while the
	// host was alive.
	slowAction string
}

// readingStore holds the recent readings of all devices, in memory only. After a restart of the
// witness, a power-off therefore waits for the full linger time.
type readingStore struct {
	mu       sync.Mutex
	byDevice map[deviceKey]deviceReadings
}

func (r *readingStore) get(key deviceKey) deviceReadings {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byDevice[key]
}

// update calls edit on the readings of a device while holding the lock.
func (r *readingStore) update(key deviceKey, edit func(*deviceReadings)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byDevice == nil {
		r.byDevice = map[deviceKey]deviceReadings{}
	}
	d := r.byDevice[key]
	edit(&d)
	r.byDevice[key] = d
}

// recordCheck replaces the stored readings of a device if a check has read On. It ignores other
// readings.
func (r *readingStore) recordCheck(key deviceKey, reading fencing.Reading) {
	if reading.State == fencing.PowerOn {
		r.update(key, func(d *deviceReadings) { *d = deviceReadings{onAt: time.Now(), bootTime: reading.BootTime} })
	}
}

// buildHistories returns the fencing.Host.Histories for a power-off that starts now. These earlier
// readings let package fencing shorten the linger time for a host that is already off.
//
// The linger time may be skipped entirely only for a device that recently reported On and has been
// seen to power this host off (FollowsHost), and only if the host's service starts read-only after
// a boot. In that case, buildHistories starts listening for signs of life until ctx ends.
func (f *Fencer) buildHistories(ctx context.Context, s *witness.State, spec *host.Host) []fencing.History {
	// The linger time also catches a host that is in the off phase of a power cycle. Its old
	// primary is dead in any case, so that matters only if the host could boot into a writable
	// service.
	bootIsHarmless := f.Liveness != nil && s.CheckStartsReadOnly(spec.Name) == nil
	var hostSilent func(context.Context) bool
	var out []fencing.History
	for _, step := range sortedSteps(spec) {
		past := f.readings.get(newDeviceKey(s.Config, spec.Name, step.Device))
		history := fencing.History{OffSince: past.offSince, OffUntil: past.offUntil}
		history.UnfinishedStop = s.DeviceTrust(spec.Name, step.Device).UnfinishedStop
		wasOn := !past.bootTime.IsZero() && time.Since(past.onAt) <= maxOnReadingAge
		if bootIsHarmless && wasOn && s.DeviceTrust(spec.Name, step.Device).FollowsHost {
			if hostSilent == nil {
				hostSilent = f.listenForHost(ctx, spec.Name)
			}
			history.BootTime = past.bootTime
			history.HostUnreachable = hostSilent
		}
		out = append(out, history)
	}
	return out
}

// unfinishedStopReports returns an observation for each device whose power-off has left an
// unfinished stop, or has resolved one. s is the state at the start of that power-off. An unchanged
// stop is reported too, because a check may have dropped its record in the meantime.
func unfinishedStopReports(s *witness.State, spec *host.Host, devices []fencing.DeviceEvidence) []host.Observation {
	var items []host.Observation
	for i, step := range sortedSteps(spec)[:len(devices)] {
		places := devices[i].UnfinishedStop
		if places != "" || s.DeviceTrust(spec.Name, step.Device).UnfinishedStop != "" {
			items = append(items, host.Observation{
				Host: spec.Name, Kind: host.SignalUnfinishedStop, Device: step.Device, Detail: places,
			})
		}
	}
	return items
}

// unfinishedStopAdvice returns the next step for an unconfirmed power-off that has left an unfinished
// stop, or "" if there is none. Retries alone may never resolve such a stop.
func unfinishedStopAdvice(name string, devices []fencing.DeviceEvidence) string {
	for i := range devices {
		if places := devices[i].UnfinishedStop; places != "" {
			return fmt.Sprintf(" The VM may still be writing data, even if the hypervisor lists it as off. A command "+
				"to stop the VM may not have finished on %s. Check on the hypervisor that the VM's process has "+
				"exited, and then run `witnessctl fence confirm-off %s`.", places, name)
		}
	}
	return ""
}

// obsoleteUnfinishedStops returns the observations that drop the unfinished stops of a host that a
// check has found running again. They would otherwise block the next failover. before is the state
// at the start of the check, because an older reading says nothing about a newer power-off.
func obsoleteUnfinishedStops(before *witness.State, res *HostCheck) []host.Observation {
	var items []host.Observation
	for i := range res.Devices {
		if d := &res.Devices[i]; d.ConfirmedOn && before.DeviceTrust(res.Host, d.Device).UnfinishedStop != "" {
			items = append(items, host.Observation{Host: res.Host, Kind: host.SignalUnfinishedStop, Device: d.Device})
		}
	}
	return items
}

// listenForHost makes all witnesses check for signs of life while the executor logs in to the
// device, so the check lasts longer on a slow network.
//
// The returned function is a fencing.History.HostUnreachable. It waits until minSilence has passed,
// and reports whether no witness has heard the host and this witness had the resources to listen.
func (f *Fencer) listenForHost(ctx context.Context, name string) func(context.Context) bool {
	began := time.Now()
	heard := make(chan struct{})
	panics.Go(func() {
		isSilent := false // A check that panics must not count as silence.
		_ = panics.Catch(func() { isSilent = f.Liveness.SignOfLifeSince(ctx, name, began, longLivenessWindow) == "" })
		if !isSilent {
			close(heard)
		}
	})
	return func(ctx context.Context) bool {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(minSilence - time.Since(began)):
		}
		select {
		case <-heard:
			return false
		default:
			return f.ShortageSince == nil || f.ShortageSince(began) == ""
		}
	}
}

// skippedLinger reports whether every device of the level that confirmed the power-off skipped its
// linger time. Such a power-off was confirmed quickly, so the check for signs of life that follows
// uses the short window.
func skippedLinger(res *fencing.Result) bool {
	for i := range res.Evidence.Devices {
		if d := &res.Evidence.Devices[i]; d.Level == res.Evidence.Level && !d.SkippedLinger {
			return false
		}
	}
	return true
}
