package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
)

// Forecast estimates the impact of changing the primary of one cluster.
type Forecast struct {
	Cluster string `json:"cluster"`
	// TargetLag is the current replication lag of the target. A switchover waits for that data, and
	// a failover loses it.
	TargetLag *StandbyLag `json:"expected,omitempty"`
	// Outages holds the outages of the last three changes of the same kind, newest first.
	Outages []time.Duration `json:"outages,omitempty"`
}

// lastTimes is the number of past outages and executions that a forecast reports.
const lastTimes = 3

// Forecasts returns a forecast for each cluster of an execution. It also returns how long the last
// comparable executions of the same plan took, newest first and without the time spent waiting for
// operators. An execution that has not been started has the ID 0.
func (v View) Forecasts(execution *Execution) (out []Forecast, took []time.Duration) {
	var before []*Execution
	for id, old := range v.State.Executions() {
		if old.State == Completed && (execution.ID == 0 || id < execution.ID) {
			before = append(before, old)
		}
	}
	slices.Reverse(before)
	for _, old := range before {
		if execution.isComparableTo(old) && len(took) < lastTimes {
			f, _ := old.Metrics()
			took = append(took, f.AutomaticTime)
		}
	}
	for _, target := range execution.Targets {
		f, c := Forecast{Cluster: target.Cluster}, v.State.clusters.Cluster(target.Cluster)
		if c == nil {
			continue
		}
		if c.Traits().WALPositions && target.To != "" && target.To != c.Primary {
			f.TargetLag = new(v.StandbyLag(c, target.To))
		}
		// A measured RTO includes the poolers and load balancers. The cluster's history does not.
		isFailover := execution.Mode == ModeFailover
		if f.Outages = measuredOutages(before, c, isFailover); len(f.Outages) == 0 {
			f.Outages = recordedOutages(c, isFailover)
		}
		f.Outages = f.Outages[:min(len(f.Outages), lastTimes)]
		out = append(out, f)
	}
	return out, took
}

// isComparableTo reports whether an earlier execution ran the same plan in the same way: both or
// neither are failovers, and both or neither are drills. Follow-up executions are never comparable.
func (e *Execution) isComparableTo(old *Execution) bool {
	if old.Plan != e.Plan || old.Mode == ModeAfterFailover {
		return false
	}
	isSameKind := (old.Mode == ModeFailover) == (e.Mode == ModeFailover)
	isSamePurpose := (old.Drill == "") == (e.Drill == "")
	return isSameKind && isSamePurpose
}

// measuredOutages returns the RTOs that executions have measured for a cluster, either in failovers
// or in switchovers.
func measuredOutages(executions []*Execution, c *cluster.Cluster, ofFailovers bool) (outages []time.Duration) {
	for _, e := range executions {
		if e.Target(c.Name) == nil || e.coversNetworkDrill(c) || e.coversFailover(c) != ofFailovers {
			continue
		}
		for _, s := range slices.Backward(e.Steps) {
			m := s.Outcome.Measurement
			if m == nil || s.Cluster != c.Name {
				continue
			}
			// A measurement with a caveat is only a lower bound. It is used only for a corosync
			// cluster, which has no other figure, because its history records no writes.
			if m.Caveat == "" || !c.Traits().SinglePrimary {
				outages = append(outages, m.RecoveryTime)
			}
		}
	}
	return outages
}

// coversFailover reports whether an execution has made or followed a failover of one of its
// clusters.
func (e *Execution) coversFailover(c *cluster.Cluster) bool {
	if e.Mode != ModeAfterFailover {
		return e.Mode == ModeFailover
	}
	return slices.ContainsFunc(c.Transitions, func(transition *cluster.Transition) bool {
		return transition.Epoch == e.Target(c.Name).Epoch && transition.Kind == cluster.TransitionFailover
	})
}

// coversNetworkDrill reports whether an execution is a partition or delay drill, or has followed a
// change of primary during such a drill. See [cluster.Transition.NetworkDrill].
func (e *Execution) coversNetworkDrill(c *cluster.Cluster) bool {
	if e.Mode != ModeAfterFailover {
		return e.Fault != nil
	}
	return slices.ContainsFunc(c.Transitions, func(transition *cluster.Transition) bool {
		return transition.Epoch == e.Target(c.Name).Epoch && transition.NetworkDrill
	})
}

// recordedOutages returns how long a cluster accepted no writes according to its own history,
// either in failovers or in switchovers. The newest outage is first.
func recordedOutages(c *cluster.Cluster, ofFailovers bool) (outages []time.Duration) {
	for _, transition := range slices.Backward(c.Transitions) {
		isFailover := transition.Kind == cluster.TransitionFailover
		isWanted := transition.Kind != cluster.TransitionInterruption && isFailover == ofFailovers
		if length, _, ok := transition.Outage(); ok && isWanted && !transition.NetworkDrill {
			outages = append(outages, length)
		}
	}
	return outages
}

// WaitReasons describes what each running or ready step of an execution is waiting for. The keys
// are step IDs. The API returns the reasons with the execution, so that an operator can see why it
// is not advancing.
func (v View) WaitReasons(execution *Execution) map[string]string {
	reasons := map[string]string{}
	blocked := execution.blockedByPause()
	for _, step := range execution.Steps {
		_, isReady := execution.readySince(step)
		isConfigured := step.Cluster == "" || v.State.clusters.Cluster(step.Cluster) != nil
		switch {
		case step.State == Running:
			if outcome, over := v.StepProgress(execution, step); !over {
				reasons[step.ID] = outcome.Text
			}
		case isReady && blocked[step.ID]:
			reasons[step.ID] = fmt.Sprintf("paused by %s. To continue, "+
				"run `witnessctl execution resume %d --reason TEXT`", execution.Paused.By, execution.ID)
		case isReady && execution.IsOpen() && isConfigured:
			findings := v.projectState(execution).checkStepPreconditions(step, v.stepTarget(execution, step))
			if refusals := filterRefusals(findings); len(refusals) > 0 {
				reasons[step.ID] = refusals[0].Text
			}
		}
	}
	return reasons
}

// InitialChecks returns the inputs for a dry run of an execution: the check steps that have an
// endpoint and precede the first disruptive step, as if they started now.
func (v View) InitialChecks(e *Execution) (out []StepInput) {
	for _, s := range e.Steps {
		if s.IsDisruptive() {
			break
		}
		if s.Kind == StepCheck && s.Endpoint != "" {
			started := *s
			started.Target = v.stepTarget(e, s)
			started.Epoch = e.Target(s.Cluster).Epoch
			started.Started = v.Elapsed
			copied := e.clone()
			copied.Steps[slices.Index(e.Steps, s)] = &started
			input := v.State.StepInput(copied, &started, v.Elapsed)
			input.DryRun = copied
			out = append(out, input)
		}
	}
	return out
}
