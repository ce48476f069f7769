package recovery

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// world is the state of the clusters as it will be when the work in progress has finished. Freezes
// and rules are checked against it, so that two steps that each satisfy a rule cannot break it
// together, whether they belong to one execution or to two.
type world struct {
	View
	e *Execution
	// primary maps a cluster to the member that a step of this execution promotes.
	primary map[string]string
	// moving maps a cluster to the target of a move that something else has started. That move may
	// still fail, so the cluster counts as being at a site only if it is there before and after.
	moving map[string]string
	// off holds the hosts that are being powered off.
	off map[string]bool
}

// world returns the world with all work in progress.
func (v View) world(e *Execution) *world { return v.worldWithout(e, nil) }

// worldWithout returns the world with all work in progress except one step of the execution.
func (v View) worldWithout(e *Execution, except *Step) *world {
	w := &world{View: v, e: e, primary: map[string]string{}, moving: map[string]string{}, off: map[string]bool{}}
	for _, other := range v.State.OpenExecutions() {
		if other.ID == e.ID {
			continue
		}
		for _, s := range other.Steps {
			if s.State == Running {
				w.addOtherStep(s, s.Target)
			}
		}
	}
	for _, a := range v.State.clusters.PendingActions() {
		isOwn := except != nil && a.Request == except.Request
		if a.Kind == cluster.ActionFenceOff && !isOwn {
			w.off[a.Host] = true
		}
	}
	for _, s := range e.Steps {
		if s.State == Running && s != except {
			w.do(&s.StepSpec, s.Target)
		}
	}
	return w
}

// addOtherStep records what a step of another execution takes away, but not what it may bring.
func (w *world) addOtherStep(s *Step, target string) {
	if host := w.poweredOffBy(&s.StepSpec, target); host != "" {
		w.off[host] = true
	}
	if s.ChangesPrimary() {
		w.recordMove(w.moving, s.Cluster, target)
	}
}

// do records the effect of a step of this execution.
func (w *world) do(s *StepSpec, target string) {
	if host := w.poweredOffBy(s, target); host != "" {
		w.off[host] = true
	}
	if s.is(StepFence, FenceOn) {
		delete(w.off, s.Host)
	}
	if s.ChangesPrimary() {
		w.recordMove(w.primary, s.Cluster, target)
	}
}

// recordMove enters the new primary of a cluster, and of the clusters that move with it.
func (w *world) recordMove(primaries map[string]string, name, target string) {
	c := w.State.clusters.Cluster(name)
	if c == nil {
		return
	}
	primaries[name] = target
	host := w.State.LocateMember(c.Spec, target).Host
	for other := range w.State.clusters.AffectedClusters(name, "") {
		if m := other.Spec.MemberOn(host); m != nil {
			primaries[other.Name] = m.Name
		}
	}
}

func (w *world) holder(c *cluster.Cluster) string {
	return cmp.Or(w.primary[c.Name], w.State.holder(w.e, c))
}

// poweredOffBy returns the host that a step powers off, or "".
func (w *world) poweredOffBy(s *StepSpec, target string) string {
	if s.is(StepFence, FenceOff) {
		return s.Host
	}
	c := w.State.clusters.Cluster(s.Cluster)
	if s.Kind != StepFailover || c == nil || w.holder(c) == target {
		return ""
	}
	return w.State.LocateMember(c.Spec, w.holder(c)).Host
}

// affected returns the names of the clusters that a step disrupts, including those outside the plan.
func (w *world) affected(s *StepSpec, target string) []string {
	return slices.Collect(w.State.clusters.AffectedClusterNames(s.Cluster, w.poweredOffBy(s, target)))
}

// pass checks the freezes and rules for a disruptive step, and then records the step as done.
func (w *world) pass(s *StepSpec, target string) []health.Finding {
	if s.ChangesPrimary() && target == w.holder(w.State.clusters.Cluster(s.Cluster)) { // Nothing will happen.
		return nil
	}
	about := w.affected(s, target)
	return append(w.freezes(about), w.rules(w.State.config.RecoveryConfig().Rules, about, s, target)...)
}

