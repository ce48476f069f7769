package cluster

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// CheckDecision refuses a plan that is stale or unsafe in state s. It runs inside
// Apply, on every witness, and stays small: the rules of Decide may change
// between versions, these may not.
func (s *Registry) CheckDecision(p *Decision) *entry.Error {
	var c *Cluster
	if p.Cluster != "" {
		if c = s.Cluster(p.Cluster); c == nil {
			return entry.Errorf(entry.CodeConflict, "the Raft leader's decision was discarded, because cluster %s is not configured", p.Cluster)
		}
		// Compare and swap: whatever a rule has read of the cluster raises its version when it changes.
		if p.ClusterVersion != c.Version || p.Epoch != c.Epoch {
			return entry.Errorf(entry.CodeConflict,
				"the Raft leader's decision for %s is outdated and was discarded. "+
					"It was made for version %d and epoch %d, but the cluster is at version %d and epoch %d",
				c.Name, p.ClusterVersion, p.Epoch, c.Version, c.Epoch)
		}
	}
	if p.Request != 0 {
		if err := checkRequest(s, p); err != nil {
			return err
		}
	}
	if err := checkForm(s, c, p); err != nil {
		return err
	}
	for i := range p.Actions {
		if err := checkItem(s, c, p, &p.Actions[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkForm refuses plans that say nothing, or two things at once. The items of
// a plan are checked on one state, so no item may change what another rests on.
func checkForm(s *Registry, c *Cluster, p *Decision) *entry.Error {
	answer := p.Refuse || p.JoinAction != "" || p.AwaitApproval
	switch {
	case answer && (p.Request == 0 || len(p.Actions) > 0):
		return entry.Errorf(entry.CodeInvalid,
			"the Raft leader's decision is invalid. It refuses or merges a request, "+
				"but has no request ID or also starts an action. Report this as a bug")
	case !answer && len(p.Actions) == 0 && (p.Request != 0 || c == nil):
		return entry.Errorf(entry.CodeInvalid, "the Raft leader's decision is invalid. It has no action and answers no request")
	}
	if p.JoinAction != "" {
		if a := s.Action(p.JoinAction); a == nil || a.Outcome != OutcomePending {
			return entry.Errorf(entry.CodeConflict, "cannot merge the request into power action %s, which has already ended", p.JoinAction)
		}
	}
	for i := range p.Actions {
		for j := range i {
			if p.Actions[i].Host == p.Actions[j].Host || p.Actions[i].Host == "" || p.Actions[i].Kind == ActionRelease {
				return entry.Errorf(entry.CodeInvalid,
					"the Raft leader's decision is invalid. It contains actions that cannot run together, "+
						"such as two actions on one host. Report this as a bug")
			}
		}
	}
	return nil
}

// checkRequest refuses an answer to a request that has one, and a plan that skips the second person or the vote. Both were
// judged by the leader, but on a state that may be some entries older.
func checkRequest(s *Registry, p *Decision) *entry.Error {
	if _, ok := s.openRequests.Get(p.Request); !ok {
		return entry.Errorf(entry.CodeConflict, "request %d has already ended", p.Request)
	}
	// An action that only changes hands was judged when it was planned, and its request is running already.
	replaces := len(p.Actions) > 0 && p.Actions[0].Replaces != ""
	r := s.Request(p.Request)
	rule, why := s.tooLate(r, s.Now)
	late := rule != "" && (r.Deadline != 0 || s.recheck(r) != nil)
	withdraws := p.Refuse && r.Effect() == api.EffectPending
	switch {
	case late && !p.Refuse && !replaces: // the leader has stalled since it decided
		return entry.Errorf(entry.CodeConflict, "cannot start request %d: %s", r.ID, why)
	case r.Status != StatusPending && !replaces && !withdraws:
		return entry.Errorf(entry.CodeConflict, "request %d has already been accepted or refused", p.Request)
	case p.AwaitApproval && !s.wantsApproval(r):
		return entry.Unsafef("request %d does not need approval", p.Request)
	case len(p.Actions) > 0 && !replaces && s.wantsApproval(r):
		return entry.Unsafef("request %d needs approval from a second user", p.Request)
	case (len(p.Actions) > 0 && !replaces || p.JoinAction != "") && r.Requester != "" && r.PowerOffAction == "":
		if ok, f := ruleVote(s, r); !ok {
			return entry.Unsafef("%s", f.Text)
		}
	}
	return nil
}

// checkItem refuses one action whose cause the state does not show. A switchover always needs a request.
func checkItem(s *Registry, c *Cluster, p *Decision, item *PlannedAction) *entry.Error {
	switch item.Kind {
	case ActionFenceOff:
		return checkFence(s, c, p, item)
	case ActionFenceOn:
		if p.Request == 0 {
			if err := checkAutoPowerOn(s, item); err != nil {
				return err
			}
		} else if !asked(s, p, item) {
			return entry.Unsafef("the power-on was not started, because it does not match the request")
		}
		if item.RevokeLease {
			return entry.Unsafef("the Raft leader's decision is invalid, because a power-on cannot revoke a lease")
		}
		// An on that overtakes the off would make the proof one about a machine that is running again.
		if s.pendingFenceOf(item.Host) != nil {
			return entry.Unsafef("cannot power %s on yet. A failover is waiting for confirmation that it is off", item.Host)
		}
		return checkAction(s, item)
	case ActionRelease:
		return checkRelease(s, c, item)
	case ActionRevoke:
		return checkRevoke(s, c)
	case ActionSwitchover:
		if c != nil && p.Request != 0 && asked(s, p, item) && s.Request(p.Request).acceptsLoss(c) && c.LacksLivePrimary() {
			return nil
		}
		if c == nil || p.Request == 0 || !asked(s, p, item) || c.PendingFence != nil || c.Primary != item.Member || c.CurrentTransition() != nil {
			return entry.Unsafef("the switchover was not started. It requires a request, a running primary, " +
				"and no other failover or switchover in progress")
		}
		return nil
	case ActionSelfFenced:
		return checkSelfFenced(s, c, p, item)
	case RequestConfirmOff:
		if p.Request == 0 || !asked(s, p, item) || s.HostSpec(item.Host) == nil {
			return entry.Unsafef("no operator has confirmed that %s is off", item.Host)
		}
		return nil
	}
	return entry.Errorf(entry.CodeInvalid, "unknown action %q", item.Kind)
}

// asked says whether the request of a plan, which is open, asks for the item.
// A reboot asks for two things, one after the other: off until that is proven, then on.
func asked(s *Registry, p *Decision, item *PlannedAction) bool {
	r := s.Request(p.Request)
	reboots := r.Kind == RequestReboot && (item.Kind == ActionFenceOff && r.PowerOffAction == "" || item.Kind == ActionFenceOn && r.PowerOffAction != "")
	if r.Kind != item.Kind && !reboots {
		return false
	}
	if item.Kind == ActionSwitchover {
		return r.Cluster == p.Cluster
	}
	return r.Host == item.Host
}

// checkAction refuses a second action on a host while one is pending.
// Devices do not order what they are told: an on and an off at the same time could end either way.
func checkAction(s *Registry, item *PlannedAction) *entry.Error {
	if s.HostSpec(item.Host) == nil {
		return entry.Errorf(entry.CodeConflict, "host %s is not configured", item.Host)
	}
	for id := range s.pendingActions.All() {
		if a := s.Action(id); a.Host == item.Host && id != item.Replaces {
			return entry.Errorf(entry.CodeConflict, "another power action (%s) on %s is still pending", id, item.Host)
		}
	}
	return nil
}

// checkFence refuses a power-off without a cause that the state itself shows.
func checkFence(s *Registry, c *Cluster, p *Decision, item *PlannedAction) *entry.Error {
	if err := checkAction(s, item); err != nil {
		return err
	}
	if p.Request != 0 {
		if item.RevokeLease || !asked(s, p, item) {
			return entry.Unsafef("the power-off was not started, because it does not match request %d", p.Request)
		}
		return checkAsked(s, p, item) // asked for by name, and judged by the rules that it may override
	}
	if c == nil {
		return entry.Unsafef("%s is not powered off, because no request or failover requires that", item.Host)
	}
	if c.FormerPrimaryOn(item.Host) != nil {
		return checkFormerFence(s, c, item)
	}
	return c.kind.CheckFence(s, c, p, item)
}

// checkAsked looks once more at the caps on a power-off that somebody asked
// for: between the decision and its entry another one may have been planned.
func checkAsked(s *Registry, p *Decision, item *PlannedAction) *entry.Error {
	if item.Replaces != "" {
		return nil
	}
	for c := range s.AffectedClusters("", item.Host) {
		if ok, f := CheckBlastRadius(s, c, item.Host); !ok && !s.Request(p.Request).Overrides(f.Rule) {
			return entry.Unsafef("%s", f.Text)
		}
	}
	return nil
}
