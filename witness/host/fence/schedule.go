package fence

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// rescheduleCheck sets the time of the host's next check, replacing any earlier one. The caller
// must hold c.mu.
func (c *Checker) rescheduleCheck(host string, due time.Time) {
	c.queue.Remove(host)
	c.scheduleCheckBy(host, due)
}

// scheduleCheckBy ensures that the host is checked no later than due, unless it has no fence devices.
// A running check does not count, because it may have started before the event that requires this
// check. The caller must hold c.mu.
func (c *Checker) scheduleCheckBy(host string, due time.Time) {
	if _, hasDevices := c.lastReportIndex[host]; !hasDevices {
		return
	}
	if !c.busy[host] {
		c.queue.ScheduleBy(host, due)
		return
	}
	if earlier, isRequested := c.dueAfterCheck[host]; !isRequested || due.Before(earlier) {
		c.dueAfterCheck[host] = due
	}
}

// awaitQuorum waits for RetryInterval, and then until this witness has a quorum. It waits at most for
// limit in total.
func (c *Checker) awaitQuorum(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for retry.Sleep(ctx, c.Timing.RetryInterval) {
		barrierCtx, cancelBarrier := context.WithTimeout(ctx, proposeTimeout)
		err := c.Node.Barrier(barrierCtx)
		cancelBarrier()
		if err == nil {
			return
		}
	}
}

// mayLockAccount reports whether a power device of the host may have rejected the login, so that
// frequent checks could lock the account. Every definitive error counts. A fence agent does not
// report why it has failed.
func mayLockAccount(cfg *witness.Config, res *HostCheck) bool {
	return slices.ContainsFunc(res.Devices, func(d DeviceCheck) bool {
		spec := cfg.Device(d.Device)
		hasFailed := !d.Ready && !d.Passive && !spec.FencesStorage()
		return hasFailed && (d.Definitive || spec.Driver == "agent") // A missing device is definitive.
	})
}

// mayRetryEarly reports whether a check has failed in a way that may be temporary, and can be
// repeated without the risk of locking an account. A check logs in to all devices of the host, so no
// device may have rejected the login. A fence agent does not report why it has failed.
func mayRetryEarly(cfg *witness.Config, res *HostCheck) bool {
	hasFailed := false
	for i := range res.Devices {
		d := &res.Devices[i]
		if d.Ready || d.Passive {
			continue
		}
		if d.Definitive || cfg.Device(d.Device).Driver == "agent" { // A missing device is definitive.
			return false
		}
		hasFailed = true
	}
	return hasFailed
}

// backOff returns the delay until the next check of a host. While isRetry is true, the delay starts
// at RetryInterval and doubles with each call, up to the routine delay.
func (c *Checker) backOff(host string, isRetry bool, routine time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !isRetry {
		delete(c.retryDelay, host)
		return routine
	}
	c.retryDelay[host] = min(max(2*c.retryDelay[host], c.Timing.RetryInterval), routine)
	return c.retryDelay[host]
}

// takeDueHosts updates the schedule from the state, and returns the hosts to check now, most
// overdue first. It marks them as busy. Checks are spread randomly over witnesses and hosts,
// because many BMCs allow only one session.
func (c *Checker) takeDueHosts(s *witness.State) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if s.Config != c.lastState.Config {
		c.applyConfigChange(s, now)
	}
	// A new report of another witness about a device makes this witness check the host too.
	// lastReportIndex holds the log index of the last report that was handled, for each host with
	// fence devices.
	for name := range s.ChangedHosts(c.lastState) {
		// Pending actions cannot start the frequent checks of a blocklisted host, because Ceph can
		// finish the fencing between two ticks, and an administrator can add an entry.
		if h := s.Host(name); h.IsBlocklisted() && h.BlocklistIndex != c.lastState.Host(name).BlocklistIndex {
			c.scheduleCheckBy(name, now.Add(c.Timing.RetryInterval))
		}
		for _, p := range s.Host(name).FencePaths {
			lastIndex, hasDevices := c.lastReportIndex[name]
			isNewReport := hasDevices && p.Index > lastIndex
			if isNewReport && p.Witness != c.Node.Name() && p.Detail != host.PathPassive {
				c.lastReportIndex[name] = p.Index
				c.scheduleCheckBy(name, now.Add(rand.N(maxFollowUpDelay)))
			}
		}
	}
	c.lastState = s
	// If a member connects from a host that seemed to be off, the device may be the wrong one.
	for name := range c.seemsOff {
		if s.HostSpec(name) == nil || hasMemberInTouch(s, name) {
			delete(c.seemsOff, name)
			c.scheduleCheckBy(name, now.Add(rand.N(maxFollowUpDelay)))
		}
	}
	for _, a := range s.PendingActions() { // A check must not compete with a power action for the devices.
		c.rescheduleCheck(a.Host, now.Add(c.Timing.RetryInterval))
	}
	out := c.queue.PopDueN(now, maxParallelChecks-len(c.busy))
	for _, host := range out {
		c.busy[host] = true
	}
	return out
}

// hasMemberInTouch reports whether any member on a host has a session with the witnesses.
func hasMemberInTouch(s *witness.State, name string) bool {
	for c, member := range s.MembersOnHost(name) {
		if c.Kind().MemberStatus(&s.Registry, c, member).Connected {
			return true
		}
	}
	return false
}

// applyConfigChange updates the schedule for a new configuration. It drops hosts without fence
// devices, checks hosts with changed devices soon, and schedules a first check for new hosts. The
// caller must hold c.mu.
func (c *Checker) applyConfigChange(s *witness.State, now time.Time) {
	for host := range c.lastReportIndex {
		if h := s.Config.Host(host); h == nil || len(h.Fence) == 0 {
			delete(c.lastReportIndex, host)
			delete(c.retryDelay, host)
			c.queue.Remove(host)
		} else if !hasSameFencing(c.lastState.Config, s.Config, h) {
			delete(c.retryDelay, host)
			c.scheduleCheckBy(host, now.Add(rand.N(maxFollowUpDelay)))
		}
	}
	spread := min(maxInitialDelay, c.Timing.Interval, maxFollowUpDelay+time.Duration(len(s.Config.Hosts))*time.Second)
	for _, h := range s.Config.Hosts {
		if _, known := c.lastReportIndex[h.Name]; !known && len(h.Fence) > 0 {
			c.lastReportIndex[h.Name] = s.Index // Earlier reports trigger no extra check.
			c.rescheduleCheck(h.Name, now.Add(rand.N(spread)))
		}
	}
}

// hasSameFencing reports whether a host has the same fence steps, drivers and device settings in
// both configurations. h is the host in current, and old must contain a host of the same name.
func hasSameFencing(old, current *witness.Config, h *host.Host) bool {
	return slices.EqualFunc(old.Host(h.Name).Fence, h.Fence, func(a, b host.FenceStep) bool {
		oldDevice := old.Device(a.Device)
		newDevice := current.Device(b.Device)
		if a != b || oldDevice == nil || newDevice == nil {
			return false
		}
		return oldDevice.Driver == newDevice.Driver && maps.Equal(oldDevice.Settings, newDevice.Settings)
	})
}
