package fence

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// schedule sets the turn of a host. c.mu is held.
func (c *Checker) schedule(host string, due time.Time) {
	c.turns.Remove(host)
	c.hurry(host, due)
}

// hurry brings the turn of a host forward, unless it has none or is being looked at. c.mu is held.
func (c *Checker) hurry(host string, due time.Time) {
	if _, fenced := c.heard[host]; fenced && !c.busy[host] {
		c.turns.ScheduleBy(host, due)
	}
}

// pick returns the hosts whose turn it is, first those that have waited longest. The turns of the
// witnesses and of the hosts are spread: many BMCs have one session to give.
func (c *Checker) pick(s *witness.State) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if s.Config != c.seen.Config {
		c.redeclare(s, now)
	}
	for name := range s.ChangedHosts(c.seen) {
		for _, p := range s.Host(name).FencePaths {
			if heard, fenced := c.heard[name]; fenced && p.Index > heard && p.Witness != c.Node.Name() && p.Detail != host.PathPassive {
				c.heard[name] = p.Index
				c.hurry(name, now.Add(rand.N(soon)))
			}
		}
	}
	c.seen = s
	for name := range c.seemsOff { // A member on a host that seemed to be off puts its device in doubt.
		if s.HostSpec(name) == nil || hasMemberInTouch(s, name) {
			delete(c.seemsOff, name)
			c.hurry(name, now.Add(rand.N(soon)))
		}
	}
	for _, a := range s.PendingActions() { // its devices have something better to do
		c.schedule(a.Host, now.Add(c.Timing.RetryInterval))
	}
	out := c.turns.PopDueN(now, checkParallel-len(c.busy))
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

// redeclare gives each host with fence devices a turn, and an early one if it is fenced in another way now.
func (c *Checker) redeclare(s *witness.State, now time.Time) {
	for host := range c.heard {
		if h := s.Config.Host(host); h == nil || len(h.Fence) == 0 {
			delete(c.heard, host)
			c.turns.Remove(host)
		} else if !fencedAlike(c.seen.Config, s.Config, h) {
			c.hurry(host, now.Add(rand.N(soon)))
		}
	}
	spread := min(firstSpread, c.Timing.Interval, soon+time.Duration(len(s.Config.Hosts))*time.Second)
	for _, h := range s.Config.Hosts {
		if _, known := c.heard[h.Name]; !known && len(h.Fence) > 0 {
			c.heard[h.Name] = s.Index // what was reported before is no news
			c.schedule(h.Name, now.Add(rand.N(spread)))
		}
	}
}

// fencedAlike says whether a host that both configurations have is fenced in the same way.
func fencedAlike(old, now *witness.Config, h *host.Host) bool {
	return slices.EqualFunc(old.Host(h.Name).Fence, h.Fence, func(a, b host.FenceStep) bool {
		x, y := old.Device(a.Device), now.Device(b.Device)
		return a == b && x != nil && y != nil && x.Driver == y.Driver && maps.Equal(x.Settings, y.Settings)
	})
}
