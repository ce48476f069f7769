package fence

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

const (
	// maxWatchTime ends the readings for a host that stays suspected without being fenced.
	maxWatchTime = 3 * time.Minute

	// maxWatchedHosts bounds the load when a large site fails. Other hosts wait in full.
	maxWatchedHosts = 256
)

// suspects reads the fence devices of primaries that seem to be down, and sends no command. If a
// device reports Off, the wait of the power-off (fencing.Timing.Linger) runs in parallel with the
// lease instead of after it.
type suspects struct {
	node   witness.Node
	fencer *Fencer

	watched map[string]context.CancelFunc // by host
	wg      panics.Jobs
}

// run returns when ctx and all readings have ended.
func (w *suspects) run(ctx context.Context) {
	defer w.wg.Wait()
	w.watched = map[string]context.CancelFunc{}
	seen := witness.New()
	panics.Loop(ctx, func() {
		for ctx.Err() == nil {
			changed := w.node.Changed()
			s := w.node.State()
			for name, stop := range w.watched {
				if !needsWatch(s, name) || !sameDevices(seen.Config, s.Config, name) {
					stop()
					delete(w.watched, name)
				}
			}
			for name := range s.ChangedClusters(seen) {
				if c := s.Cluster(name); c != nil {
					for _, m := range c.Spec.Members {
						w.startIfSuspected(ctx, s, m.Host)
					}
				}
			}
			seen = s
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
	})
}

func (w *suspects) startIfSuspected(ctx context.Context, s *witness.State, name string) {
	if w.watched[name] != nil || len(w.watched) >= maxWatchedHosts {
		return
	}
	if !needsWatch(s, name) || !w.isLikelyExecutor(s, name) {
		return
	}
	ctx, stop := context.WithTimeout(w.fencer.reach(ctx), maxWatchTime)
	w.watched[name] = stop
	for _, step := range s.Config.Host(name).Fence {
		dev := w.fencer.open(s.Config, step.Device)
		if _, passive := dev.(fencing.PassiveDevice); passive {
			continue
		}
		key := keyOf(s.Config, name, step.Device)
		w.wg.Go(func() {
			fencing.Watch(ctx, dev, w.fencer.Timing, func(since, until time.Time) {
				w.fencer.readings.edit(key, func(d *deviceReadings) {
					d.offSince = since
					d.offUntil = until
				})
			})
		})
	}
}

// isLikelyExecutor keeps the other witnesses away from the device: many BMCs have few sessions.
// The leader executes a power-off itself unless another witness has a better path to the devices.
func (w *suspects) isLikelyExecutor(s *witness.State, name string) bool {
	leader, _ := w.node.Leader()
	if leader == "" {
		return false
	}
	view := host.View{State: &s.Inventory, Presence: w.node.View().Presence}
	others := slices.DeleteFunc(slices.Clone(view.Alive), func(alive string) bool { return alive == leader })
	slices.Sort(others)
	view.Alive = append([]string{leader}, others...)
	return host.RankExecutors(view, name)[0] == w.node.Name()
}

// needsWatch reports whether the host runs a primary that seems to be down and is not being fenced.
func needsWatch(s *witness.State, name string) bool {
	if s.Host(name).Fenced {
		return false
	}
	for c, member := range s.MembersOnHost(name) {
		if !c.Kind().UsesFenceDevices(c.Spec) {
			continue
		}
		if former := c.FormerPrimaryOn(name); former != nil && former.Attempts == 0 {
			return s.PendingPowerOff(name) == nil
		}
		if c.Primary != member {
			continue
		}
		unreachable := len(s.UnreachableFrom(s.Now, name, c.PrimarySince)) > 1
		if c.PendingFence != nil || c.OverdueRenewal != nil || unreachable {
			return s.PendingPowerOff(name) == nil
		}
	}
	return false
}

// sameDevices reports whether the host is fenced in the same way in both configurations.
func sameDevices(before, now *witness.Config, name string) bool {
	return before == now || fencedAlike(before, now, now.Host(name))
}
