package recovery

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
)

// stepGraph is the dependency graph of a plan's steps in one mode. It is used to find errors that
// involve several steps.
type stepGraph struct {
	checker
	path  string // path is the location of the plan in the configuration.
	plan  *PlanSpec
	mode  string
	steps []StepSpec // steps holds the steps of this mode, with their defaults filled in.
	// index maps a step ID to its position in steps.
	index map[string]int
	// predecessors maps a step ID to a bit set. Bit i is set if steps[i] always ends before that
	// step starts.
	predecessors map[string]*big.Int
	// timeouts maps a step ID to its configured timeout, which is 0 if the default applies.
	timeouts map[string]time.Duration
	// reported holds the errors that have been added. The graphs of all modes share it.
	reported map[string]bool
}

// checkStepGraph checks how the steps of a plan interact, in each mode. An error that occurs in
// several modes is reported once. Generated steps are checked only for their total duration.
func (c checker) checkStepGraph(path string, plan *PlanSpec) {
	reported := map[string]bool{}
	timeouts := map[string]time.Duration{}
	for _, step := range plan.Steps {
		timeouts[step.ID] = time.Duration(step.Timeout)
	}
	for _, mode := range []string{ModePlanned, ModeDrill, ModeFailover} {
		graph := stepGraph{
			checker:  c,
			path:     path,
			plan:     plan,
			mode:     mode,
			steps:    expandSteps(plan.effectiveSteps(c.config), mode),
			timeouts: timeouts,
			reported: reported,
		}
		graph.computePredecessors()
		graph.checkTargetDuration()
		if len(plan.Steps) == 0 {
			continue
		}
		for i := range graph.steps {
			step := &graph.steps[i]
			switch {
			case step.hasAction(StepDrain, DrainBegin):
				graph.checkDrain(step)
			case step.ChangesPrimary():
				graph.checkPrimaryChangeOrder(step)
			}
			graph.checkHostMajority(step)
		}
	}
}

// computePredecessors fills in index and predecessors. A step needs only earlier steps, so one pass
// finds all indirect dependencies.
func (w *stepGraph) computePredecessors() {
	w.index = map[string]int{}
	w.predecessors = map[string]*big.Int{}
	for i, s := range w.steps {
		bits := new(big.Int)
		for _, id := range s.Needs {
			bits.Or(bits, w.predecessors[id])
			bits.SetBit(bits, w.index[id], 1)
		}
		w.predecessors[s.ID] = bits
		w.index[s.ID] = i
	}
}

// addError adds an error for a step, or for the whole plan if s is nil. It skips an error that has
// already been reported for the same place.
func (w *stepGraph) addError(s *StepSpec, format string, args ...any) {
	path := w.path
	if i := slices.IndexFunc(w.plan.Steps, func(other StepSpec) bool { return s != nil && other.ID == s.ID }); i >= 0 {
		path = fmt.Sprintf("%s.steps[%d]", w.path, i)
	}
	if w.reported[path+format] {
		return
	}
	w.reported[path+format] = true
	suffix := ""
	if w.mode != ModePlanned {
		suffix = ". This error applies when the plan runs in mode `" + w.mode + "`"
	}
	w.Add(path, format+suffix, args...)
}

// runsAfter reports whether step a always starts after step b has ended.
func (w *stepGraph) runsAfter(a, b *StepSpec) bool {
	return w.predecessors[a.ID].Bit(w.index[b.ID]) == 1
}

// longestPath returns the duration of the critical path through the steps. durationOf returns the
// duration of one step.
func (w *stepGraph) longestPath(durationOf func(*StepSpec) time.Duration) (longest time.Duration) {
	ends := map[string]time.Duration{}
	for i := range w.steps {
		s := &w.steps[i]
		var start time.Duration
		for _, id := range s.Needs {
			start = max(start, ends[id])
		}
		ends[s.ID] = start + durationOf(s)
		longest = max(longest, ends[s.ID])
	}
	return longest
}

// allottedTime returns the time that the author of a plan allows for a step: its wait duration or
// its configured timeout. Time spent on approvals does not count. Neither does a default timeout,
// which only catches a hanging step and does not indicate how long the step takes.
func (w *stepGraph) allottedTime(s *StepSpec) time.Duration {
	switch {
	case s.Duration != 0:
		return time.Duration(s.Duration)
	case s.Kind == StepApprove:
		return 0
	}
	return w.timeouts[s.ID]
}

// checkTargetDuration adds an error if the critical path is longer than the plan's target duration.
func (w *stepGraph) checkTargetDuration() {
	total := w.longestPath(w.allottedTime)
	if objective := time.Duration(w.plan.TargetDuration); objective > 0 && total > objective {
		w.addError(nil, "the waits and timeouts of plan %q add up to %s. "+
			"The plan therefore exceeds its target_duration of %s. "+
			"Shorten the waits and timeouts, or raise `target_duration`",
			w.plan.Name, total, objective)
	}
}

