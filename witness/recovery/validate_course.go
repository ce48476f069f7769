package recovery

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"quorate/witness/words"
)

// course is the steps of a plan in one mode, with what surely comes before each.
type course struct {
	checker
	plan   *PlanSpec
	steps  []StepSpec
	before map[string]map[string]bool
	add    func(s *StepSpec, format string, args ...any)
}

// course checks a plan as a whole, in each mode. A fault that several modes have is told once.
func (c checker) course(at string, p *PlanSpec) {
	told := map[string]bool{}
	for _, mode := range []string{ModePlanned, ModeDrill, ModeFailover} {
		w := course{checker: c, plan: p, steps: written(p.steps(c.config), mode), before: map[string]map[string]bool{}}
		w.add = func(s *StepSpec, format string, args ...any) {
			path := at
			if i := slices.IndexFunc(p.Steps, func(o StepSpec) bool { return s != nil && o.ID == s.ID }); i >= 0 {
				path = fmt.Sprintf("%s.steps[%d]", at, i)
			}
			if !told[path+format] {
				told[path+format] = true
				c.Add(path, format+words.Either(mode == ModePlanned, "", " (in mode "+mode+")"), args...)
			}
		}
		for _, s := range w.steps {
			all := map[string]bool{}
			for _, id := range s.Needs {
				maps.Copy(all, w.before[id])
				all[id] = true
			}
			w.before[s.ID] = all
		}
		w.length()
		for i := 0; i < len(w.steps) && len(p.Steps) > 0; i++ {
			switch s := &w.steps[i]; {
			case s.is(StepDrain, DrainBegin):
				w.drain(s)
			case s.Moves():
				w.order(s)
			}
			w.majority(&w.steps[i])
		}
	}
}

func (w *course) follows(a, b *StepSpec) bool { return w.before[a.ID][b.ID] }

// longest returns how long the slowest way through the steps takes, if each takes so long.
func (w *course) longest(takes func(*StepSpec) time.Duration) (most time.Duration) {
	ends := map[string]time.Duration{}
	for i := range w.steps {
		s, begins := &w.steps[i], time.Duration(0)
		for _, id := range s.Needs {
			begins = max(begins, ends[id])
		}
		ends[s.ID] = begins + takes(s)
		most = max(most, ends[s.ID])
	}
	return most
}

// allowed is the time that the author of a plan gives a step: its wait, or the time limit that they wrote. A default is for
// what hangs, and says nothing of how long a step takes.
func (w *course) allowed(s *StepSpec) time.Duration {
	i := slices.IndexFunc(w.plan.Steps, func(o StepSpec) bool { return o.ID == s.ID })
	switch {
	case s.For > 0:
		return time.Duration(s.For)
	case i < 0 || s.Kind == StepApprove:
		return 0
	}
	return time.Duration(w.plan.Steps[i].Timeout)
}

func (w *course) length() {
	if takes, objective := w.longest(w.allowed), time.Duration(w.plan.Objective); objective > 0 && takes > objective {
		w.add(nil, "plan %q may last %s by its waits and time limits, longer than its objective of %s", w.plan.Name, takes, objective)
	}
}

// drain checks the time in which clients are held back.
func (w *course) drain(begin *StepSpec) {
	i := slices.IndexFunc(w.steps, func(s StepSpec) bool {
		return s.is(StepDrain, DrainEnd) && s.Endpoint == begin.Endpoint && w.follows(&s, begin)
	})
	if i < 0 {
		w.add(begin, "drain %q has no end: clients would wait for ever; add a step with action: end for endpoint %q after it", begin.ID, begin.Endpoint)
		return
	}
	end := &w.steps[i]
	held := w.longest(func(s *StepSpec) time.Duration {
		if s != begin && (!w.follows(end, s) || w.follows(begin, s)) {
			return 0
		}
		if s.Kind == StepApprove {
			w.add(s, "gate %q stands within drain %q: clients would wait for people; put it before", s.ID, begin.ID)
		}
		return w.allowed(s)
	})
	if spec := w.config.Cluster(begin.Cluster); spec != nil {
		if o := w.config.Objectives(spec); o.RTO > 0 && held > o.RTO {
			w.add(begin, "drain %q may hold clients back for %s by its waits and time limits; the rto of tier %s is %s", begin.ID, held, o.Tier, o.RTO)
		}
	}
}

// order checks a move against the other moves.
func (w *course) order(s *StepSpec) {
	needs := dependencies(w.config, s.Cluster)
	for i := range w.steps {
		switch o := &w.steps[i]; {
		case !o.Moves() || o == s || w.follows(s, o):
		case o.Cluster == s.Cluster && !w.follows(o, s):
			w.add(s, "steps %q and %q would move cluster %q at the same time: let one need the other", s.ID, o.ID, s.Cluster)
		case needs[o.Cluster] && !slices.ContainsFunc(w.steps, func(p StepSpec) bool { return p.Moves() && p.Cluster == o.Cluster && w.follows(s, &p) }):
			w.add(s, "cluster %q depends on %q: step %q has to need %q", s.Cluster, o.Cluster, s.ID, o.ID)
		}
	}
}

// majority counts the hosts of each cluster that may be off when a step has powered one off. The half may go: the witnesses break the tie.
func (w *course) majority(s *StepSpec) {
	if !s.is(StepFence, FenceOff) && s.Kind != StepFailover {
		return
	}
	for _, name := range words.Either(s.Kind == StepFailover, []string{s.Cluster}, clustersOn(w.config, w.plan.Clusters, s.Host)) {
		spec, off := w.config.Cluster(name), map[string]bool{}
		for i := 0; i < len(w.steps) && spec != nil; i++ {
			o := &w.steps[i]
			onAgain := slices.ContainsFunc(w.steps, func(on StepSpec) bool {
				return on.is(StepFence, FenceOn) && (on.Host == o.Host || o.Kind == StepFailover && spec.MemberOn(on.Host) != nil) && w.follows(&on, o) && w.follows(s, &on)
			})
			switch {
			case w.follows(o, s) || onAgain:
			case o.is(StepFence, FenceOff) && spec.MemberOn(o.Host) != nil:
				off[o.Host] = true
			case o.Kind == StepFailover && o.Cluster == name:
				off["the holder at "+o.ID] = true
			}
		}
		if spec != nil && 2*len(off) > len(spec.Members) {
			w.add(s, "step %q would take the majority of cluster %q away: %d of its %d hosts may be off then (%s)", s.ID, name, len(off), len(spec.Members), words.Some(words.SortedKeys(off), 5))
		}
	}
}
