package sim

import (
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/witness"
)

// Options configures a run. The zero value simulates Patroni clusters with random faults.
type Options struct {
	// Steps is the number of events before all faults are repaired. Zero selects the default of the
	// scenario, which is 1000 for Patroni and 8000 with Corosync.
	Steps int
	Trace io.Writer // Trace receives one line for each event, unless it is nil.
	// Verify makes every witness apply the log itself and restart from a snapshot, and compares all
	// digests. This slows the run down.
	Verify bool
	// Corosync simulates a corosync cluster and its quorum device instead of Patroni
	// clusters.
	Corosync bool
	// MisconfigureDevice configures one fence device wrongly, and injects faults only after a
	// period without any.
	MisconfigureDevice bool
	// Sites simulates site failures of one cluster, with replication and clients that really write.
	Sites bool
	// Leases simulates lease clusters on shared hosts, with recovery plans and mistaken operators.
	Leases bool
	// Failsafe simulates one lease cluster through outages of the witnesses and site failures.
	Failsafe bool
	// HostileTenant adds a cluster whose owner tries to harm the Patroni clusters.
	HostileTenant bool
	Bugs          InjectedBugs // Bugs selects safety rules that this run breaks on purpose.
	// OnApply is called with the states before and after each committed entry, unless it is nil.
	OnApply func(prev, next *witness.State)
}

// InjectedBugs switches off safety rules in the modeled code around the state machine. Tests check
// that the simulator detects each of these bugs.
type InjectedBugs struct {
	TrustFenceTimeouts     bool // A power-off without a response counts as confirmed.
	ExpireEarly            bool // Leases expire after two thirds of their TTL.
	ExpireWithoutEpoch     bool // An expiry does not name the incarnation of the lease.
	RenewWithoutQuorum     bool // Renewals are acknowledged without a quorum.
	RenewDespiteCheckpoint bool // Renewals are acknowledged while the log has a shorter remaining TTL.
	InheritDeadlines       bool // A new leader gives leases only a guessed remaining time.
	IgnorePauses           bool // A leader that was paused continues as if it had not been.
	ExecuteUnverified      bool // Actions are executed without verified leadership.
	ExecuteBeforeCommit    bool // Devices receive a command before its start is committed.
	CommitWithoutQuorum    bool // The leader commits without a majority.
	NoLeaderKeyProtection  bool // Clusters behave as with "fencing: none".
	ConfirmOffUnchecked    bool // Operators confirm that a host is off without checking.
	NeverFence             bool // No witness executes any action.

	EchoWithoutLeader    bool // Qdevice heartbeats are answered without contact with the leader.
	ExpireQdeviceEarly   bool // A qdevice expires after 1.5 heartbeats, as in stock corosync-qnetd.
	ExpireSessionsEarly  bool // Sessions of an unreachable witness end before their clients give up.
	InheritSessions      bool // A new leader treats all witnesses as unreachable for a long time.
	RevokeVoteEarly      bool // The ACK of a client that has vanished ends at once.
	IgnoreLiveness       bool // A host that responds after its power-off does not discredit the device.
	TrustUntestedDevices bool // Every device counts as tested when faults begin, even a wrong one.
	TrustSingleFeed      bool // A power-off is confirmed if one of two outlets is off.

	IgnoreLeaseOwners bool // Any client may revoke any lease.
	HideRejections    bool // Witnesses do not report the hosts whose requests they reject.

	NoWatchdog        bool // A member reports a watchdog that never fires.
	HideRestarts      bool // A standby keeps its lease when its Patroni restarts.
	IgnoreSyncKey     bool // A primary stops waiting for a standby without changing /sync.
	ReportDetachEarly bool // A standby is reported as detached while it still streams.
	FalseAssumption   bool // Patroni hangs in a cluster that fails over on lease expiry alone.
}

// Report is the outcome of a run. The run has passed if Violations is empty. The counters show how
// much the run has exercised.
type Report struct {
	Seed             uint64
	Steps            int
	Time             time.Duration // The simulated duration of the run.
	Entries          int           // The number of committed entries.
	Elections        int
	Promotions       int
	Fences           int // The number of confirmed power-offs.
	BlockedFailovers int // The number of entries that recorded a blocked failover.
	FencesByPDU      int // The part of Fences that PDU outlets have confirmed.
	PowerRequests    int // The number of power actions that were started on request.
	Reboots          int // The number of reboots that continued after a confirmed power-off.
	LeaseCheckpoints int // The number of proposals that recorded the remaining TTL of leases.

	// With Options.Sites, Commits counts acknowledged commits. The other fields count promotions by
	// their evidence that the former primary had stopped. ByQuorum is the part of BySync that had
	// to wait for standbys to detach.
	Commits, BySync, ByQuorum, ByWatchdog, Assumed int

	// LateReleases counts the releases of a Patroni leader key that a witness did not finish.
	LateReleases int

	// With Options.Leases, these fields count the plan executions that were started, the requests
	// that the API refused for lack of permission, the copies of hosts that were booted, and the
	// hosts that were found running after they were reported as off.
	Executions, Forbidden, ClonedHosts, FoundRunning int

	// Failsafes counts how often a primary began to run on promises, and Reinstated how often such
	// a primary got its expired lease back.
	Failsafes, Reinstated int

	Violations []string

	Misconfiguration string // The mistake that Options.MisconfigureDevice has made.
}

