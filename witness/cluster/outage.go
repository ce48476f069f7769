package cluster

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// The phases of a run that say when clients could write; docs/reference/health.md defines
// these and the others.
const (
	PhaseLastWrite = "last-write" // the old primary took writes until here
	PhaseWritable  = "writable"   // the new primary takes writes from here on
)

// TransitionInterruption is the kind of a run in which the holder took no writes for a while
// and remained the holder: PostgreSQL was started again, by Patroni or by a person.
const TransitionInterruption = "interruption"

const (
	shortOutage = time.Second            // a shorter interruption is not worth a run
	clockError  = 300 * time.Millisecond // by which the clocks of witnesses may differ, at most
	flutter     = 3 * time.Second        // writes for a shorter time between two outages are none to a client: Patroni restarts a crashed primary as a standby first
	staleOutage = 2 * time.Minute        // what a single witness said so long before a run is about its own network
)

// WriteObservation is what a witness found out by asking Patroni again and again whether
// the holder of an epoch takes writes: the moment at which that changed lies between
// two answers. Times are as State.Elapsed counts. Reports use it; no decision does.
type WriteObservation struct {
	Witness string     `json:"from"`
	Cluster string     `json:"cluster"`
	Epoch   uint64     `json:"epoch"`
	Member  string     `json:"member"`
	Started bool       `json:"began,omitempty"` // it began to take writes; otherwise it ended
	After   entry.Time `json:"after"`           // the last answer before the change
	Before  entry.Time `json:"before"`          // the first one after it, or the first that did not come

	// Isolated is set if the witness had no contact with a quorum when it last saw writes. It was
	// probably cut off together with the primary, and saw writes that outside clients could not make.
	Isolated bool `json:"isolated,omitempty"`
}

func (WriteObservation) CommandName() string { return "writes-seen" }

// Phase returns the named phase of the run, the last one if there are several, or nil.
func (r *Transition) Phase(name string) *Phase {
	for i := len(r.Phases) - 1; i >= 0; i-- {
		if r.Phases[i].Name == name {
			return &r.Phases[i]
		}
	}
	return nil
}

// Outage returns how long clients could not write: from the last moment at which a
// witness saw the old primary take writes to the first at which one saw the new one
// do so. It may have been shorter by within. ok is false while one end is not known.
func (r *Transition) Outage() (length, within time.Duration, ok bool) {
	last, first := r.Phase(PhaseLastWrite), r.Phase(PhaseWritable)
	if last == nil || first == nil {
		return 0, 0, false
	}
	return max(first.At.Sub(last.At), 0), last.Uncertainty + first.Uncertainty, true
}

// AcceptsWrites is false while at least two witnesses have heard that the holder takes
// no writes, or cannot ask it.
func (c *Cluster) AcceptsWrites() bool { return c.Primary != "" && len(c.quiet(c.Epoch)) < 2 }

// quiet returns who says that the holder of an epoch takes no writes any more.
func (c *Cluster) quiet(epoch uint64) []WriteObservation {
	var out []WriteObservation
	for _, w := range c.WritesStopped {
		if w.Epoch == epoch {
			out = append(out, w)
		}
	}
	return out
}

// writesSeen keeps what a witness saw and adds it to the run that it is about.
func (tx Tx) writesSeen(w WriteObservation) {
	c := tx.State.Cluster(w.Cluster)
	if c == nil || w.After < 0 || w.Before < w.After || w.Before > tx.State.Elapsed().Add(time.Second) || w.Epoch > c.Epoch {
		return
	}
	c = tx.CopyCluster(w.Cluster)
	before := c.quiet(w.Epoch)
	c.WritesStopped = slices.DeleteFunc(slices.Clone(c.WritesStopped), func(old WriteObservation) bool {
		return old.Epoch+1 < c.Epoch || old.Epoch == w.Epoch && old.Witness == w.Witness
	})
	if !w.Started {
		c.WritesStopped = append(c.WritesStopped, w)
		tx.lastWrite(c, w.Epoch)
		if len(before) == 1 && !c.AcceptsWrites() && c.Primary == w.Member {
			tx.Emit(entry.Event{
				Kind: "no-writes", Severity: entry.SeverityWarn, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
				Message: message.New("cluster.no-writes",
					"member", w.Member, "first_witness", before[0].Witness, "witness", w.Witness),
			})
		}
		tx.Put(c, false)
		return
	}
	if len(before) > 1 && c.CurrentTransition() == nil && c.Primary == w.Member && c.Epoch == w.Epoch {
		tx.interruption(c, before, w.Before)
	}
	tx.writable(c, w)
	tx.Put(c, false)
}

// interruption makes a run of an outage after which the holder is the same.
// So a crash that Patroni mends by a restart is in the history too, though the witnesses decided nothing.
func (tx Tx) interruption(c *Cluster, quiet []WriteObservation, end entry.Time) {
	after, _ := lastOf(quiet)
	if end.Sub(after) < shortOutage {
		return
	}
	if tx.goesOn(c, after) {
		return
	}
	tx.StartTransition(c, Transition{Kind: TransitionInterruption, From: c.Primary})
	tx.EndTransition(c, TransitionCompleted, c.Primary)
	c.WritesStopped = quiet
	tx.lastWrite(c, c.Epoch)
	c.WritesStopped = nil
}

