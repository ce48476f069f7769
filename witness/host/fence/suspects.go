package fence

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

const (
	// maxWatchTime ends the readings for a host that stays suspected without being fenced.
	maxWatchTime = 3 * time.Minute

	// maxWatchedHosts bounds the load when a large site fails. The power-off of any further host
	// waits for the full linger time.
	maxWatchedHosts = 256
)

// suspectWatcher reads the fence devices of primaries that seem to be down, and sends no command. A
// device that is already Off must stay Off for the linger time (fencing.Timing.Linger) before a
// power-off is confirmed. With these readings, that time passes while the primary's lease runs out,
// instead of afterward.
type suspectWatcher struct {
	node   witness.Node
	fencer *Fencer

	// watched maps each watched host to the function that stops its readings.
	watched map[string]context.CancelFunc
	wg      panics.Jobs
}

// run starts and stops the watches whenever the state changes. It returns when ctx and all readings
// have ended.
func (w *suspectWatcher) run(ctx context.Context) {
	defer w.wg.Wait()
	w.watched = map[string]context.CancelFunc{}
	lastState := witness.New()
	panics.Loop(ctx, func() {
		for ctx.Err() == nil {
			changed := w.node.Changed()
			s := w.node.State()
			for name, stop := range w.watched {
				if !needsWatch(s, name) || !isFencingUnchanged(lastState.Config, s.Config, name) {
					stop()
					delete(w.watched, name)
				}
			}
			for name := range s.ChangedClusters(lastState) {
				if c := s.Cluster(name); c != nil {
					w.startForCluster(ctx, s, c)
				}
			}
			lastState = s
			select {
			case <-ctx.Done():
			case <-changed:
			}
		}
	})
}

// startForCluster starts the watches that a changed cluster needs. A host can run hundreds of
// clusters that change all the time, so the other clusters are read only for a suspected host.
func (w *suspectWatcher) startForCluster(ctx context.Context, s *witness.State, c *cluster.Cluster) {
	for _, m := range c.Spec.Members {
		if isSuspected(s, c, m.Name, m.Host) {
			w.startWatch(ctx, s, m.Host)
		}
	}
}

// startWatch starts reading the devices of a host in the background if its primary seems to
// be down and this witness would probably execute the power-off. The Off readings are stored for
// that power-off.
func (w *suspectWatcher) startWatch(ctx context.Context, s *witness.State, name string) {
	if w.watched[name] != nil || len(w.watched) >= maxWatchedHosts {
		return
	}
	if !needsWatch(s, name) || !w.isLikelyExecutor(s, name) {
		return
	}
	ctx, stop := context.WithTimeout(w.fencer.restrictAddresses(ctx), maxWatchTime)
	w.watched[name] = stop
	for _, step := range s.Config.Host(name).Fence {
		dev := w.fencer.openDevice(s.Config, step.Device)
		if _, passive := dev.(fencing.PassiveDevice); passive || s.Config.Device(step.Device).FencesStorage() {
			continue
		}
		key := newDeviceKey(s.Config, name, step.Device)
		w.wg.Go(func() {
			fencing.Watch(ctx, dev, w.fencer.Timing, func(since, until time.Time) {
				w.fencer.readings.update(key, func(d *deviceReadings) {
					d.offSince = since
					d.offUntil = until
				})
			})
		})
	}
}

// isLikelyExecutor reports whether this witness would probably be chosen to power the host off.
// Other witnesses must not read the device, because many BMCs allow only a few sessions. The leader
// executes a power-off itself unless another witness has a better path to the devices.
func (w *suspectWatcher) isLikelyExecutor(s *witness.State, name string) bool {
	leader, _ := w.node.Leader()
	if leader == "" {
		return false
	}
	view := host.View{State: &s.Inventory, Presence: w.node.View().Presence}
	// RankExecutors prefers the first of the live witnesses among equals, and expects it to be the
	// leader. The list is reordered to get the leader's result on this witness.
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
		if isSuspected(s, c, member, name) {
			return s.PendingPowerOff(name) == nil
		}
	}
	return false
}

// isSuspected reports whether a member is a primary that seems to be down, so that its host may have
// to be powered off. A primary seems down if it has lost its lease (PendingFence), its renewal is
// overdue, or at least two witnesses cannot reach it. A former primary that may still run counts
// too, until a power-off of it has ended without confirmation (Attempts).
func isSuspected(s *witness.State, c *cluster.Cluster, member, hostName string) bool {
	if !c.Kind().UsesFenceDevices(c.Spec) {
		return false
	}
	if former := c.FormerPrimaryOn(hostName); former != nil && former.Attempts == 0 {
		return true
	}
	if c.Primary != member {
		return false
	}
	unreachable := len(s.UnreachableFrom(s.Now, hostName, c.PrimarySince)) > 1
	return c.PendingFence != nil || c.OverdueRenewal != nil || unreachable
}

// isFencingUnchanged reports whether the host has the same fence devices and settings in both
// configurations.
func isFencingUnchanged(before, current *witness.Config, name string) bool {
	return before == current || hasSameFencing(before, current, current.Host(name))
}
