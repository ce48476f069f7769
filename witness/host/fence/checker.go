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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// CheckTiming configures how often the [Checker] checks fence devices.
type CheckTiming struct {
	// Interval is the time between two checks of a host, with a jitter of 20%. The default is 5
	// min.
	Interval time.Duration
	// RetryInterval is the delay after a failed check or a power action. The default is 15 s, or
	// Interval if that is shorter.
	RetryInterval time.Duration
	Timeout       time.Duration // Timeout limits the check of one host. The default is 15 s.
}

const (
	maxParallelChecks = 8 // maxParallelChecks is the number of checks that may run at the same time.
	proposeTimeout    = 5 * time.Second
	// maxInitialDelay is the longest period over which the first checks of the hosts are spread.
	maxInitialDelay = 30 * time.Second
	// maxFollowUpDelay is the time within which a host is checked after a relevant change, such as
	// a new report from another witness.
	maxFollowUpDelay = 2 * time.Second
)

// Checker periodically checks the fence devices of every host, so that a broken device is known
// before it is needed. It writes only changes to the Raft log.
//
// An unreachable device is reported after two failed checks, because BMCs restart occasionally. A
// definitive error, such as a rejected login, is reported at once. A report from one witness makes
// the other witnesses check the host too. An unreachable device is checked again with a backoff.
type Checker struct {
	Node   witness.Node
	Fencer *Fencer
	Timing CheckTiming
	Log    *slog.Logger
	// ListMACs returns the MAC addresses by which this witness finds its own VM. By default, they
	// are those of this machine.
	ListMACs func() ([]string, error)

	mu sync.Mutex
	// lastCheckFailed is keyed by the host name and the device name, joined with a NUL byte.
	lastCheckFailed map[string]bool
	warnings        map[string][]string // warnings maps each host to the warnings from its latest check.
	// retryDelay holds the latest delay of the backoff, for each host whose checks are failing.
	retryDelay map[string]time.Duration
	// lastReportIndex has an entry for every host with fence devices. The value is the log index up
	// to which the reports of other witnesses have been handled.
	lastReportIndex map[string]uint64
	// queue holds the time of the next check for each host that is not busy.
	queue timerqueue.Queue[string]
	// dueAfterCheck holds the earliest time for which a check of a busy host was requested.
	dueAfterCheck map[string]time.Time
	// busy is the set of hosts that are being checked.
	busy      map[string]bool
	lastState *witness.State // lastState is the state at the previous call of takeDueHosts.
	wg        panics.Jobs

	// seemsOff is the set of hosts whose device reported Off while none of their members was
	// connected to the witnesses.
	seemsOff map[string]bool
	// lastActionIndex is the log index of the newest action that startContactChecks has handled.
	lastActionIndex uint64
}

// initDefaults replaces unset timings with their defaults and initializes the internal state.
func (c *Checker) initDefaults() {
	c.Timing.Interval = cmp.Or(max(c.Timing.Interval, 0), 5*time.Minute)
	if c.Timing.RetryInterval <= 0 {
		c.Timing.RetryInterval = min(15*time.Second, c.Timing.Interval)
	}
	c.Timing.Timeout = cmp.Or(max(c.Timing.Timeout, 0), 15*time.Second)
	if c.ListMACs == nil {
		c.ListMACs = listOwnMACs
	}
	c.lastCheckFailed = map[string]bool{}
	c.retryDelay = map[string]time.Duration{}
	c.lastReportIndex = map[string]uint64{}
	c.dueAfterCheck = map[string]time.Time{}
	c.busy = map[string]bool{}
	c.seemsOff = map[string]bool{}
	c.lastState = witness.New()
}