// Run simulates one schedule, which is the sequence of events that a seed produces. It injects
// faults for opt.Steps events, repairs them all, and then requires every cluster to recover. It
// stops at the first violation of an invariant. The same seed and options give the same report.
func Run(seed uint64, opt Options) Report {
	if opt.Steps == 0 {
		opt.Steps = defaultSteps(opt)
	}
	w := newWorld(seed, opt)
	if opt.MisconfigureDevice {
		w.misconfigureDevice()
		w.runWithoutFaults()
		opt.Steps += w.report.Steps
	}
	w.runFaults(opt.Steps)
	if len(w.report.Violations) == 0 {
		w.runUntilSettled()
	}
	w.report.Time = w.now
	w.report.Misconfiguration = string(w.misconfiguration)
	w.report.Entries = len(w.committed)
	return w.report
}

// defaultSteps returns the number of events under faults that the selected scenario needs.
func defaultSteps(opt Options) int {
	switch {
	case opt.Corosync:
		return 8000 // Heartbeats are events too.
	case opt.Sites:
		return 3000 // A watchdog needs time to be confirmed and to fire.
	case opt.Leases || opt.Failsafe:
		return 12000 // Each agent calls about once a second.
	}
	return 1000
}

// world is one simulated installation, with its event queue and its random number generator.
type world struct {
	opt    Options
	rng    *rand.Rand
	now    time.Duration
	queue  queue
	seq    uint64
	report Report

	net              network
	witnesses        []*witnessNode
	hosts            []*machine
	patroniClusters  []*patroniCluster
	corosyncClusters []*corosyncCluster
	leaseReuser      *leaseReuser
	hostileTenant    *HostileTenant
	connSeq          uint64
	bootSeq          uint64

	committed []*logEntry // The committed entries, even if some witnesses do not know them yet.
	// state is the state after the last committed entry.
	state     *witness.State
	leaseID   int64
	renewedAt map[leaseIncarnation]time.Duration // When each lease was last granted or renewed.
	// The action that has sent a command to a device, by request ID.
	commandedActions  map[uint64]string
	expired           map[leaseIncarnation]bool
	faultsDisabled    bool // No new faults are injected.
	misconfiguration  misconfiguration
	misconfiguredHost *machine

	// The following fields are used with Options.Leases.
	services   []*service
	operators  []*operator
	intents    map[uint64]*intent // The key is the ID of a request or an execution.
	clonedHost *machine           // See bootCopy.
	fakedOff   *machine           // See fakePowerOff.
	fakeSteps  actor              // It owns the pending steps of fakePowerOff.
}

// leaseIncarnation identifies one grant of a lease. The epoch is needed because clients may reuse a
// lease ID.
type leaseIncarnation struct {
	id    int64
	epoch uint64
}

const violationLimit = 5

// reportViolation records that an invariant is broken, which ends the run. The report keeps at most
// violationLimit violations.
func (w *world) reportViolation(format string, args ...any) {
	text := fmt.Sprintf("at %s, entry %d: ", w.now, len(w.committed)) + fmt.Sprintf(format, args...)
	if len(w.report.Violations) < violationLimit {
		w.report.Violations = append(w.report.Violations, text)
	}
	w.tracef("VIOLATION %s", text)
}

// tracef writes one line to the trace, if there is one. Callers on hot paths check w.opt.Trace
// first.
func (w *world) tracef(format string, args ...any) {
	if w.opt.Trace != nil {
		fmt.Fprintf(w.opt.Trace, "%10.3fs %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

// runNextEvent advances the simulated time to the next event and runs it. It skips the events of
// killed processes, and postpones those of paused ones. It returns false if no event is left.
func (w *world) runNextEvent() bool {
	for {
		ev, ok := w.queue.pop()
		if !ok {
			return false
		}
		if a := ev.actor; a != nil {
			if a.down || a.incarnation != ev.incarnation {
				continue // The process has been killed.
			}
			if a.paused {
				a.waiting = append(a.waiting, ev)
				continue
			}
		}
		w.now = max(w.now, ev.at)
		w.report.Steps++
		ev.fn()
		return true
	}
}

func (w *world) hasViolations() bool { return len(w.report.Violations) > 0 }

// runFaults injects faults and runs events until the run has the given number of steps or a
// violation.
func (w *world) runFaults(steps int) {
	w.scheduleFault()
	for w.report.Steps < steps && !w.hasViolations() && w.runNextEvent() {
	}
}

// settleTime is the time within which an installation must recover after all faults are repaired.
const settleTime = 150 * time.Second

// runUntilSettled repairs all faults, and reports a violation unless every cluster recovers within
// settleTime.
func (w *world) runUntilSettled() {
	w.repairAll()
	end := w.now + settleTime
	for w.now < end && !w.hasViolations() && w.runNextEvent() {
		if w.isSettled() {
			w.tracef("settled")
			return
		}
	}
	if !w.hasViolations() {
		w.reportUnsettled()
	}
}

// wallClock returns the simulated time of day. Only change freezes depend on it.
func (w *world) wallClock() time.Time { return time.Unix(1_800_000_000, int64(w.now)) }

// oneIn returns true with a probability of 1/n.
func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// randomDuration returns a random duration in the range [lo, hi).
func (w *world) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)))
}
