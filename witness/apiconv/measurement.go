package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// StandbyLag converts a stored value to [api.StandbyLag].
func StandbyLag(in *recovery.StandbyLag) *api.StandbyLag {
	if in == nil {
		return nil
	}
	return &api.StandbyLag{
		Member:           in.Member,
		IneligibleReason: in.IneligibleReason,
		LagBytes:         in.LagBytes,
		Lag:              api.Duration(in.Lag),
		Measured:         in.Measured,
		Sync:             in.Sync,
		Text:             in.DescribeLag(),
	}
}

// TableSummary converts a stored value to [api.TableSummary].
func TableSummary(in recovery.TableStats) api.TableSummary {
	return api.TableSummary{
		Name:     in.Name,
		Rows:     in.Rows,
		Checksum: in.Checksum,
	}
}

// Measurement converts a stored value to [api.Measurement].
func Measurement(in *recovery.Measurement) *api.Measurement {
	if in == nil {
		return nil
	}
	return &api.Measurement{
		Witness:      in.Witness,
		Method:       in.Method,
		Resolution:   api.Duration(in.Resolution),
		RecoveryTime: api.Duration(in.RecoveryTime),
		Phases:       Slice(in.Phases, MeasuredPhase),
		Caveat:       in.Caveat,
		Loss:         DataLoss(in.Loss),
	}
}

// MeasuredPhase converts a stored value to [api.MeasuredPhase].
func MeasuredPhase(in recovery.Phase) api.MeasuredPhase {
	return api.MeasuredPhase{
		Name: in.Name,
		At:   api.Duration(in.At),
	}
}

// DataLoss converts a stored value to [api.DataLoss].
func DataLoss(in *recovery.Loss) *api.DataLoss {
	if in == nil {
		return nil
	}
	return &api.DataLoss{
		Confirmed:    in.Confirmed,
		Survived:     in.Survived,
		Transactions: in.Transactions,
		InDoubt:      in.InDoubt,
		Time:         api.Duration(in.Time),
		IsLowerBound: in.IsLowerBound,
		UpperBound:   api.Duration(in.UpperBound),
		Bytes:        in.Bytes,
		XIDs:         in.XIDs,
	}
}

// PlanForecast converts a stored value to [api.PlanForecast].
func PlanForecast(in recovery.Forecast) api.PlanForecast {
	return api.PlanForecast{
		Cluster:   in.Cluster,
		TargetLag: StandbyLag(in.TargetLag),
		Outages:   Durations(in.Outages),
	}
}

// DrillResult converts a stored value to [api.DrillResult].
func DrillResult(in *drill.Result) *api.DrillResult {
	if in == nil {
		return nil
	}
	return &api.DrillResult{
		ID:               in.ID,
		Drill:            in.Drill,
		Kind:             in.Kind,
		Clusters:         in.Clusters,
		Subject:          in.Subject,
		Outcome:          in.Outcome,
		Reason:           in.Reason.String(),
		Repeats:          in.Repeats,
		Text:             in.Describe().String(),
		Ran:              in.HasRun(),
		ScheduledAt:      Time(in.ScheduledAt),
		Time:             Time(in.Wall),
		AutomaticTime:    api.Duration(in.AutomaticTime),
		ManualTime:       api.Duration(in.ManualTime),
		Measured:         in.Measured,
		RecoveryTime:     api.Duration(in.RecoveryTime),
		LossMeasured:     in.LossMeasured,
		LostTime:         api.Duration(in.LostTime),
		LostTransactions: in.LostTransactions,
	}
}

// DrillTrend converts a stored value to [api.DrillTrend].
func DrillTrend(in drill.Trend) api.DrillTrend {
	return api.DrillTrend{
		Outcomes:  in.Outcomes,
		Metric:    in.Metric,
		Count:     in.Count,
		Median:    api.Duration(in.Median),
		Worst:     api.Duration(in.Worst),
		Sparkline: in.Sparkline,
	}
}