// passUndo checks a move of a rollback. Rules about the order of steps do not apply, because a
// rollback reverses that order. A freeze stops only a rollback that an operator has asked for: an
// automatic one is part of the change that began before the freeze.
func (w *world) passUndo(s *StepSpec, target string) (out []health.Finding) {
	if target == w.holder(w.State.clusters.Cluster(s.Cluster)) {
		return nil
	}
	about := w.affected(s, target)
	if w.e.RollbackBy != nil {
		out = w.freezes(about)
	}
	always := slices.DeleteFunc(slices.Clone(w.State.config.RecoveryConfig().Rules), func(r RuleSpec) bool { return r.Invariant != ConditionAtSite })
	return append(out, w.rules(always, about, s, target)...)
}

func (w *world) freezes(about []string) (out []health.Finding) {
	for _, name := range about {
		if w.State.clusters.Cluster(name).IsPrimaryDown() {
			continue
		}
		for _, f := range w.State.config.RecoveryConfig().FreezeFindings(name, w.Wall) {
			out = append(out, w.e.judged(f))
		}
	}
	return out
}

// rules checks those rules that apply to some clusters, and records the step as done.
func (w *world) rules(rules []RuleSpec, about []string, s *StepSpec, target string) (out []health.Finding) {
	check := func(beforeStep bool) {
		for _, r := range rules {
			applies := slices.ContainsFunc(about, func(name string) bool { return slices.Contains(r.Clusters, name) })
			if applies && beforeStep == (r.Precondition != "") {
				out = append(out, w.e.judged(w.rule(&r, s, target)))
			}
		}
	}
	out = w.strandedNeighbours(s, target)
	check(true)
	w.do(s, target)
	check(false)
	return out
}

// strandedNeighbours refuses a step that powers off a shared host, for each other cluster whose
// healthy primary runs there and has no successor.
func (w *world) strandedNeighbours(s *StepSpec, target string) (out []health.Finding) {
	host := w.poweredOffBy(s, target)
	if host == "" {
		return nil
	}
	onHost := slices.Collect(w.State.clusters.AffectedClusters("", host))
	if len(onHost) < 2 {
		return nil
	}
	for _, c := range onHost {
		primaryIsHere := w.State.LocateMember(c.Spec, w.holder(c)).Host == host
		if c.Name != s.Cluster && primaryIsHere && !w.hasSuccessor(c, host) {
			out = append(out, w.e.judged(no(cluster.RuleSharedHost,
				"%s also runs the healthy primary of %s, and no other member of %[2]s could be promoted. "+
					"Powering this host off would take %[2]s down", host, c.Name)))
		}
	}
	return out
}

func (w *world) hasSuccessor(c *cluster.Cluster, host string) bool {
	return slices.ContainsFunc(c.Spec.Members, func(m cluster.MemberSpec) bool {
		if m.Host == host || w.off[m.Host] {
			return false
		}
		handsOverEarlier := m.Name == w.State.holder(w.e, c)
		return handsOverEarlier || w.StandbyLag(c, m.Name).IneligibleReason == ""
	})
}

// isAtSite reports whether the primary of a cluster is certain to be running at a site.
func (w *world) isAtSite(c *cluster.Cluster, site string) (ok bool, status string) {
	primary := w.holder(c)
	if primary == "" {
		return false, "has no known primary"
	}
	if to := w.movingTo(c); to != "" && w.State.LocateMember(c.Spec, to).Site != site {
		return false, "is moving its primary to " + w.State.LocateMember(c.Spec, to).Site
	}
	at := w.State.LocateMember(c.Spec, primary)
	if w.off[at.Host] {
		return false, "is losing its primary on " + at.Host
	}
	return at.Site == site, "has its primary at " + at.Site
}

// movingTo returns the target of a move that this execution did not start, or "". A switchover can
// outlive the step that requested it.
func (w *world) movingTo(c *cluster.Cluster) string {
	run := c.CurrentTransition()
	_, movedHere := w.primary[c.Name]
	if run != nil && run.Kind == cluster.TransitionSwitchover && !movedHere && w.isOtherRequest(run.Request) {
		return run.To
	}
	return w.moving[c.Name]
}

func (w *world) isOtherRequest(id uint64) bool {
	return !slices.ContainsFunc(w.e.Steps, func(s *Step) bool { return s.Request == id && s.State == Running })
}
