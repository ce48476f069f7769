package reconcile

import (
	"container/heap"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"quorate/witness"
)

// turn is when the devices of a host are looked at next.
type turn struct {
	host  string
	due   time.Time
	heard uint64 // the last report of another witness that was followed
	at    int    // in the queue; -1 while it is in none
}

// turns is a heap with the earliest one first.
type turns []*turn

func (q turns) Len() int           { return len(q) }
func (q turns) Less(i, j int) bool { return q[i].due.Before(q[j].due) }

func (q turns) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].at, q[j].at = i, j
}

func (q *turns) Push(x any) {
	t := x.(*turn)
	t.at, *q = len(*q), append(*q, t)
}

func (q *turns) Pop() any {
	t := (*q)[len(*q)-1]
	t.at, *q = -1, (*q)[:len(*q)-1]
	return t
}

// schedule sets the turn of a host, unless it has none any more or is being looked at. c.mu is held.
func (c *Checker) schedule(host string, due time.Time) {
	t := c.turns[host]
	if t == nil || c.busy[host] {
		return
	}
	if t.due = due; t.at < 0 {
		heap.Push(&c.queue, t)
	} else {
		heap.Fix(&c.queue, t.at)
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
	for host := range s.ChangedHosts(c.seen) {
		t := c.turns[host]
		for _, p := range s.Host(host).Paths {
			if t != nil && p.Index > t.heard && p.Witness != c.Node.Name() && p.Detail != witness.PathPassive {
				t.heard = p.Index
				c.hurry(t, now)
			}
		}
	}
	c.seen = s
	for _, a := range s.PendingActions() { // its devices have something better to do
		c.schedule(a.Host, now.Add(c.Timing.Again))
	}
	var out []string
	for len(c.queue) > 0 && now.After(c.queue[0].due) && len(c.busy) < checkParallel {
		host := heap.Pop(&c.queue).(*turn).host
		c.busy[host], out = true, append(out, host)
	}
	return out
}

func (c *Checker) hurry(t *turn, now time.Time) {
	if t.due.After(now.Add(soon)) {
		c.schedule(t.host, now.Add(rand.N(soon)))
	}
}

// redeclare gives each host with fence devices a turn, and an early one if it is fenced in another way now.
func (c *Checker) redeclare(s *witness.State, now time.Time) {
	cfg := s.Config
	for host, t := range c.turns {
		if h := cfg.Host(host); h != nil && len(h.Fence) > 0 {
			if !fencedAlike(c.seen.Config, cfg, h) {
				c.hurry(t, now)
			}
			continue
		}
		if delete(c.turns, host); t.at >= 0 {
			heap.Remove(&c.queue, t.at)
		}
	}
	spread := min(firstSpread, c.Timing.Interval, soon+time.Duration(len(cfg.Hosts))*time.Second)
	for i := range cfg.Hosts {
		if h := &cfg.Hosts[i]; len(h.Fence) > 0 && c.turns[h.Name] == nil {
			c.turns[h.Name] = &turn{host: h.Name, at: -1, heard: s.Index} // what was reported before is no news
			c.schedule(h.Name, now.Add(rand.N(spread)))
		}
	}
}

// fencedAlike says whether a host that both configurations have is fenced in the same way.
func fencedAlike(old, now *witness.Config, h *witness.Host) bool {
	return slices.EqualFunc(old.Host(h.Name).Fence, h.Fence, func(a, b witness.FenceStep) bool {
		x, y := old.Device(a.Device), now.Device(b.Device)
		return a == b && x != nil && y != nil && x.Driver == y.Driver && maps.Equal(x.Settings, y.Settings)
	})
}
