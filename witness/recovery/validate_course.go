package recovery

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
)

// course is the steps of a plan in one mode, with what surely comes before each.
type course struct {
	checker
	plan   *PlanSpec
	steps  []StepSpec
	before map[string]*big.Int // by id: a bit for the place of each step that has ended by then
	place  map[string]int
	limits map[string]time.Duration // as they are written
	add    func(s *StepSpec, format string, args ...any)
}

// course checks a plan as a whole, in each mode. A fault that several modes have is told once.
func (c checker) course(at string, p *PlanSpec) {
	told, limits := map[string]bool{}, map[string]time.Duration{}
	for _, s := range p.Steps {
		limits[s.ID] = time.Duration(s.Timeout)
	}
	for _, mode := range []string{ModePlanned, ModeDrill, ModeFailover} {
		w := course{checker: c, plan: p, steps: written(p.steps(c.config), mode), before: map[string]*big.Int{}, place: map[string]int{}, limits: limits}
		w.add = func(s *StepSpec, format string, args ...any) {
			path := at
			if i := slices.IndexFunc(p.Steps, func(o StepSpec) bool { return s != nil && o.ID == s.ID }); i >= 0 {
				path = fmt.Sprintf("%s.steps[%d]", at, i)
			}
			if !told[path+format] {
				told[path+format] = true
				c.Add(path, format+textutil.Either(mode == ModePlanned, "", " (in mode "+mode+")"), args...)
			}
		}
		for i, s := range w.steps {
			all := new(big.Int)
			for _, id := range s.Needs {
				all.SetBit(all.Or(all, w.before[id]), w.place[id], 1)
			}
			w.before[s.ID], w.place[s.ID] = all, i
		}
		w.length()
		for i := 0; i < len(w.steps) && len(p.Steps) > 0; i++ {
			switch s := &w.steps[i]; {
			case s.is(StepDrain, DrainBegin):
				w.drain(s)
			case s.ChangesPrimary():
				w.order(s)
			}
			w.majority(&w.steps[i])
		}
	}
}

func (w *course) follows(a, b *StepSpec) bool { return w.before[a.ID].Bit(w.place[b.ID]) == 1 }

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
	return cmp.Or(time.Duration(s.Duration), textutil.Either(s.Kind == StepApprove, 0, w.limits[s.ID]))
}

func (w *course) length() {
	if takes, objective := w.longest(w.allowed), time.Duration(w.plan.TargetDuration); objective > 0 && takes > objective {
		w.add(nil, "the waits and timeouts of plan %q add up to %s, which exceeds its target_duration of %s. "+
			"Shorten them, or raise `target_duration`", w.plan.Name, takes, objective)
	}
}

// drain checks the time in which clients are held back.
func (w *course) drain(begin *StepSpec) {
	i := slices.IndexFunc(w.steps, func(s StepSpec) bool {
		return s.is(StepDrain, DrainEnd) && s.Endpoint == begin.Endpoint && w.follows(&s, begin)
	})
	if i < 0 {
		w.add(begin, "drain %q is never ended, so clients would wait forever. Add a later drain step with `action: end` for endpoint %q", begin.ID, begin.Endpoint)
		return
	}
	end := &w.steps[i]
	held := w.longest(func(s *StepSpec) time.Duration {
		if s != begin && (!w.follows(end, s) || w.follows(begin, s)) {
			return 0
		}
		if s.Kind == StepApprove {
			w.add(s, "approval step %q is inside drain %q, so clients would wait for the approval. Move the step before the drain", s.ID, begin.ID)
		}
		return w.allowed(s)
	})
	if spec := w.config.Cluster(begin.Cluster); spec != nil {
		if o := w.config.Objectives(spec); o.RTO > 0 && held > o.RTO {
			w.add(begin, "drain %q could block clients for %s, but the RTO of tier %s is %s. "+
				"Shorten the waits and timeouts of the steps that run during the drain", begin.ID, held, o.Tier, o.RTO)
		}
	}
}

// order checks a move against the other moves.
func (w *course) order(s *StepSpec) {
	first := map[string]bool{} // the clusters that have moved by then
	for i := range w.steps {
		if o := &w.steps[i]; o.ChangesPrimary() && w.follows(s, o) {
			first[o.Cluster] = true
		}
	}
	needs := dependencies(w.config, s.Cluster)
	for i := range w.steps {
		switch o := &w.steps[i]; {
		case !o.ChangesPrimary() || o == s || w.follows(s, o):
		case o.Cluster == s.Cluster && !w.follows(o, s):
			w.add(s, "steps %q and %q would change the primary of cluster %q at the same time. Use `needs` to order them", s.ID, o.ID, s.Cluster)
			return
		case needs[o.Cluster] && !first[o.Cluster]:
			w.add(s, "cluster %q depends on %q, so step %q must list %q in `needs`. Cluster %[2]q must get its new primary first", s.Cluster, o.Cluster, s.ID, o.ID)
			first[o.Cluster] = true
		}
	}
}

// majority counts the hosts of each cluster that may be off when a step has powered one off. The half may go: the witnesses break the tie.
func (w *course) majority(s *StepSpec) {
	if !s.is(StepFence, FenceOff) && s.Kind != StepFailover {
		return
	}
	var ons []*StepSpec // before it
	for i := range w.steps {
		if on := &w.steps[i]; on.is(StepFence, FenceOn) && w.follows(s, on) {
			ons = append(ons, on)
		}
	}
	for _, name := range textutil.Either(s.Kind == StepFailover, []string{s.Cluster}, clustersOn(w.config, w.plan.Clusters, s.Host)) {
		spec, off := w.config.Cluster(name), map[string]bool{}
		for i := 0; i < len(w.steps) && spec != nil; i++ {
			o := &w.steps[i]
			cuts := o.is(StepFence, FenceOff) && spec.MemberOn(o.Host) != nil || o.Kind == StepFailover && o.Cluster == name
			if cuts && !w.follows(o, s) && !slices.ContainsFunc(ons, func(on *StepSpec) bool {
				return (on.Host == o.Host || o.Kind == StepFailover && spec.MemberOn(on.Host) != nil) && w.follows(on, o)
			}) {
				off[cmp.Or(o.Host, "the primary in step "+o.ID)] = true
			}
		}
		if spec != nil && 2*len(off) > len(spec.Members) {
			w.add(s, "step %q could leave most hosts of cluster %q powered off: %d of %d hosts (%s). "+
				"Power a host on again before this step", s.ID, name, len(off), len(spec.Members), textutil.JoinFirst(textutil.SortedKeys(off), 5))
		}
	}
}