// checkDrain checks the period in which a drain holds clients back. A later step must end the
// drain, no approval may be awaited in between, and the period must fit into the cluster's RTO.
func (w *stepGraph) checkDrain(begin *StepSpec) {
	i := slices.IndexFunc(w.steps, func(step StepSpec) bool {
		return step.hasAction(StepDrain, DrainEnd) && step.Endpoint == begin.Endpoint && w.runsAfter(&step, begin)
	})
	if i < 0 {
		w.addError(begin, "drain %q is never ended, so clients would wait forever. Add a later drain step with "+
			"`action: end` for endpoint %q", begin.ID, begin.Endpoint)
		return
	}
	end := &w.steps[i]
	blockedFor := w.longestPath(func(step *StepSpec) time.Duration {
		mayRunDuringDrain := w.runsAfter(end, step) && !w.runsAfter(begin, step)
		if step != begin && !mayRunDuringDrain {
			return 0
		}
		if step.Kind == StepApprove {
			w.addError(step, "approval step %q could run while clients are blocked by the drain step %q. "+
				"Clients would wait for the approval. "+
				"Move the approval step before the drain step", step.ID, begin.ID)
		}
		return w.allottedTime(step)
	})
	if spec := w.config.Cluster(begin.Cluster); spec != nil {
		if objectives := w.config.Objectives(spec); objectives.RTO > 0 && blockedFor > objectives.RTO {
			w.addError(begin, "drain %q could block clients for %s, but the RTO of cluster %s is %s. "+
				"Shorten the waits and timeouts of the steps that run during the drain",
				begin.ID, blockedFor, spec.Name, objectives.RTO)
		}
	}
}

// checkPrimaryChangeOrder checks a switchover or failover against the other ones. Two changes of
// the same cluster must not run in parallel. If the plan also changes a cluster that this one
// depends on, that change must come first.
func (w *stepGraph) checkPrimaryChangeOrder(step *StepSpec) {
	changedBefore := map[string]bool{} // These clusters get their new primary before step starts.
	for i := range w.steps {
		if other := &w.steps[i]; other.ChangesPrimary() && w.runsAfter(step, other) {
			changedBefore[other.Cluster] = true
		}
	}
	dependencies := transitiveDependencies(w.config, step.Cluster)
	for i := range w.steps {
		switch other := &w.steps[i]; {
		case !other.ChangesPrimary() || other == step || w.runsAfter(step, other):
		case other.Cluster == step.Cluster && !w.runsAfter(other, step):
			w.addError(step,
				"steps %q and %q conflict. They would change the primary of cluster %q at the same time. Use `needs` "+
					"to order them",
				step.ID, other.ID, step.Cluster)
			return
		case dependencies[other.Cluster] && !changedBefore[other.Cluster]:
			w.addError(step, "cluster %q depends on %q. Step %q must therefore list step %q in "+
				"`needs`", step.Cluster, other.Cluster, step.ID, other.ID)
			changedBefore[other.Cluster] = true
		}
	}
}

// checkHostMajority adds an error if more than half of a cluster's hosts may be off after a step
// has powered one off. Exactly half is allowed, because the witnesses break the tie.
func (w *stepGraph) checkHostMajority(s *StepSpec) {
	if !s.MayPowerOff() {
		return
	}
	names := []string{s.Cluster}
	if s.Kind != StepFailover {
		names = clustersOn(w.config, w.plan.Clusters, s.Host)
	}
	for _, name := range names {
		spec := w.config.Cluster(name)
		if spec == nil {
			continue
		}
		if off := w.hostsOffAfter(s, spec); 2*len(off) > len(spec.Members) {
			hosts := textutil.JoinFirst(textutil.SortedKeys(off), 5)
			w.addError(s, "step %q could leave most hosts of cluster %q powered off. %d of %d hosts would be off: "+
				"%s. Add an earlier fence step that powers a host back on",
				s.ID, name, len(off), len(spec.Members), hosts)
		}
	}
}

// hostsOffAfter returns the hosts of a cluster that may be off when step has ended. It counts each
// power-off that does not certainly come later, unless a power-on certainly reverses it before
// step. The host that a failover powers off is not known in advance, so a description stands in for
// it.
func (w *stepGraph) hostsOffAfter(step *StepSpec, spec *cluster.ClusterSpec) map[string]bool {
	var earlierPowerOns []*StepSpec
	for i := range w.steps {
		if other := &w.steps[i]; other.hasAction(StepFence, FenceOn) && w.runsAfter(step, other) {
			earlierPowerOns = append(earlierPowerOns, other)
		}
	}
	off := map[string]bool{}
	for i := range w.steps {
		other := &w.steps[i]
		fencesMember := other.hasAction(StepFence, FenceOff) && spec.MemberOn(other.Host) != nil
		fencesPrimary := other.Kind == StepFailover && other.Cluster == spec.Name
		if !fencesMember && !fencesPrimary || w.runsAfter(other, step) {
			continue
		}
		isReversed := slices.ContainsFunc(earlierPowerOns, func(powerOn *StepSpec) bool {
			mayBeSameHost := powerOn.Host == other.Host || fencesPrimary && spec.MemberOn(powerOn.Host) != nil
			return mayBeSameHost && w.runsAfter(powerOn, other)
		})
		if !isReversed {
			off[cmp.Or(other.Host, "whichever host step `"+other.ID+"` fences")] = true
		}
	}
	return off
}