// Run checks the devices until ctx ends, and returns after all running checks have finished. It
// also watches the devices of primaries that seem to be down, and the location of this witness.
func (c *Checker) Run(ctx context.Context) error {
	c.initDefaults()
	defer c.wg.Wait()
	c.wg.Go(func() { (&suspectWatcher{node: c.Node, fencer: c.Fencer}).run(ctx) })
	c.wg.Loop(ctx, func() { c.trackOwnLocation(ctx) })
	ticker := tick.NewTicker(min(time.Second, c.Timing.RetryInterval))
	defer ticker.Stop()
	return panics.Restart(ctx, func() error {
		for {
			for _, host := range c.takeDueHosts(c.Node.State()) {
				c.wg.Loop(ctx, func() { c.checkHost(ctx, host) })
			}
			c.startContactChecks(ctx, c.Node.State())
			select {
			case <-ctx.Done():
				return nil
			case <-ticker.C:
			}
		}
	})
}

// ReportTest writes the result of a check that an operator requested to the Raft log. Unlike a
// routine check, a successful test overrides an earlier failed power-off, because the operator may
// have repaired the device. A failure that may be transient is not reported, but schedules a second
// check.
func (c *Checker) ReportTest(ctx context.Context, res *HostCheck) {
	var items []host.Observation
	for i := range res.Devices {
		device := &res.Devices[i]
		if device.Passive {
			continue
		}
		if !device.Ready && !device.Definitive {
			c.scheduleRecheck(res.Host, device.Device)
			continue
		}
		for _, path := range c.Node.State().Host(res.Host).FencePaths {
			if path.Device == device.Device && path.Witness == c.Node.Name() && path.Ready != device.Ready {
				items = append(items, host.Observation{
					Host:        res.Host,
					Kind:        host.SignalFence,
					Device:      device.Device,
					Down:        !device.Ready,
					FromAttempt: path.FromAttempt,
					Detail:      strings.Join(device.Errors, "; "),
				})
			}
		}
	}
	// These observations say whether a device seems to control this host or another machine.
	trustItems, _ := c.trustObservations(res)
	c.proposeObservations(ctx, slices.Concat(items, c.changedLocation(c.Node.State(), res), trustItems))
}

// scheduleRecheck counts a failed test as the first of the two failures that a report requires, and
// schedules the second check within RetryInterval.
func (c *Checker) scheduleRecheck(host, device string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	due := time.Now().Add(c.Timing.RetryInterval)
	if _, known := c.lastReportIndex[host]; known {
		c.lastCheckFailed[host+"\x00"+device] = true
		c.scheduleCheckBy(host, due)
	}
}