// goesOn says whether an outage that began after a moment belongs to the last run: the
// holder took writes between for an instant only, or came back in the middle of it.
func (tx Tx) goesOn(c *Cluster, after entry.Time) bool {
	i := len(c.Transitions) - 1
	if i < 0 || c.Transitions[i].State != TransitionCompleted || c.Transitions[i].To != c.Primary || c.Transitions[i].NewEpoch != c.Epoch || len(c.Transitions[i].Phases) == 0 {
		return false
	}
	run := *c.Transitions[i]
	if p := run.Phase(PhaseWritable); p == nil {
		return after <= run.Phases[len(run.Phases)-1].At
	} else if after.Sub(p.At) > flutter {
		return false
	}
	run.Phases = slices.DeleteFunc(slices.Clone(run.Phases), func(p Phase) bool { return p.Name == PhaseWritable })
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &run
	return true
}

// lastWrite marks the end of writes in the last run that began with this epoch.
func (tx Tx) lastWrite(c *Cluster, epoch uint64) {
	quiet := c.quiet(epoch)
	i := len(c.Transitions) - 1
	for i >= 0 && c.Transitions[i].Epoch != epoch {
		i--
	}
	if i < 0 || len(quiet) == 0 {
		return
	}
	r := c.Transitions[i]
	after, before := lastOf(r.credibleEnds(quiet))
	if released := r.Phase("released"); released != nil {
		// A former primary may keep running after a failover without a power-off. Its standbys leave
		// it from the release on, and its later commits do not reach the new primary.
		after = min(after, released.At)
		if granted := r.Phase("promoted"); granted != nil {
			before = min(before, granted.At)
		}
	}
	if p := r.Phase(PhaseWritable); p != nil && before > p.At {
		return // another end, after writes had begun again
	}
	first, end := tx.State.Elapsed(), entry.Time(0)
	for _, p := range r.Phases {
		if p.Name != PhaseLastWrite {
			first, end = min(first, p.At), max(end, p.At)
		}
	}
	if p := r.Phase("released"); p != nil {
		end = p.At
	} else if r == c.CurrentTransition() {
		end = 0
	}
	if end > 0 && after > end.Add(clockError) {
		return // that run was over
	}
	if len(quiet) == 1 && first.Sub(before) > staleOutage {
		return
	}
	tx.mark(c, i, Phase{Name: PhaseLastWrite, Text: message.New("phase.last-write", "member", r.From)}, after, before)
}

// credibleEnds drops the reports about the end of writes that two other witnesses contradict.
func (r *Transition) credibleEnds(reports []WriteObservation) []WriteObservation {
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

// writable marks the moment from which the new primary takes writes.
func (tx Tx) writable(c *Cluster, w WriteObservation) {
	i := len(c.Transitions) - 1
	if i < 0 || c.Transitions[i].State != TransitionCompleted || c.Transitions[i].To != w.Member || c.Transitions[i].NewEpoch != w.Epoch {
		return
	}
	after, before, known := w.After, w.Before, c.Transitions[i].Phase(PhaseWritable)
	if known != nil {
		after, before = firstOf(known.At.Add(-known.Uncertainty), known.At, after, before)
	}
	tx.mark(c, i, Phase{Name: PhaseWritable, Text: message.New("phase.writable", "member", w.Member)}, after, before)
	if known == nil {
		length, _, measured := c.Transitions[i].Outage()
		text := message.New("cluster.writable",
			"member", w.Member, "cluster", c.Name, "measured", measured, "outage_seconds", length)
		tx.Emit(entry.Event{Kind: "writable", Cluster: c.Name, Host: c.PrimaryHost, Epoch: w.Epoch, Message: text})
	}
}

// mark puts a phase that lies between two times into a run, in the order of time. An
// outage is shown as long as it may have been.
func (tx Tx) mark(c *Cluster, i int, p Phase, after, before entry.Time) {
	p.Uncertainty, p.At = before.Sub(after), before
	if p.Name == PhaseLastWrite {
		p.At = after
	}
	p.Index = cmp.Or(p.Index, tx.Entry.Index)
	p.Wall = tx.State.Wall - tx.State.Elapsed().Sub(p.At).Milliseconds()
	run := *c.Transitions[i]
	run.Phases = slices.DeleteFunc(slices.Clone(run.Phases), func(q Phase) bool { return q.Name == p.Name })
	at := len(run.Phases)
	for at > 0 && (run.Phases[at-1].At > p.At || run.Phases[at-1].At == p.At && p.Name == PhaseLastWrite) {
		at--
	}
	run.Phases = slices.Insert(run.Phases, at, p)
	run.Blackout = run.Blackout || tx.State.Blackout.Spans(run.Phases[0].At, run.Phases[len(run.Phases)-1].At)
	c.Transitions = slices.Clone(c.Transitions)
	c.Transitions[i] = &run
}

// lastOf joins what several witnesses saw of the end of writes: the last answer that
// somebody got counts, and the first refusal after it.
func lastOf(seen []WriteObservation) (after, before entry.Time) {
	for _, w := range seen {
		after, before = max(after, w.After), max(before, w.Before)
	}
	for _, w := range seen {
		if w.Before >= after {
			before = min(before, w.Before)
		}
	}
	return after, before
}

// firstOf joins two spans in which writes were seen to begin: the first answer that
// somebody got counts, and the last refusal before it.
func firstOf(a1, b1, a2, b2 entry.Time) (after, before entry.Time) {
	before = min(b1, b2)
	after = min(a1, a2)
	if high := max(a1, a2); high <= before {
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
