package sim

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/witness"
)

// Options say what a run consists of. The zero value is a usual run.
type Options struct {
	Steps  int       // events under faults, before everything is healed; 0 = 1000, or 8000 with Corosync
	Trace  io.Writer // one line per event; nil = none
	Verify bool      // every witness applies the log itself and all digests are compared, with restores from snapshots; costs time
	// Corosync simulates a corosync cluster and its quorum device instead of Patroni
	// clusters.
	Corosync bool
	// MisconfigureDevice declares one fence device wrongly, and breaks things only after all was well for a while.
	MisconfigureDevice bool
	// Sites simulates site failures of one cluster, with replication and clients that really write.
	Sites bool
	// Leases simulates lease clusters on shared hosts, with recovery plans and mistaken operators.
	Leases bool
	// Failsafe simulates one lease cluster through outages of the witnesses and site failures.
	Failsafe bool
	// HostileTenant adds a cluster whose owner wants harm, beside those of Patroni.
	HostileTenant bool
	Bugs          InjectedBugs // rules that this run breaks on purpose
	// OnApply is shown the states before and after each committed entry; may be nil.
	OnApply func(prev, next *witness.State)
}

// InjectedBugs switches off one rule of the shell around the state machine. The
// simulator must notice each of them; a test says so.
type InjectedBugs struct {
	TrustFenceTimeouts     bool // a power-off without an answer counts as proof
	ExpireEarly            bool // leases end at two thirds of their time
	ExpireWithoutEpoch     bool // an expiry does not say which incarnation of a lease it means
	RenewWithoutQuorum     bool // renewals are acknowledged without a quorum
	RenewDespiteCheckpoint bool // renewals are acknowledged although the log still says how little the lease has left
	InheritDeadlines       bool // a new leader gives leases only the rest that it guesses
	IgnorePauses           bool // a leader that was paused goes on as if it had not been
	ExecuteUnverified      bool // actions are executed without verified leadership
	ExecuteBeforeCommit    bool // devices are told before the entry that says so
	CommitWithoutQuorum    bool // the leader commits without a majority
	NoLeaderKeyProtection  bool // clusters behave as with fencing: none
	ConfirmOffUnchecked    bool // operators confirm "off" without looking
	NeverFence             bool // nobody executes anything

	EchoWithoutLeader    bool // heartbeats of qdevice clients are answered without contact with the leader
	ExpireQdeviceEarly   bool // a silent qdevice client is dead after 1.5 heartbeats, as in stock corosync-qnetd
	ExpireSessionsEarly  bool // the sessions of a silent witness end before their clients give up
	InheritSessions      bool // a new leader takes all witnesses for silent since long ago
	RevokeVoteEarly      bool // the ACK of a client that vanished ends at once
	IgnoreLiveness       bool // signs of life void no proof and mark no device
	TrustUntestedDevices bool // every device counts as proven when something breaks, the wrong one too
	TrustSingleFeed      bool // one of two outlets that is off proves the machine off

	IgnoreLeaseOwners bool // anybody may end any lease
	HideRejections    bool // witnesses do not say whom they turn away

	NoWatchdog        bool // a member reports a watchdog that never fires
	HideRestarts      bool // a standby keeps its lease when its Patroni restarts
	IgnoreSyncKey     bool // a primary stops waiting for a standby without changing /sync
	ReportDetachEarly bool // a standby is reported as detached while it still streams
	FalseAssumption   bool // Patroni hangs in a cluster that fails over on lease expiry alone
}

// Report tells how a run ended.
type Report struct {
	Seed             uint64
	Steps            int
	Time             time.Duration // simulated
	Entries          int           // committed
	Elections        int
	Promotions       int
	Fences           int // power-offs that were proven
	BlockedFailovers int // entries that recorded a hold
	FencesByPDU      int // of those, by the outlets
	PowerRequests    int // power actions that somebody asked for
	Reboots          int // that went on after their off was proven
	LeaseCheckpoints int // entries that recorded how long leases have left

	// With Options.Sites: acknowledged commits, and promotions by the evidence that they rested on.
	// ByQuorum is the part of BySync that had to wait for standbys to detach.
	Commits, BySync, ByQuorum, ByWatchdog, Assumed int

	// LateReleases counts the releases of a Patroni leader key that a witness did not finish.
	LateReleases int

	// With Options.Leases: executions that were started, requests that the API refused for lack of
	// permission, copies of hosts that were booted, and hosts that were found running after their "off".
	Executions, Forbidden, ClonedHosts, FoundRunning int

	// Failsafes counts how often a primary began to run on promises, and Reinstated how often such a
	// primary got its expired lease back.
	Failsafes, Reinstated int

	Violations []string

	Misconfiguration string // see Options.MisconfigureDevice
}

