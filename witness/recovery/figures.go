package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Metrics are what an execution cost, in nanoseconds. Of several moves they have the worst, and the sum of what was lost.
type Metrics struct {
	AutomaticTime time.Duration `json:"automatic_time,omitempty"` // all of its time but People
	ManualTime    time.Duration `json:"manual_time,omitempty"`    // in which a gate was waiting, or it was paused and no step ran

	Measured         bool          `json:"measured,omitempty"` // a client has seen a move; else the rest says nothing
	RecoveryTime     time.Duration `json:"recovery_time,omitempty"`
	LossMeasured     bool          `json:"loss_measured,omitempty"` // and has written at each, so that the loss is known; or some loss was seen
	LostTime         time.Duration `json:"lost_time,omitempty"`
	LostTransactions int64         `json:"lost_transactions,omitempty"` // transactions
}

// Metrics returns those of an execution that has ended, and a sentence for each objective that it missed. Results of drills
// are made of both, so they are part of the state.
func (e *Execution) Metrics() (f Metrics, missed []message.Message) {
	blind := false // at some move
	hasCaveat := false
	var waits [][2]entry.Time
	for _, p := range e.Pauses {
		waits = append(waits, [2]entry.Time{e.still(&p), p.Ended})
	}
	for _, s := range slices.SortedStableFunc(slices.Values(e.Steps), func(a, b *Step) int { return cmp.Compare(a.Started, b.Started) }) {
		if s.Kind == StepApprove && s.Dispatched {
			waits = append(waits, [2]entry.Time{s.Started, s.Ended})
		}
		m, aim := s.Outcome.Measurement, e.Target(s.Cluster)
		if m == nil || aim == nil {
			continue
		}
		f.Measured = true
		f.RecoveryTime = max(f.RecoveryTime, m.RecoveryTime)
		hasCaveat = hasCaveat || m.Caveat != ""
		if aim.RTO > 0 && m.RecoveryTime > aim.RTO {
			missed = append(missed, message.New("drill.rto-missed",
				"cluster", s.Cluster, "outage_seconds", m.RecoveryTime.Round(time.Millisecond),
				"rto_seconds", aim.RTO))
		}
		blind = blind || m.Loss == nil
		if l := m.Loss; l != nil {
			f.LossMeasured, f.LostTransactions, f.LostTime = true, f.LostTransactions+l.Transactions, max(f.LostTime, l.Time)
			if aim.RPO != nil && l.Exceeds(*aim.RPO) {
				missed = append(missed, message.New("drill.rpo-missed",
					"cluster", s.Cluster, "loss_seconds", l.Time.Round(time.Millisecond), "rpo_seconds", *aim.RPO))
			}
		}
	}
	slices.SortFunc(waits, func(a, b [2]entry.Time) int { return cmp.Compare(a[0], b[0]) })
	counted := e.Started // waits side by side count once
	for _, w := range waits {
		if w[1] > counted {
			f.ManualTime, counted = f.ManualTime+w[1].Sub(max(w[0], counted)), w[1]
		}
	}
	if hasCaveat { // A lower bound would improve the trend.
		f.Measured = false
		f.RecoveryTime = 0
	}
	f.LossMeasured = f.LossMeasured && (!blind || f.LostTransactions > 0)
	f.AutomaticTime = e.Ended.Sub(e.Started) - f.ManualTime
	return f, missed
}

// UnmeasuredReasons returns one sentence for each cluster that has moved without a measurement from which
// its objectives can be judged.
func (e *Execution) UnmeasuredReasons() (reasons []message.Message) {
	for _, aim := range e.Targets {
		hasMoved := e.Mode == ModeAfterFailover || e.HasChangedPrimary(aim.Cluster)
		if reason := e.unmeasured(aim); hasMoved && reason != message.None {
			reasons = append(reasons, reason)
		}
	}
	return reasons
}

// HasChangedPrimary reports whether a step has given a cluster another primary.
func (e *Execution) HasChangedPrimary(cluster string) bool {
	return slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.Cluster == cluster && s.hasMoved() })
}

func (s *Step) hasMoved() bool { return s.ChangesPrimary() && s.State == Done && s.From != s.Target }

func (e *Execution) unmeasured(aim ClusterTarget) message.Message {
	isMeasured := false
	for _, s := range e.Steps {
		m := s.Outcome.Measurement
		if m == nil || s.Cluster != aim.Cluster {
			continue
		}
		isMeasured = true
		if m.Caveat != "" {
			return message.New("drill.rto-not-measured", "cluster", aim.Cluster, "cause", m.Caveat)
		}
		if aim.RPO != nil && (m.Loss == nil || !m.Loss.Within(*aim.RPO)) {
			return message.New("drill.rpo-not-measured", "cluster", aim.Cluster, "rpo_seconds", *aim.RPO)
		}
	}
	if !isMeasured {
		return message.New("drill.nothing-measured", "cluster", aim.Cluster)
	}
	return message.None
}
