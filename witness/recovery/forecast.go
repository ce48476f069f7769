package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
)

// Forecast is what a move of one cluster is likely to cost.
type Forecast struct {
	Cluster   string          `json:"cluster"`
	TargetLag *StandbyLag     `json:"expected,omitempty"` // how far behind the target is now; a switchover waits for that, a failover loses it
	Outages   []time.Duration `json:"outages,omitempty"`  // of its last three moves of the same kind, the newest first
}

const lastTimes = 3

// Forecasts returns one for each cluster of an execution, and how long the machine took for the last executions of its plan.
func (v View) Forecasts(e *Execution) (out []Forecast, took []time.Duration) {
	var before []*Execution
	for id, old := range v.State.Executions() {
		if old.State == Completed && (e.ID == 0 || id < e.ID) {
			before = append(before, old)
		}
	}
	slices.Reverse(before)
	sameKind := func(mode string) bool { return (mode == ModeFailover) == (e.Mode == ModeFailover) }
	for _, old := range before {
		if old.Plan == e.Plan && old.Mode != ModeAfterFailover && sameKind(old.Mode) && (old.Drill == "") == (e.Drill == "") && len(took) < lastTimes {
			f, _ := old.Metrics()
			took = append(took, f.AutomaticTime)
		}
	}
	for _, a := range e.Targets {
		f, c := Forecast{Cluster: a.Cluster}, v.State.clusters.Cluster(a.Cluster)
		if c == nil {
			continue
		}
		if c.Traits().WALPositions && a.To != "" && a.To != c.Primary {
			f.TargetLag = new(v.StandbyLag(c, a.To))
		}
		// A measured RTO includes the poolers and load balancers. The cluster's history does not.
		isFailover := e.Mode == ModeFailover
		if f.Outages = measuredOutages(before, c, isFailover); len(f.Outages) == 0 {
			f.Outages = recordedOutages(c, isFailover)
		}
		f.Outages = f.Outages[:min(len(f.Outages), lastTimes)]
		out = append(out, f)
	}
	return out, took
}

// measuredOutages returns the RTOs that executions have measured for failovers, or for switchovers.
func measuredOutages(executions []*Execution, c *cluster.Cluster, ofFailovers bool) (outages []time.Duration) {
	for _, e := range executions {
		if e.Target(c.Name) == nil || e.coversFailover(c) != ofFailovers {
			continue
		}
		for _, s := range slices.Backward(e.Steps) {
			m := s.Outcome.Measurement
			if m == nil || s.Cluster != c.Name {
				continue
			}
			// A lower bound is the only figure for a corosync cluster, whose history records no writes.
			if m.Caveat == "" || !c.Traits().SinglePrimary {
				outages = append(outages, m.RecoveryTime)
			}
		}
	}
	return outages
}

// coversFailover reports whether an execution has made or followed a failover of one of its clusters.
func (e *Execution) coversFailover(c *cluster.Cluster) bool {
	if e.Mode != ModeAfterFailover {
		return e.Mode == ModeFailover
	}
	return slices.ContainsFunc(c.Transitions, func(run *cluster.Transition) bool {
		return run.Epoch == e.Target(c.Name).Epoch && run.Kind == cluster.TransitionFailover
	})
}

// recordedOutages returns how long the primary accepted no writes in failovers, or in switchovers.
func recordedOutages(c *cluster.Cluster, ofFailovers bool) (outages []time.Duration) {
	for _, run := range slices.Backward(c.Transitions) {
		isWanted := run.Kind != cluster.TransitionInterruption && (run.Kind == cluster.TransitionFailover) == ofFailovers
		if length, _, ok := run.Outage(); ok && isWanted {
			outages = append(outages, length)
		}
	}
	return outages
}

// WaitReasons says, by step, what those that run or could begin are waiting for.
func (v View) WaitReasons(e *Execution) map[string]string {
	out, held := map[string]string{}, e.held()
	for _, s := range e.Steps {
		if _, ready := e.ready(s); s.State == Running {
			if o, over := v.StepProgress(e, s); !over {
				out[s.ID] = o.Text
			}
		} else if ready && held[s.ID] {
			out[s.ID] = fmt.Sprintf("paused by %s. To continue, run `witnessctl execution resume %d --reason TEXT`", e.Paused.By, e.ID)
		} else if c := v.State.clusters.Cluster(s.Cluster); ready && e.IsOpen() && (c != nil || s.Cluster == "") {
			if no := refusals(v.world(e).judge(s, v.targetOf(e, s))); len(no) > 0 {
				out[s.ID] = no[0].Text
			}
		}
	}
	return out
}

// InitialChecks returns the checks with which an execution begins, as their endpoints would get them now.
func (v View) InitialChecks(e *Execution) (out []StepInput) {
	for _, s := range e.Steps {
		if s.IsDisruptive() {
			break
		}
		if s.Kind == StepCheck && s.Endpoint != "" {
			now := *s
			now.Target, now.Epoch, now.Started = v.targetOf(e, s), e.Target(s.Cluster).Epoch, v.Elapsed
			copied := e.copy()
			copied.Steps[slices.Index(e.Steps, s)] = &now
			w := v.State.StepInput(copied, &now, v.Elapsed)
			w.DryRun = copied
			out = append(out, w)
		}
	}
	return out
}
