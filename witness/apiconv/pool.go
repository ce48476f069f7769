package apiconv

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// Pool converts the stored state of a DNS pool to [api.Pool]. The clock converts its log times to
// wall-clock times.
func Pool(in *pool.Pool, clock Clock) *api.Pool {
	if in == nil {
		return nil
	}
	return &api.Pool{
		Name:       in.Name,
		Version:    in.Version,
		Targets:    convertSliceWithClock(in.Targets, clock, PoolTarget),
		Chosen:     in.Chosen,
		LastChosen: in.LastChosen,
		Index:      in.Index,
		Reason:     in.Reason,
		LowTTL:     in.LowTTL,
		Overrides:  convertSliceWithClock(in.Overrides, clock, Override),
		Since:      clock.Time(in.Since),
	}
}

// PoolTarget converts a stored value to [api.PoolTarget].
func PoolTarget(in pool.TargetState, clock Clock) api.PoolTarget {
	return api.PoolTarget{
		Name:      in.Name,
		Up:        in.Up,
		Evaluated: in.Evaluated,
		Results:   convertSliceWithClock(in.Results, clock, ProbeResult),
		Since:     clock.Time(in.Since),
	}
}

// ProbeResult converts a stored value to [api.ProbeResult].
func ProbeResult(in pool.ProbeResult, clock Clock) api.ProbeResult {
	return api.ProbeResult{
		Witness: in.Witness,
		Down:    in.Down,
		Detail:  in.Detail,
		Since:   clock.Time(in.Since),
	}
}

// Override converts a stored value to [api.Override].
func Override(in entry.Override, clock Clock) api.Override {
	return api.Override{
		Target:  in.Target,
		State:   in.State,
		By:      in.By,
		Reason:  in.Reason,
		Time:    Time(in.Wall),
		Expires: clock.Time(in.Expires),
	}
}
