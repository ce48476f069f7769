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

// View is what the leader decides from: the agreed state, the cluster time at
// which it looks, and which witnesses there are.
type View struct {
	State *State
	host.Presence
}

// Clusters returns the part of the view that rules about clusters need.
func (v View) Clusters() cluster.View {
	return cluster.View{State: &v.State.Registry, Presence: v.Presence}
}

// Drills returns the view of drills, on top of one that [View.Recovery] has made.
func (v View) Drills(plans recovery.View) drill.View {
	return drill.View{View: plans, DrillState: &v.State.Drills, Drills: v.State.Config.Drills, Witnesses: v.WitnessHealth, Health: v.Health}
}

func (v View) pools() pool.View { return pool.View{State: &v.State.Table, Presence: v.Presence} }

// Recovery returns the view of plans and executions at a wall time. It knows of standbys what they report: see [recovery.View].
func (v View) Recovery(wall time.Time) recovery.View {
	return recovery.View{State: &v.State.State, Presence: v.Presence, Wall: wall, Elapsed: max(v.Now, v.State.Now).Add(v.State.Leaderless)}
}

// Decide returns the next plan, or nil when there is nothing to do. It looks
// only at clusters and requests that can need one. A plan that Check would
// refuse as things are, for example because another action on the host is
// pending, is left for later, so that it does not hold up other clusters.
func Decide(v View) *cluster.Decision {
	if plans := DecideBatch(v, 1, func(judge func()) { judge() }); len(plans) > 0 {
		return plans[0]
	}
	return nil
}

// DecideBatch is Decide for up to most plans that may be proposed side by side.
// See [cluster.View.DecideBatch] for isolate.
func DecideBatch(v View, most int, isolate func(func())) []*cluster.Decision {
	return v.Clusters().DecideBatch(most, isolate)
}

// Job is something that a subject wants the leader to propose beside the plans of [Decide], and that follows from a view
// alone. A command that comes too late is refused by the log, and made again for the newer state.
type Job struct {
	Name        string
	Interval    time.Duration // between two looks
	RunOnChange bool          // look after each change of the state as well
	DueCommands func(View) []entry.Command
}

// Jobs returns those of all subjects. None may wait for another.
func Jobs() (all []Job) {
	for _, s := range subjects {
		all = append(all, s.duties...)
	}
	return all
}

func asCommands[C entry.Command](of []C) (out []entry.Command) {
	for _, c := range of {
		out = append(out, c)
	}
	return out
}

// AbandonedActions returns the actions that are overdue, and that nobody else may take over.
func AbandonedActions(v View) []*cluster.Action { return v.Clusters().AbandonedActions() }

// DecidePools returns the verdicts on pools that the state lacks.
func DecidePools(v View) []pool.Decision { return v.pools().DecidePools() }

// Evaluate evaluates all rules for one cluster, for decisions and for non-decisions alike.
func Evaluate(v View, name string) cluster.Verdict { return v.Clusters().Evaluate(name) }

// EvaluateRequest is the same for a pending request.
func EvaluateRequest(v View, r *cluster.Request) cluster.Verdict {
	return v.Clusters().EvaluateRequest(r)
}

// PreviewRequest is the same for one that nobody has made; the error is for one that would not be taken at all.
func PreviewRequest(v View, r cluster.Request) (cluster.Verdict, *entry.Error) {
	return v.Clusters().PreviewRequest(r)
}

// Remediation says what a person has to do for a cluster.
func Remediation(v View, name string) cluster.Remediation { return v.Clusters().Remediation(name) }

// Health says how protected a cluster is now.
func (v View) Health(name string) health.Health { return v.Clusters().Health(name) }

// WitnessHealth says how protected the witnesses themselves are.
func (v View) WitnessHealth() health.Health {
	return membership.View{State: &v.State.Roster, Presence: v.Presence}.WitnessHealth()
}

// PreviewConfigure says why a configuration would be refused if it were applied now, or nil. That
// something is lost by it is no reason; see State.ConfigLosses.
func PreviewConfigure(s *State, cfg *Config) *entry.Error {
	cmd := Configure{Config: *cfg}
	if need := RequiredFeatureLevel(cmd); s.FeatureLevel > 0 && need > s.FeatureLevel {
		return entry.Refusedf("upgrade.level",
			"this configuration needs features that are enabled only when all witnesses are upgraded. "+
				"It requires feature level %d, but the witnesses use level %d. Upgrade all witnesses first",
			need, s.FeatureLevel)
	}
	for _, l := range s.ConfigLosses(cfg) {
		cmd.ConfirmedLosses = append(cmd.ConfirmedLosses, l.Name)
	}
	_, res, _ := s.Apply(entry.Entry{Index: s.Index + 1, Term: s.Term, Stamp: entry.Stamp{Time: s.Now, Wall: s.Wall}, Cmd: cmd})
	return res.Err
}

// PreviewPool returns the verdict on a pool that would follow an order, and changes nothing. It returns an
// error for an order that would be refused.
func PreviewPool(v View, c pool.OverrideRequest) (pool.Decision, *entry.Error) {
	next, res, _ := v.State.Apply(entry.Entry{Index: v.State.Index + 1, Term: v.State.Term, Stamp: entry.Stamp{Time: v.Now, Wall: v.State.Wall}, Cmd: c})
	if res.Err != nil {
		return pool.Decision{}, res.Err
	}
	v.State = next
	return pool.Decide(v.pools(), next.Pool(c.Pool)), nil
}
