package whatif

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster/forecast"
)

// Objective says whether a scenario stays within an RTO or an RPO.
type Objective struct {
	Verdict string   `json:"verdict" enum:"none,met,unknown,missed" doc:"whether the objective (RTO or RPO) would be met in this scenario. It is 'none' if no objective is configured, and 'unknown' if the outage or data loss cannot be estimated. The RTO always counts as missed if recovery needs an operator"`
	Seconds *float64 `json:"seconds,omitempty" doc:"the configured RTO or RPO, in seconds. Absent if none is configured"`
}

// These are the values of [Objective.Verdict], from best to worst.
const (
	VerdictNone    = "none"
	VerdictMet     = "met"
	VerdictUnknown = "unknown"
	VerdictMissed  = "missed"
)

// checkRTO compares an outage with an RTO, which is 0 if there is no objective.
func checkRTO(o outage, rto time.Duration) Objective {
	if rto == 0 {
		return Objective{Verdict: VerdictNone}
	}
	objective := Objective{Verdict: VerdictMet, Seconds: new(rto.Seconds())}
	switch {
	case o.end == endsWithOperator || o.seconds > rto.Seconds():
		objective.Verdict = VerdictMissed
	case o.end == endsInUnknownTime:
		objective.Verdict = VerdictUnknown
	}
	return objective
}

// CheckRPO compares a data loss with an RPO, which is nil if there is no objective. Asynchronous
// replication misses an RPO of 0 even while the replica has no lag.
func CheckRPO(loss forecast.DataLoss, rpo *time.Duration) Objective {
	if rpo == nil {
		return Objective{Verdict: VerdictNone}
	}
	limit := rpo.Seconds()
	objective := Objective{Verdict: VerdictUnknown, Seconds: &limit}
	switch {
	case loss.Kind == forecast.LossNone:
		objective.Verdict = VerdictMet
	case loss.Kind == forecast.LossUnknown:
	case limit == 0 || knownLossSeconds(loss) > limit:
		objective.Verdict = VerdictMissed
	case loss.Seconds != nil, loss.MaxSeconds > 0 && loss.MaxSeconds <= limit:
		objective.Verdict = VerdictMet
	}
	return objective
}

// knownLossSeconds returns the seconds of writes that are known to be lost.
func knownLossSeconds(loss forecast.DataLoss) float64 {
	if loss.Seconds != nil {
		return *loss.Seconds
	}
	return loss.IsolatedSeconds
}

// isWorseLoss reports whether a is worse than b, first by their verdicts for the RPO.
func isWorseLoss(a, b forecast.DataLoss, rpo *time.Duration) bool {
	verdicts := []string{VerdictNone, VerdictMet, VerdictUnknown, VerdictMissed}
	kinds := []string{forecast.LossNone, forecast.LossPossible, forecast.LossUnknown}
	return cmp.Or(
		slices.Index(verdicts, CheckRPO(a, rpo).Verdict)-slices.Index(verdicts, CheckRPO(b, rpo).Verdict),
		slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind),
		cmp.Compare(knownLossSeconds(a), knownLossSeconds(b)),
	) > 0
}
