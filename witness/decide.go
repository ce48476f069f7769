package witness

import (
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// View is the input for the Raft leader's decisions: the replicated state, the current cluster
// time, and which witnesses exist and are reachable.
type View struct {
	State *State
	host.Presence
}

// Clusters returns the part of the view that rules about clusters need.
func (v View) Clusters() cluster.View {
	return cluster.View{State: &v.State.Registry, Presence: v.Presence}
}

// Drills returns the view that the rules about drills need. plans must come from [View.Recovery].
func (v View) Drills(plans recovery.View) drill.View {
	return drill.View{
		View:       plans,
		DrillState: &v.State.Drills,
		Drills:     v.State.Config.Drills,
		Witnesses:  v.WitnessHealth,
		Health:     v.Health,
	}
}

// poolView returns the part of the view that the rules about DNS pools need.
func (v View) poolView() pool.View { return pool.View{State: &v.State.Table, Presence: v.Presence} }

// Recovery returns the view of recovery plans and their executions at the given wall-clock time. It
// knows about standbys only what they have reported. See [recovery.View].
//
// The cluster time v.Now stands still while there is no Raft leader. Elapsed adds those periods, so
// that it measures real durations.
func (v View) Recovery(wall time.Time) recovery.View {
	return recovery.View{
		State:    &v.State.State,
		Presence: v.Presence,
		Wall:     wall,
		Elapsed:  max(v.Now, v.State.Now).Add(v.State.Leaderless),
	}
}

// Decide returns the leader's next decision, or nil if there is nothing to do. It evaluates only
// the clusters and requests that may need a decision.
//
// A decision that [State.Apply] would currently refuse, for example because another action on the
// host is pending, is postponed so that it does not block other clusters.
func Decide(v View) *cluster.Decision {
	runDirectly := func(evaluate func()) { evaluate() }
	if decisions := DecideBatch(v, 1, runDirectly); len(decisions) > 0 {
		return decisions[0]
	}
	return nil
}

// DecideBatch is like [Decide], but returns up to limit decisions that may be proposed
// concurrently. Each cluster and request is evaluated inside a call of isolate, which may recover
// from a panic. See [cluster.View.DecideBatch].
func DecideBatch(v View, limit int, isolate func(func())) []*cluster.Decision {
	return v.Clusters().DecideBatch(v.State.UnsettledClusters(), limit, isolate)
}

// Job is a periodic task of a feature that the Raft leader runs in addition to [Decide]. It derives
// commands from a view alone. The state machine refuses a command that has become outdated, and the
// job then derives it again from the newer state.
type Job struct {
	Name        string
	Interval    time.Duration // Interval is the time between two runs.
	RunOnChange bool          // RunOnChange also runs the job after every change of the state.
	// IsUnused reports whether the job has nothing to do until the state changes. It may be nil.
	IsUnused func(*State) bool
	// DueCommands returns the commands to propose.
	DueCommands func(View) []entry.Command
}

// Jobs returns the leader jobs of all features. The caller must run them so that no job waits for
// another.
func Jobs() (all []Job) {
	for _, f := range features {
		all = append(all, f.jobs...)
	}
	return all
}

// asCommands converts a slice of a concrete command type to a slice of [entry.Command].
func asCommands[C entry.Command](typed []C) (out []entry.Command) {
	for _, c := range typed {
		out = append(out, c)
	}
	return out
}

// AbandonedActions returns the pending actions that are overdue and that no other witness may take
// over.
func AbandonedActions(v View) []*cluster.Action { return v.Clusters().AbandonedActions() }

// DecidePools returns the decisions about the targets of DNS pools that are not yet recorded in the
// state.
func DecidePools(v View) []pool.Decision { return v.poolView().DecidePools() }

// Evaluate evaluates all failover rules for the named cluster. The verdict explains the result,
// whether or not it contains a decision.
func Evaluate(v View, name string) cluster.Verdict { return v.Clusters().Evaluate(name) }

// EvaluateRequest evaluates all rules for a pending request, such as a power action or a
// switchover.
func EvaluateRequest(v View, r *cluster.Request) cluster.Verdict {
	return v.Clusters().EvaluateRequest(r)
}

// PreviewRequest returns the verdict that a request would get if it were made now, and changes
// nothing. It returns an error if the request would not be accepted at all.
func PreviewRequest(v View, r cluster.Request) (cluster.Verdict, *entry.Error) {
	return v.Clusters().PreviewRequest(r)
}

// Remediation returns what an operator has to do for the named cluster.
func Remediation(v View, name string) cluster.Remediation { return v.Clusters().Remediation(name) }

// Health returns how well the named cluster is currently protected.
func (v View) Health(name string) health.Health { return v.Clusters().Health(name) }

// WitnessHealth returns the health status of the witness cluster itself.
func (v View) WitnessHealth() health.Health {
	return membership.View{State: &v.State.Roster, Presence: v.Presence}.WitnessHealth()
}

// PreviewConfigure returns the error with which a configuration would be refused if it were applied
// now, or nil. See [State.WithConfig].
func PreviewConfigure(s *State, cfg *Config) *entry.Error {
	_, err := s.WithConfig(cfg)
	return err
}

// WithConfig returns the state that would result if a configuration took effect now, or the error
// with which the configuration would be refused. It changes nothing.
//
// A change that disrupts a running service or weakens its protection (a loss, see
// [State.ConfigLosses]) normally needs the author's confirmation. WithConfig treats all losses as
// confirmed, and the requirements of change review as met.
func (s *State) WithConfig(cfg *Config) (*State, *entry.Error) {
	cmd := Configure{Config: *cfg, isPreview: true}
	if need := RequiredFeatureLevel(cmd); s.FeatureLevel > 0 && need > s.FeatureLevel {
		return s, entry.Refusedf("upgrade.level",
			"this configuration uses features of a newer Quorate version. Upgrade all witnesses first. "+
				"The configuration requires feature level %d, but the witnesses use level %d",
			need, s.FeatureLevel)
	}
	for _, l := range s.ConfigLosses(cfg) {
		cmd.ConfirmedLosses = append(cmd.ConfirmedLosses, l.Name)
	}
	next, res, _ := s.Apply(entry.Entry{
		Index: s.Index + 1,
		Term:  s.Term,
		Stamp: entry.Stamp{Time: s.Now, Wall: s.Wall},
		Cmd:   cmd,
	})
	return next, res.Err
}

// PreviewPool returns the decision about a DNS pool that would follow an operator's override, and
// changes nothing. It returns an error if the override would be refused.
func PreviewPool(v View, c pool.OverrideRequest) (pool.Decision, *entry.Error) {
	next, res, _ := v.State.Apply(entry.Entry{
		Index: v.State.Index + 1,
		Term:  v.State.Term,
		Stamp: entry.Stamp{Time: v.Now, Wall: v.State.Wall},
		Cmd:   c,
	})
	if res.Err != nil {
		return pool.Decision{}, res.Err
	}
	v.State = next
	return pool.Decide(v.poolView(), next.Pool(c.Pool)), nil
}
