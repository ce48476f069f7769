package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// These phases of a [Transition], which is the record of a failover or switchover, mark the period
// in which clients could not write. docs/reference/health.md defines all phases.
const (
	PhaseLastWrite = "last-write" // The old primary accepted writes until this time.
	PhaseWritable  = "writable"   // The new primary accepts writes from this time on.
)

// TransitionInterruption is the kind of transition in which the primary accepted no writes for a
// while but remained the primary, because Patroni or an operator restarted PostgreSQL.
const TransitionInterruption = "interruption"

const (
	// minInterruption is the shortest interruption that is recorded as a transition.
	minInterruption = time.Second
	// maxClockSkew is the largest expected difference between the clocks of two witnesses.
	maxClockSkew = 300 * time.Millisecond
	// minWritablePeriod is how long writes must work to separate two outages. A shorter period is
	// of no use to clients, and occurs because Patroni first restarts a crashed primary as a
	// standby.
	minWritablePeriod = 3 * time.Second
	// maxSingleReportAge is how long before a transition the report of a single witness still
	// counts. An older report is about that witness's own network.
	maxSingleReportAge = 2 * time.Minute
)

// WriteObservation is the Raft log command with which a witness reports that the primary of an
// epoch has started or stopped accepting writes. The witness polls Patroni, so it only knows that
// the change happened between two polls. Times are on the scale of entry.Log.Elapsed. Observations
// are used for reports and the health status. No failover or power-off depends on them.
type WriteObservation struct {
	Witness string `json:"from"`
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
	Member  string `json:"member"`
	// Started is true if writes started, and false if they stopped.
	Started bool       `json:"began,omitempty"`
	After   entry.Time `json:"after"` // After is the time of the last response before the change.
	// Before is the time of the first response, or the first missing response, after the change.
	Before entry.Time `json:"before"`

	// Isolated is set if the witness had no contact with a quorum when it last saw writes. It was
	// probably cut off together with the primary, and saw writes that outside clients could not
	// make.
	Isolated bool `json:"isolated,omitempty"`
}

// CommandName returns the name of the command in the Raft log.
func (WriteObservation) CommandName() string { return "writes-seen" }

// Phase returns the last phase of the transition that has the given name, or nil.
func (r *Transition) Phase(name string) *Phase {
	for i := len(r.Phases) - 1; i >= 0; i-- {
		if r.Phases[i].Name == name {
			return &r.Phases[i]
		}
	}
	return nil
}

// Outage returns how long clients could not write. It is measured from the last time a witness saw
// the old primary accept writes to the first time one saw the new primary do so. The real outage
// may have been shorter by up to the returned uncertainty. The result ok is false while either end
// is unknown.
func (r *Transition) Outage() (length, uncertainty time.Duration, ok bool) {
	last, first := r.Phase(PhaseLastWrite), r.Phase(PhaseWritable)
	if last == nil || first == nil {
		return 0, 0, false
	}
	return max(first.At.Sub(last.At), 0), last.Uncertainty + first.Uncertainty, true
}

// AcceptsWrites reports whether the cluster has a primary that appears to accept writes. It is
// false while at least two witnesses report that the primary accepts none or cannot be queried.
func (c *Cluster) AcceptsWrites() bool {
	return c.Primary != "" && len(c.writeStopReports(c.Epoch)) < 2
}

// WitnessesReportingNoWrites returns the sorted names of the live witnesses that report that the
// current primary accepts no writes or cannot be queried. It omits a witness that is down, because
// that witness cannot withdraw its report.
func (v View) WitnessesReportingNoWrites(c *Cluster) (names []string) {
	for _, report := range c.writeStopReports(c.Epoch) {
		if slices.Contains(v.Alive, report.Witness) {
			names = append(names, report.Witness)
		}
	}
	slices.Sort(names)
	return names
}

// writeStopReports returns the reports that the primary of an epoch has stopped accepting writes,
// one for each witness.
func (c *Cluster) writeStopReports(epoch uint64) []WriteObservation {
	var out []WriteObservation
	for _, w := range c.WritesStopped {
		if w.Epoch == epoch {
			out = append(out, w)
		}
	}
	return out
}

