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
	// recentOn is the greatest age of an On reading that lets a power-off skip its wait. It spans
	// two regular checks at the default interval.
	recentOn = 15 * time.Minute

	// minSilence is the shortest time for which the witnesses must have listened for the host
	// before the wait is skipped. They listen again after the power-off is confirmed.
	minSilence = 300 * time.Millisecond
)

// deviceKey includes the configuration of the device, because a change may point it elsewhere.
type deviceKey struct{ host, device string }

func keyOf(cfg *witness.Config, name, device string) deviceKey {
	return deviceKey{host: name, device: fmt.Sprint(cfg.Device(device))}
}

// deviceReadings is what this witness has read from one device outside of a power-off.
type deviceReadings struct {
	onAt     time.Time // the last On reading of a check
	bootTime time.Time // of the device, as it reported with that reading
	offSince time.Time // the current series of Off readings; see fencing.Watch
	offUntil time.Time
}

// readings is kept in memory only. After a restart of the witness, a power-off waits in full.
type readings struct {
	mu       sync.Mutex
	byDevice map[deviceKey]deviceReadings
}

func (r *readings) get(key deviceKey) deviceReadings {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byDevice[key]
}

func (r *readings) edit(key deviceKey, edit func(*deviceReadings)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byDevice == nil {
		r.byDevice = map[deviceKey]deviceReadings{}
	}
	d := r.byDevice[key]
	edit(&d)
	r.byDevice[key] = d
}

// recordCheck remembers an On reading of a check.
func (r *readings) recordCheck(key deviceKey, reading fencing.Reading) {
	if reading.State == fencing.PowerOn {
		r.edit(key, func(d *deviceReadings) { *d = deviceReadings{onAt: time.Now(), bootTime: reading.BootTime} })
	}
}

// histories returns the fencing.Host.Histories for a power-off that starts now. If the wait may be
// skipped, it starts to listen for the host until ctx ends.
func (f *Fencer) histories(ctx context.Context, s *witness.State, spec *host.Host) []fencing.History {
	// The wait also catches a host that is in the off phase of a power cycle. Its old primary is
	// dead in any case, so that matters only if the host could boot into a writable service.
	bootIsHarmless := f.Liveness != nil && s.CheckStartsReadOnly(spec.Name) == nil
	var hostSilent func(context.Context) bool
	var out []fencing.History
	for _, step := range stepsOf(spec) {
		d := f.readings.get(keyOf(s.Config, spec.Name, step.Device))
		history := fencing.History{OffSince: d.offSince, OffUntil: d.offUntil}
		wasOn := !d.bootTime.IsZero() && time.Since(d.onAt) <= recentOn
		if bootIsHarmless && wasOn && s.DeviceTrust(spec.Name, step.Device).FollowsHost {
			if hostSilent == nil {
				hostSilent = f.listen(ctx, spec.Name)
			}
			history.BootTime = d.bootTime
			history.HostUnreachable = hostSilent
		}
		out = append(out, history)
	}
	return out
}

// listen has all witnesses look for signs of life while the executor logs in to the device. The
// look therefore gets longer on a slow network. The result is a fencing.History.HostUnreachable.
func (f *Fencer) listen(ctx context.Context, name string) func(context.Context) bool {
	began := time.Now()
	heard := make(chan struct{})
	panics.Go(func() {
		isSilent := false // A check that panics must not count as silence.
		_ = panics.Catch(func() { isSilent = f.Liveness.SignOfLifeSince(ctx, name, began, lookAtLeisure) == "" })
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

// skippedLinger reports whether every device of the confirming level skipped its wait.
func skippedLinger(res *fencing.Result) bool {
	for i := range res.Evidence.Devices {
		if d := &res.Evidence.Devices[i]; d.Level == res.Evidence.Level && !d.SkippedLinger {
			return false
		}
	}
	return true
}
