package sim

import (
	"errors"
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// This file checks the invariants of Options.Leases. The checks are about the machines that accept
// writes, and use the simulator's own records of permissions, change freezes and the operators'
// intentions.

// intent is what an operator knew and asked for when making a request or starting a plan.
type intent struct {
	operator *operator
	override []string
	// epochs identifies the primary of each service that the operator saw.
	epochs map[*service]uint64
}

func (in *intent) overridesFreeze() bool { return slices.Contains(in.override, "freeze."+freezeName) }

// intentOf returns the intent behind a request, or behind the plan execution that made the request.
func (w *world) intentOf(r *cluster.Request) *intent {
	if r.Execution != 0 {
		return w.intents[r.Execution]
	}
	return w.intents[r.ID]
}

func (a *agent) acceptsWrites() bool { return a.role == driver.RolePrimary }

// checkServicePromotion runs when a service starts to accept writes. It checks that no other agent
// of the service accepts writes (split-brain), and that plans have not moved all services under the
// placement rule away from the home site.
//
// That rule requires that one of its services stays at the home site. plannedExit is the machine to
// which a plan has last moved a service from there. A service that leaves in a failover does not
// break the rule.
func (w *world) checkServicePromotion(promoted *agent) {
	w.report.Promotions++
	s := promoted.service
	for _, other := range s.agents {
		if other != promoted && other.acceptsWrites() {
			w.reportViolation("split-brain: %s accepts writes while %s does", promoted, other)
		}
	}
	if s.plannedExit != promoted.host {
		s.plannedExit = nil
	}
	mayBeHome := func(s *service) bool {
		return s.underRule && (s.plannedExit == nil || s.findWriter() != s.plannedExit)
	}
	if s.underRule && !slices.ContainsFunc(w.services, mayBeHome) {
		w.reportViolation("broken rule: plans have moved both %s and %s away from %s",
			w.services[0].name, w.services[1].name, homeSite)
	}
}

// checkServices checks a committed entry that starts a power-off or a switchover, and updates the
// simulator's records for other entries that affect the services.
func (w *world) checkServices(prev, next *witness.State, e *logEntry) {
	if e.res.Err != nil {
		return
	}
	w.forgetFailedMoves(prev, next)
	switch cmd := e.cmd.(type) {
	case cluster.StartAction:
		// A cancelable action has not sent a command to a device yet, and this entry allows it to.
		if a := prev.Action(cmd.Action); a.Cancelable && a.Kind == cluster.ActionFenceOff {
			w.checkRequestedPowerOff(next, a)
		}
	case cluster.DecisionCmd:
		for _, item := range cmd.Decision.Actions {
			if item.Kind == cluster.ActionSwitchover {
				w.checkSwitchover(prev.Request(cmd.Decision.Request), w.hostNamed(item.To))
			}
		}
	case recovery.StartStep:
		// A plan that brings a service home may allow another service to leave.
		step := next.Execution(cmd.Execution).Step(cmd.Step)
		// The step has not begun if this entry stopped its execution.
		if step.Dispatched && step.ChangesPrimary() && w.hostNamed(step.Target).site == homeSite {
			w.serviceNamed(step.Cluster).plannedExit = nil
		}
	case cluster.ActionResult:
		if a := next.Action(cmd.Action); a.Kind == cluster.ActionFenceOff && a.Outcome == cluster.OutcomeConfirmed {
			w.report.Fences++
		}
	case host.Observe:
		w.noteSignOfLife(prev, cmd)
	}
}

// forgetFailedMoves drops the planned move of a service if its primary has lost the lease before the
// move, or if a machine other than the target was promoted. The switchover has then failed, even if a
// later failover promotes the target.
func (w *world) forgetFailedMoves(prev, next *witness.State) {
	for _, s := range w.services {
		if s.plannedExit == nil {
			continue
		}
		c := next.Cluster(s.name)
		isPromotion := c.Epoch != prev.Cluster(s.name).Epoch
		if (c.PendingFence != nil || isPromotion) && c.PrimaryHost != s.plannedExit.name {
			s.plannedExit = nil
		}
	}
}

// checkSwitchover runs at the entry that tells the primary to step down. It checks that the
// operator still has permission and that no freeze forbids the switchover. It also records a move
// away from the home site.
func (w *world) checkSwitchover(r *cluster.Request, to *machine) {
	s, in := w.serviceNamed(r.Cluster), w.intentOf(r)
	switch {
	case !in.operator.mayChange(s):
		w.reportViolation("no permission: %s is moved for %s", s.name, in.operator.name)
	case s.frozen && !in.overridesFreeze():
		w.reportViolation("broken freeze: %s is moved for %s", s.name, in.operator.name)
	}
	from := s.findWriter()
	if from != nil && from.site == homeSite && to.site != homeSite {
		s.plannedExit = to
	}
}

// checkRequestedPowerOff checks a power-off at the entry after which the device gets its command.
// Several requests can share a power-off, and one that justifies it is enough.
func (w *world) checkRequestedPowerOff(state *witness.State, action *cluster.Action) {
	var objections []error
	for _, r := range state.Requests() {
		if r.Action != action.ID || !r.IsOpen() {
			continue
		}
		objection := w.checkPowerOffJustified(state, w.hostNamed(action.Host), r)
		if objection == nil {
			return
		}
		objections = append(objections, objection)
	}
	if len(objections) > 0 {
		w.reportViolation("%v", errors.Join(objections...))
	}
}

// checkPowerOffJustified returns an error if a request does not justify powering the host off now.
// For each primary on the host, the operator must have permission, no freeze may apply, and the
// epoch (the count of promotions) must be the one that the operator saw.
func (w *world) checkPowerOffJustified(state *witness.State, h *machine, r *cluster.Request) error {
	in := w.intentOf(r)
	what := fmt.Sprintf("%s is powered off for request %d of %s", h.name, r.ID, in.operator.name)
	if in.operator.scope == scopeNone {
		return fmt.Errorf("no permission: %s, whose roles were revoked", what)
	}
	for _, a := range h.agents {
		s := a.service
		c := state.Cluster(s.name)
		if !a.acceptsWrites() || c.LacksLivePrimary() {
			continue
		}
		switch {
		case !in.operator.mayChange(s):
			return fmt.Errorf("no permission: %s, and is the primary of %s", what, s.name)
		case s.frozen && !in.overridesFreeze():
			return fmt.Errorf("broken freeze: %s, and is the primary of %s", what, s.name)
		case c.Epoch != in.epochs[s]:
			return fmt.Errorf("needless power-off: %s, and has become the primary of %s since", what, s.name)
		}
	}
	return nil
}

// servicesSettled reports whether each service accepts writes on the host that the witnesses name,
// and no running host is still being falsely reported as off (see fakePowerOff). A run counts as
// recovered from its faults only if this is true.
func (w *world) servicesSettled() bool {
	for _, s := range w.services {
		c, writer := w.state.Cluster(s.name), s.findWriter()
		if c.LacksLivePrimary() || writer == nil || writer.name != c.PrimaryHost {
			return false
		}
	}
	return w.fakedOff == nil
}