// checkHost checks the devices of one host, reports changes, and schedules the next check. The next
// check comes after RetryInterval instead of Interval if the report failed, a failure needs
// confirmation, or a device may control another machine. The delay grows after further failures. If
// frequent checks could lock an account, it also grows for a wrong device, and a failed report is
// repeated when there is a quorum again.
func (c *Checker) checkHost(ctx context.Context, host string) {
	if cfg := c.Node.State().Config; cfg.Host(host) != nil {
		prepareHost(ctx, c.Fencer.openHost(cfg, cfg.Host(host)))
	}
	before := c.Node.State()
	timeout := c.Timing.Timeout
	if before.HostSpec(host).StorageDevice(before.Config) != nil {
		timeout += storageCheckTime
	}
	checkCtx, cancel := context.WithTimeout(ctx, timeout)
	wasInTouch := hasMemberInTouch(before, host)
	res, err := c.Fencer.Check(checkCtx, before, host)
	cancel()
	next := c.Timing.Interval*4/5 + rand.N(max(c.Timing.Interval*2/5, 1))
	if err == nil && ctx.Err() == nil {
		c.recordWarnings(&res)
		items, needsRecheck := c.changedPaths(&res)
		trustItems, hasWrongDevice := c.trustObservations(&res)
		trustItems = append(trustItems, obsoleteUnfinishedStops(before, &res)...)
		// The location comes first, because it decides which hypervisor's device describes the host.
		reported := c.proposeObservations(ctx, slices.Concat(items, c.changedLocation(before, &res), trustItems))
		mayHaveWrongDevice := hasWrongDevice || res.isInconclusive
		mayLock := mayLockAccount(before.Config, &res)
		needsBackoff := mayRetryEarly(before.Config, &res) || mayHaveWrongDevice && mayLock
		next = c.backOff(host, needsBackoff, next)
		needsWatch := !reported || mayHaveWrongDevice || before.Host(host).IsBlocklisted()
		switch {
		case needsRecheck, needsWatch && !mayLock:
			next = c.Timing.RetryInterval
		case !reported:
			c.awaitQuorum(ctx, c.Timing.Interval)
			next = 0
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.busy, host)
	c.rescheduleCheck(host, time.Now().Add(next))
	if due, isRequested := c.dueAfterCheck[host]; isRequested {
		delete(c.dueAfterCheck, host)
		c.scheduleCheckBy(host, due)
	}
	if err == nil && res.hasOff() && !wasInTouch {
		c.seemsOff[host] = true
	} else {
		delete(c.seemsOff, host)
	}
}

// recordWarnings stores the warnings of a check and logs the new ones. Warnings are local to this
// witness and are not written to the Raft log.
func (c *Checker) recordWarnings(res *HostCheck) {
	var current []string
	for i := range res.Devices {
		for _, text := range res.Devices[i].Warnings {
			current = append(current, res.Devices[i].Device+": "+text)
		}
	}
	c.mu.Lock()
	previous := c.warnings[res.Host]
	if c.warnings == nil {
		c.warnings = map[string][]string{}
	}
	c.warnings[res.Host] = current
	c.mu.Unlock()
	for _, text := range current {
		if !slices.Contains(previous, text) {
			c.Log.Warn("fence device check returned a warning", "host", res.Host, "warning", text)
		}
	}
}

// Warnings returns the warnings from this witness's latest check of the host's devices. Examples
// are an expiring certificate, a wrong clock, and a password that is sent unencrypted.
func (c *Checker) Warnings(host string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.warnings[host]
}

// changedPaths returns an observation for each device whose readiness differs from this witness's
// last report in the replicated state. needsRecheck is true if a failure was withheld because it
// must be seen twice. A routine check never overrides a failure in a real power-off.
func (c *Checker) changedPaths(res *HostCheck) (items []host.Observation, needsRecheck bool) {
	reportedReady := map[string]bool{}
	failedInAttempt := map[string]bool{}
	for _, p := range c.Node.State().Host(res.Host).FencePaths {
		if p.Witness == c.Node.Name() {
			reportedReady[p.Device] = p.Ready
			failedInAttempt[p.Device] = p.FromAttempt
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range res.Devices {
		device := &res.Devices[i]
		key := res.Host + "\x00" + device.Device
		detail := strings.Join(device.Errors, "; ")
		if device.Passive {
			detail = host.PathPassive
			// A passive device never becomes ready, so it needs no second check.
			c.lastCheckFailed[key] = true
		}
		wasReady, reported := reportedReady[device.Device]
		failedBefore := c.lastCheckFailed[key]
		c.lastCheckFailed[key] = !device.Ready
		switch {
		case reported && (wasReady == device.Ready || failedInAttempt[device.Device]):
		case !device.Ready && !failedBefore && !device.Definitive:
			needsRecheck = true
		default:
			items = append(items, host.Observation{
				Host: res.Host, Kind: host.SignalFence, Device: device.Device, Down: !device.Ready, Detail: detail,
			})
		}
	}
	return items, needsRecheck
}

// proposeObservations writes the observations to the Raft log and reports whether that succeeded.
// It returns true if there are none.
func (c *Checker) proposeObservations(ctx context.Context, items []host.Observation) bool {
	if len(items) == 0 {
		return true
	}
	proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	_, err := c.Node.Propose(proposeCtx, host.Observe{Witness: c.Node.Name(), Items: items})
	if err != nil {
		c.Log.Debug("cannot record the result of a fence device check", "host", items[0].Host, "err", err)
	}
	return err == nil
}