// applyWriteObservation replaces a witness's previous report with a new one, and updates the
// timeline of the transition that it concerns. It ignores reports with impossible times or a future
// epoch.
func (tx Tx) applyWriteObservation(report WriteObservation) {
	c := tx.State.Cluster(report.Cluster)
	if c == nil || report.Epoch > c.Epoch {
		return
	}
	isValidInterval := report.After >= 0 && report.After <= report.Before
	isInFuture := report.Before > tx.State.Elapsed().Add(time.Second)
	if !isValidInterval || isInFuture {
		return
	}
	c = tx.CopyCluster(report.Cluster)
	earlierReports := c.writeStopReports(report.Epoch)
	c.WritesStopped = slices.DeleteFunc(slices.Clone(c.WritesStopped), func(old WriteObservation) bool {
		isOutdated := old.Epoch+1 < c.Epoch
		isReplaced := old.Epoch == report.Epoch && old.Witness == report.Witness
		return isOutdated || isReplaced
	})
	if !report.Started {
		c.WritesStopped = append(c.WritesStopped, report)
		tx.markLastWrite(c, report.Epoch)
		if len(earlierReports) == 1 && !c.AcceptsWrites() && c.Primary == report.Member {
			tx.Emit(entry.Event{
				Kind: "no-writes", Severity: entry.SeverityWarn, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
				Message: message.New("cluster.no-writes",
					"member", report.Member, "first_witness", earlierReports[0].Witness, "witness", report.Witness),
			})
		}
		tx.Put(c, false)
		return
	}
	isSamePrimary := c.Primary == report.Member && c.Epoch == report.Epoch
	if len(earlierReports) > 1 && c.CurrentTransition() == nil && isSamePrimary {
		tx.recordInterruption(c, earlierReports, report.Before)
	}
	tx.markWritable(c, report)
	tx.Put(c, false)
}

// recordInterruption adds a transition to a copied cluster for an outage that ended with the same
// primary. A crash that Patroni repairs by a restart thus appears in the history, although the
// witnesses decided nothing.
func (tx Tx) recordInterruption(c *Cluster, stopReports []WriteObservation, end entry.Time) {
	after, _ := mergeStopIntervals(stopReports)
	if end.Sub(after) < minInterruption {
		return
	}
	if tx.mergeIntoLastTransition(c, after) {
		return
	}
	tx.StartTransition(c, Transition{Kind: TransitionInterruption, From: c.Primary})
	tx.EndTransition(c, TransitionCompleted, c.Primary)
	// markLastWrite reads the reports from the cluster, so they are put back for that call. They
	// are then dropped, because the outage is over.
	c.WritesStopped = stopReports
	tx.markLastWrite(c, c.Epoch)
	c.WritesStopped = nil
}

// mergeIntoLastTransition reports whether an outage that began at the time after is part of the
// last completed transition of a copied cluster. That is so if the outage began during the
// transition, or if the primary accepted writes only briefly in between. In the second case it
// removes the transition's writable phase, so that the recorded outage continues.
func (tx Tx) mergeIntoLastTransition(c *Cluster, after entry.Time) bool {
	i := len(c.Transitions) - 1
	if i < 0 {
		return false
	}
	transition := *c.Transitions[i]
	if !transition.completedWith(c.Primary, c.Epoch) || len(transition.Phases) == 0 {
		return false
	}
	writable := transition.Phase(PhaseWritable)
	if writable == nil {
		return after <= transition.Phases[len(transition.Phases)-1].At
	}
	if after.Sub(writable.At) > minWritablePeriod {
		return false
	}
	transition.Phases = slices.DeleteFunc(slices.Clone(transition.Phases), func(p Phase) bool {
		return p.Name == PhaseWritable
	})
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &transition
	return true
}

// completedWith reports whether the transition completed with the given primary and epoch.
func (r *Transition) completedWith(primary string, epoch uint64) bool {
	return r.State == TransitionCompleted && r.To == primary && r.NewEpoch == epoch
}

// markLastWrite sets the last-write phase of the last transition that began in the given epoch, in
// a copied cluster. It combines the witnesses' reports, and does nothing if they are about another
// outage.
func (tx Tx) markLastWrite(c *Cluster, epoch uint64) {
	stopReports := c.writeStopReports(epoch)
	i := len(c.Transitions) - 1
	for i >= 0 && c.Transitions[i].Epoch != epoch {
		i--
	}
	if i < 0 || len(stopReports) == 0 {
		return
	}
	transition := c.Transitions[i]
	after, before := mergeStopIntervals(transition.credibleStopReports(stopReports))
	if released := transition.Phase("released"); released != nil {
		// A former primary may keep running after a failover without a power-off. Its standbys
		// leave it from the release on, and its later commits do not reach the new primary.
		after = min(after, released.At)
		if promoted := transition.Phase("promoted"); promoted != nil {
			before = min(before, promoted.At)
		}
	}
	if p := transition.Phase(PhaseWritable); p != nil && before > p.At {
		return // The reports are about a later outage, after writes had started again.
	}
	// Find the period of the transition. An end of 0 means that it is still open.
	first := tx.State.Elapsed()
	var end entry.Time
	for _, p := range transition.Phases {
		if p.Name != PhaseLastWrite {
			first = min(first, p.At)
			end = max(end, p.At)
		}
	}
	if p := transition.Phase("released"); p != nil {
		end = p.At
	} else if transition == c.CurrentTransition() {
		end = 0
	}
	if end > 0 && after > end.Add(maxClockSkew) {
		return // Writes stopped only after the transition had ended.
	}
	// The old report of a single witness is about that witness's own network.
	if len(stopReports) == 1 && first.Sub(before) > maxSingleReportAge {
		return
	}
	tx.insertPhase(c, i, Phase{Name: PhaseLastWrite, Text: message.New("phase.last-write", "member", transition.From)},
		after, before)
}

