package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Metrics summarizes the duration and the impact of an execution. Durations are encoded in
// nanoseconds. If several primaries changed, the recovery time and the lost time are the worst
// ones, and the lost transactions are the sum.
type Metrics struct {
	// AutomaticTime is the duration of the execution minus ManualTime.
	AutomaticTime time.Duration `json:"automatic_time,omitempty"`
	// ManualTime is the time spent waiting for an approval, or paused with no step running.
	ManualTime time.Duration `json:"manual_time,omitempty"`

	// Measured reports that a synthetic client has measured a change of primary. RecoveryTime is
	// meaningless otherwise.
	Measured     bool          `json:"measured,omitempty"`
	RecoveryTime time.Duration `json:"recovery_time,omitempty"`
	// LossMeasured reports that the loss is known: the client wrote during every measured change,
	// or some loss was observed.
	LossMeasured     bool          `json:"loss_measured,omitempty"`
	LostTime         time.Duration `json:"lost_time,omitempty"`
	LostTransactions int64         `json:"lost_transactions,omitempty"`
}

// Metrics returns the metrics of a finished execution, and a message for each RTO or RPO that it
// missed. Drill results are built from both, so the computation is part of the state machine.
func (e *Execution) Metrics() (metrics Metrics, missed []message.Message) {
	hasUnknownLoss := false
	hasCaveat := false
	var waits []interval
	for _, pause := range e.Pauses {
		waits = append(waits, interval{start: e.idleSince(&pause), end: pause.Ended})
	}
	byStart := func(a, b *Step) int { return cmp.Compare(a.Started, b.Started) }
	for _, step := range slices.SortedStableFunc(slices.Values(e.Steps), byStart) {
		if step.Kind == StepApprove && step.Dispatched {
			waits = append(waits, interval{start: step.Started, end: step.Ended})
		}
		measurement := step.Outcome.Measurement
		target := e.Target(step.Cluster)
		if measurement == nil || target == nil {
			continue
		}
		metrics.Measured = true
		metrics.RecoveryTime = max(metrics.RecoveryTime, measurement.RecoveryTime)
		hasCaveat = hasCaveat || measurement.Caveat != ""
		if target.RTO > 0 && measurement.RecoveryTime > target.RTO {
			missed = append(missed, message.New("drill.rto-missed",
				"cluster", step.Cluster, "outage_seconds", measurement.RecoveryTime.Round(time.Millisecond),
				"rto_seconds", target.RTO))
		}
		hasUnknownLoss = hasUnknownLoss || measurement.Loss == nil
		if loss := measurement.Loss; loss != nil {
			metrics.LossMeasured = true
			metrics.LostTransactions += loss.Transactions
			metrics.LostTime = max(metrics.LostTime, loss.Time)
			if target.RPO != nil && loss.Exceeds(*target.RPO) {
				missed = append(missed, message.New("drill.rpo-missed",
					"cluster", step.Cluster, "loss_seconds", loss.Time.Round(time.Millisecond), "rpo_seconds",
					*target.RPO))
			}
		}
	}
	metrics.ManualTime = coveredTime(waits, e.Started)
	// A measurement with a caveat gives only a lower bound for the recovery time, which would make
	// the trend look better than it is.
	if hasCaveat {
		metrics.Measured = false
		metrics.RecoveryTime = 0
	}
	metrics.LossMeasured = metrics.LossMeasured && (!hasUnknownLoss || metrics.LostTransactions > 0)
	metrics.AutomaticTime = e.Ended.Sub(e.Started) - metrics.ManualTime
	return metrics, missed
}

// interval is a period between two times of the log's Elapsed clock.
type interval struct{ start, end entry.Time }

// coveredTime returns how much time after from lies in at least one of the intervals, so that
// overlapping intervals count once. It sorts the intervals in place.
func coveredTime(intervals []interval, from entry.Time) (total time.Duration) {
	slices.SortFunc(intervals, func(a, b interval) int { return cmp.Compare(a.start, b.start) })
	countedUntil := from
	for _, next := range intervals {
		if next.end > countedUntil {
			total += next.end.Sub(max(next.start, countedUntil))
			countedUntil = next.end
		}
	}
	return total
}

// UnmeasuredReasons returns a message for each cluster whose primary has changed without a
// measurement that shows whether its RTO and RPO were met. Any such message keeps a completed drill
// from counting as passed.
func (e *Execution) UnmeasuredReasons() (reasons []message.Message) {
	for _, target := range e.Targets {
		hasMoved := e.Mode == ModeAfterFailover || e.HasChangedPrimary(target.Cluster) ||
			e.ExpectsFailover(target.Cluster)
		if reason := e.unmeasuredReason(target); hasMoved && reason != message.None {
			reasons = append(reasons, reason)
		}
	}
	return reasons
}

// HasChangedPrimary reports whether a step has given a cluster another primary.
func (e *Execution) HasChangedPrimary(cluster string) bool {
	return slices.ContainsFunc(e.Steps, func(s *Step) bool { return s.Cluster == cluster && s.hasChangedPrimary() })
}

// hasChangedPrimary reports whether the step has succeeded in promoting a different member.
func (s *Step) hasChangedPrimary() bool {
	return s.ChangesPrimary() && s.State == Done && s.From != s.Target
}

// unmeasuredReason returns why the measurements of the execution do not show whether a cluster met
// its objectives, or message.None if they do. A measurement with a caveat shows nothing, because
// its recovery time is only a lower bound.
func (e *Execution) unmeasuredReason(target ClusterTarget) message.Message {
	isMeasured := false
	for _, step := range e.Steps {
		measurement := step.Outcome.Measurement
		if measurement == nil || step.Cluster != target.Cluster {
			continue
		}
		isMeasured = true
		if measurement.Caveat != "" {
			return message.New("drill.rto-not-measured", "cluster", target.Cluster, "cause", measurement.Caveat)
		}
		if target.RPO != nil && (measurement.Loss == nil || !measurement.Loss.Within(*target.RPO)) {
			return message.New("drill.rpo-not-measured", "cluster", target.Cluster, "rpo_seconds", *target.RPO)
		}
	}
	if !isMeasured {
		return message.New("drill.nothing-measured", "cluster", target.Cluster)
	}
	return message.None
}
