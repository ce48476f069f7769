package fence

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// CheckTiming says how often devices are looked at.
type CheckTiming struct {
	Interval      time.Duration // between two checks of a host, give or take a fifth; default 5 min
	RetryInterval time.Duration // after a failed one, and after a power action; default 15 s
	Timeout       time.Duration // for one host; default 15 s
}

const (
	checkParallel = 8 // hosts at a time
	proposeMax    = 5 * time.Second
	firstSpread   = 30 * time.Second
	soon          = 2 * time.Second // within which a witness follows the news of another one
)

// Checker looks at the fence devices of every host again and again, so that a
// path that is broken is known before it is needed. It reports edges only. That a
// device is silent is reported when it was seen twice, since BMCs restart, too; a
// refused login at once. What one witness finds makes the others look as well.
type Checker struct {
	Node   witness.Node
	Fencer *Fencer
	Timing CheckTiming
	Log    *slog.Logger

	mu     sync.Mutex
	failed map[string]bool          // host and device → the last check failed
	warned map[string][]string      // host → warnings of the latest check
	heard  map[string]uint64        // each host with fence devices → the last report of another witness that was followed
	turns  timerqueue.Queue[string] // of those that are not busy
	busy   map[string]bool
	seen   *witness.State // at the last pick
	wg     panics.Jobs

	// seemsOff has the hosts whose device reported Off while no member on them was in touch.
	seemsOff map[string]bool
}

func (c *Checker) defaults() {
	c.Timing.Interval = cmp.Or(max(c.Timing.Interval, 0), 5*time.Minute)
	c.Timing.RetryInterval = cmp.Or(max(c.Timing.RetryInterval, 0), min(15*time.Second, c.Timing.Interval))
	c.Timing.Timeout = cmp.Or(max(c.Timing.Timeout, 0), 15*time.Second)
	c.failed, c.heard, c.busy = map[string]bool{}, map[string]uint64{}, map[string]bool{}
	c.seemsOff = map[string]bool{}
	c.seen = witness.New()
}

// Run checks until ctx ends, and returns after every check it started ended.
func (c *Checker) Run(ctx context.Context) error {
	c.defaults()
	defer c.wg.Wait()
	c.wg.Go(func() { (&suspects{node: c.Node, fencer: c.Fencer}).run(ctx) })
	ticker := time.NewTicker(min(time.Second, c.Timing.RetryInterval))
	defer ticker.Stop()
	return panics.Restart(ctx, func() error {
		for {
			for _, host := range c.pick(c.Node.State()) {
				c.wg.Loop(ctx, func() { c.check(ctx, host) })
			}
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			}
		}
	})
}

// ReportTest reports what a test found that a person asked for: it outweighs an older
// power-off that failed, since they may have mended the device.
func (c *Checker) ReportTest(ctx context.Context, res *HostCheck) {
	var items []host.Observation
	for i := range res.Devices {
		d := &res.Devices[i]
		if !d.Passive && !d.Ready && !d.Definitive {
			c.lookAgain(res.Host, d.Device)
		}
		if d.Passive || !d.Ready && !d.Definitive {
			continue
		}
		for _, p := range c.Node.State().Host(res.Host).FencePaths {
			if p.Device == d.Device && p.Witness == c.Node.Name() && p.Ready != d.Ready {
				items = append(items, host.Observation{
					Host: res.Host, Kind: host.SignalFence, Device: d.Device, Down: !d.Ready, FromAttempt: p.FromAttempt, Detail: strings.Join(d.Errors, "; "),
				})
			}
		}
	}
	seen, _ := c.power(res)
	c.report(ctx, append(items, seen...))
}

// lookAgain counts the silence that a test met as the first of the two, and brings the second look forward.
func (c *Checker) lookAgain(host, device string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	again := time.Now().Add(c.Timing.RetryInterval)
	if _, known := c.heard[host]; known {
		c.failed[host+"\x00"+device] = true
		c.hurry(host, again)
	}
}

func (c *Checker) check(ctx context.Context, host string) {
	cctx, cancel := context.WithTimeout(ctx, c.Timing.Timeout)
	wasInTouch := hasMemberInTouch(c.Node.State(), host)
	res, err := c.Fencer.Check(cctx, c.Node.State(), host)
	cancel()
	next := c.Timing.Interval*4/5 + rand.N(max(c.Timing.Interval*2/5, 1))
	if err == nil && ctx.Err() == nil {
		c.remember(&res)
		items, again := c.edges(&res)
		seen, wrong := c.power(&res)
		if !c.report(ctx, append(items, seen...)) || again || wrong {
			next = c.Timing.RetryInterval
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.busy, host)
	c.schedule(host, time.Now().Add(next))
	if err == nil && res.hasOff() && !wasInTouch {
		c.seemsOff[host] = true
	} else {
		delete(c.seemsOff, host)
	}
}

// remember keeps the warnings of a check, and logs those that are new: they are
// this witness's own view, and no matter for the log of all.
func (c *Checker) remember(res *HostCheck) {
	var now []string
	for i := range res.Devices {
		for _, text := range res.Devices[i].Warnings {
			now = append(now, res.Devices[i].Device+": "+text)
		}
	}
	c.mu.Lock()
	before := c.warned[res.Host]
	if c.warned == nil {
		c.warned = map[string][]string{}
	}
	c.warned[res.Host] = now
	c.mu.Unlock()
	for _, text := range now {
		if !slices.Contains(before, text) {
			c.Log.Warn("fence device check returned a warning", "host", res.Host, "warning", text)
		}
	}
}

// Warnings returns what deserves attention of a host's devices, as this witness
// last saw them: a certificate that expires, a clock that is wrong, a password
// that anybody on the path can read.
func (c *Checker) Warnings(host string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.warned[host]
}

// edges compares a check with what the state says this witness knows. again
// says that a failure has to be seen once more before it counts.
func (c *Checker) edges(res *HostCheck) (items []host.Observation, again bool) {
	known, tried := map[string]bool{}, map[string]bool{}
	for _, p := range c.Node.State().Host(res.Host).FencePaths {
		if p.Witness == c.Node.Name() {
			known[p.Device], tried[p.Device] = p.Ready, p.FromAttempt
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range res.Devices {
		d := &res.Devices[i]
		key := res.Host + "\x00" + d.Device
		detail := strings.Join(d.Errors, "; ")
		if d.Passive {
			detail = host.PathPassive
			c.failed[key] = true // it is not expected to become ready: no second look
		}
		before, reported := known[d.Device]
		twice := c.failed[key]
		c.failed[key] = !d.Ready
		switch {
		case reported && (before == d.Ready || tried[d.Device]):
		case !d.Ready && !twice && !d.Definitive:
			again = true
		default:
			items = append(items, host.Observation{
				Host: res.Host, Kind: host.SignalFence, Device: d.Device, Down: !d.Ready, Detail: detail,
			})
		}
	}
	return items, again
}

func (c *Checker) report(ctx context.Context, items []host.Observation) bool {
	if len(items) == 0 {
		return true
	}
	pctx, cancel := context.WithTimeout(ctx, proposeMax)
	defer cancel()
	_, err := c.Node.Propose(pctx, host.Observe{Witness: c.Node.Name(), Items: items})
	if err != nil {
		c.Log.Debug("cannot record the result of a fence device check", "host", items[0].Host, "err", err)
	}
	return err == nil
}