// credibleStopReports returns the reports about the end of writes, without those that two other
// witnesses contradict.
func (r *Transition) credibleStopReports(reports []WriteObservation) []WriteObservation {
	inQuorum := slices.DeleteFunc(slices.Clone(reports), func(w WriteObservation) bool { return w.Isolated })
	if len(inQuorum) > 1 {
		reports = inQuorum
	}
	dead := r.Phase("lease-lost")
	if dead == nil {
		return reports
	}
	// A primary that was unreachable when its lease ended does not get its clients back by
	// becoming reachable again, because DNS no longer points to it.
	early := slices.DeleteFunc(slices.Clone(reports), func(w WriteObservation) bool { return w.After > dead.At })
	if len(early) > 1 {
		return early
	}
	return reports
}

// markWritable records in the last transition of a copied cluster when the new primary started to
// accept writes. The first report emits an event, and later reports refine the time.
func (tx Tx) markWritable(c *Cluster, report WriteObservation) {
	i := len(c.Transitions) - 1
	if i < 0 || !c.Transitions[i].completedWith(report.Member, report.Epoch) {
		return
	}
	after := report.After
	before := report.Before
	known := c.Transitions[i].Phase(PhaseWritable)
	if known != nil {
		after, before = mergeStartIntervals(known.At.Add(-known.Uncertainty), known.At, after, before)
	}
	tx.insertPhase(c, i, Phase{Name: PhaseWritable, Text: message.New("phase.writable", "member", report.Member)},
		after, before)
	if known == nil {
		length, _, measured := c.Transitions[i].Outage()
		text := message.New("cluster.writable",
			"member", report.Member, "cluster", c.Name, "measured", measured, "outage_seconds", length)
		tx.Emit(entry.Event{Kind: "writable", Cluster: c.Name, Host: c.PrimaryHost, Epoch: report.Epoch, Message: text})
	}
}

// insertPhase inserts a phase that happened between two times into transition i of a copied
// cluster, in chronological order. It replaces any phase of the same name. The last write gets the
// earlier time and any other phase the later one, so that an outage is never shown shorter than it
// was.
func (tx Tx) insertPhase(c *Cluster, i int, phase Phase, after, before entry.Time) {
	phase.Uncertainty = before.Sub(after)
	phase.At = before
	if phase.Name == PhaseLastWrite {
		phase.At = after
	}
	phase.Index = cmp.Or(phase.Index, tx.Entry.Index)
	phase.Wall = tx.State.Wall - tx.State.Elapsed().Sub(phase.At).Milliseconds()
	transition := *c.Transitions[i]
	transition.Phases = slices.DeleteFunc(slices.Clone(transition.Phases), func(q Phase) bool {
		return q.Name == phase.Name
	})
	// The last write goes before other phases with the same time, and any other phase after them.
	goesBefore := func(other *Phase) bool {
		return other.At > phase.At || (other.At == phase.At && phase.Name == PhaseLastWrite)
	}
	at := len(transition.Phases)
	for at > 0 && goesBefore(&transition.Phases[at-1]) {
		at--
	}
	transition.Phases = slices.Insert(transition.Phases, at, phase)
	start := transition.Phases[0].At
	end := transition.Phases[len(transition.Phases)-1].At
	// Mark the transition if its timeline now spans a period in which no witness was running.
	transition.Blackout = transition.Blackout || tx.State.Blackout.Spans(start, end)
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &transition
}

// mergeStopIntervals combines the reports of several witnesses into one interval in which writes
// stopped. It runs from the last success that any witness saw to the first failure after that.
func mergeStopIntervals(seen []WriteObservation) (after, before entry.Time) {
	for _, w := range seen {
		after = max(after, w.After)
		before = max(before, w.Before)
	}
	for _, w := range seen {
		if w.Before >= after {
			before = min(before, w.Before)
		}
	}
	return after, before
}

// mergeStartIntervals combines two intervals in which writes were seen to start. The result ends at
// the first success that either witness saw, and begins at the last failure before that.
func mergeStartIntervals(after1, before1, after2, before2 entry.Time) (after, before entry.Time) {
	before = min(before1, before2)
	after = min(after1, after2)
	if high := max(after1, after2); high <= before {
		after = high
	}
	return after, before
}

// Duration returns the time from the first phase to the last.
func (r *Transition) Duration() time.Duration {
	if len(r.Phases) == 0 {
		return 0
	}
	return r.Phases[len(r.Phases)-1].At.Sub(r.Phases[0].At)
}