// Run simulates one schedule. The same seed and options give the same report.
func Run(seed uint64, opt Options) Report {
	if opt.Corosync {
		opt.Steps = cmp.Or(opt.Steps, 8000) // heartbeats are events, too
	}
	if opt.Sites {
		opt.Steps = cmp.Or(opt.Steps, 3000) // a watchdog needs time to be confirmed and to fire
	}
	if opt.Leases || opt.Failsafe {
		opt.Steps = cmp.Or(opt.Steps, 12000) // each agent calls about once a second
	}
	opt.Steps = cmp.Or(opt.Steps, 1000)
	w := newWorld(seed, opt)
	if opt.MisconfigureDevice {
		w.makeSlip()
		w.runWell()
		opt.Steps += w.report.Steps
	}
	w.runFaults(opt.Steps)
	if len(w.report.Violations) == 0 {
		w.runHealed()
	}
	w.report.Time, w.report.Misconfiguration = w.now, string(w.slip)
	w.report.Entries = len(w.committed)
	return w.report
}

// world is one simulated installation.
type world struct {
	opt    Options
	rng    *rand.Rand
	now    time.Duration
	queue  queue
	seq    uint64
	report Report

	net      network
	nodes    []*node
	hosts    []*machine
	clusters []*database
	quorums  []*quorumCluster
	tool     *tool
	harm     *HostileTenant
	connSeq  uint64
	bootSeq  uint64

	committed []*logEntry // what is committed, whoever knows it yet
	prev      *witness.State
	leaseID   int64
	acked     map[lifeOfLease]time.Duration // when a lease was last granted or renewed
	told      map[uint64]string             // requests for which a device was told, and by which action
	expired   map[lifeOfLease]bool
	calm      bool // no new faults
	slip      slip
	slipped   *machine

	// The following fields are used with Options.Leases.
	services  []*service
	operators []*operator
	intents   map[uint64]*intent // by the ID of a request or an execution
	copy      *machine           // see bootCopy
	fakedOff  *machine           // see fakePowerOff
	fakeSteps actor              // owns the pending steps of fakePowerOff
}

type lifeOfLease struct {
	id    int64
	epoch uint64
}

const violationLimit = 5

func (w *world) violation(format string, args ...any) {
	text := fmt.Sprintf("at %s, entry %d: ", w.now, len(w.committed)) + fmt.Sprintf(format, args...)
	if len(w.report.Violations) < violationLimit {
		w.report.Violations = append(w.report.Violations, text)
	}
	w.trace("VIOLATION %s", text)
}

// trace writes one line. Callers in hot places check w.opt.Trace first.
func (w *world) trace(format string, args ...any) {
	if w.opt.Trace != nil {
		fmt.Fprintf(w.opt.Trace, "%10.3fs %s\n", w.now.Seconds(), fmt.Sprintf(format, args...))
	}
}

// step runs the next event; false means that nothing is left to happen.
func (w *world) step() bool {
	for {
		ev, ok := w.queue.pop()
		if !ok {
			return false
		}
		if a := ev.who; a != nil {
			if a.down || a.life != ev.life {
				continue // that process is no more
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

func (w *world) broken() bool { return len(w.report.Violations) > 0 }

func (w *world) runFaults(steps int) {
	w.scheduleFault()
	for w.report.Steps < steps && !w.broken() && w.step() {
	}
}

// settleTime is within what a healed installation must have settled.
const settleTime = 150 * time.Second

// runHealed mends everything and waits for a holder in every cluster.
func (w *world) runHealed() {
	w.heal()
	end := w.now + settleTime
	for w.now < end && !w.broken() && w.step() {
		if w.settled() {
			w.trace("settled")
			return
		}
	}
	if !w.broken() {
		w.explainUnsettled()
	}
}

// wallClock returns the time of day, which only freezes depend on.
func (w *world) wallClock() time.Time { return time.Unix(1_800_000_000, int64(w.now)) }

// chance is true once in n.
func (w *world) chance(n int) bool { return w.rng.IntN(n) == 0 }

// between returns a time in [lo, hi).
func (w *world) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(w.rng.Int64N(int64(hi-lo)))
}
