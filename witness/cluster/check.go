package cluster

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// CheckDecision returns an error if a decision of the Raft leader is stale or unsafe in the current
// state.
//
// It runs inside Apply on every witness, because the leader may have decided on an older state. It
// is deliberately small: the rules with which the leader decides may change between versions, but
// these checks must not.
func (s *Registry) CheckDecision(decision *Decision) *entry.Error {
	var c *Cluster
	if decision.Cluster != "" {
		if c = s.Cluster(decision.Cluster); c == nil {
			return entry.Errorf(entry.CodeConflict,
				"the witnesses discarded a decision of the Raft leader, because cluster %s is not configured",
				decision.Cluster)
		}
		// This is a compare-and-swap. The cluster's version increases whenever an input of the
		// decision rules changes.
		if decision.ClusterVersion != c.Version || decision.Epoch != c.Epoch {
			return entry.Errorf(entry.CodeConflict,
				"a planned step was discarded, because cluster %s changed in the meantime. "+
					"You do not need to do anything. "+
					"The cluster went from version %d (epoch %d) to version %d (epoch %d)",
				c.Name, decision.ClusterVersion, decision.Epoch, c.Version, c.Epoch)
		}
	}
	if decision.Request != 0 {
		if err := checkDecisionRequest(s, decision); err != nil {
			return err
		}
	}
	if err := checkDecisionShape(s, c, decision); err != nil {
		return err
	}
	for i := range decision.Actions {
		if err := checkPlannedAction(s, c, decision, &decision.Actions[i]); err != nil {
			return err
		}
	}
	return nil
}

// checkDecisionShape refuses a decision that is empty or contradicts itself. All actions of a
// decision are checked against the same state, so no action may change a fact that another one
// depends on. The cluster c is nil if the decision names none.
func checkDecisionShape(s *Registry, c *Cluster, decision *Decision) *entry.Error {
	answersRequest := decision.Refuse || decision.JoinAction != "" || decision.AwaitApproval
	// A decision without actions may also record why nothing is done for a cluster.
	recordsInaction := decision.Request == 0 && c != nil
	switch {
	case answersRequest && (decision.Request == 0 || len(decision.Actions) > 0):
		return entry.Errorf(entry.CodeInvalid,
			"internal error: the witnesses discarded an invalid decision about a request. Report this as a bug. "+
				"Details: the decision has no request ID, or has an unexpected action")
	case !answersRequest && len(decision.Actions) == 0 && !recordsInaction:
		return entry.Errorf(entry.CodeInvalid,
			"internal error: the planned step contains no action. Report this as a bug")
	}
	if decision.JoinAction != "" {
		if a := s.Action(decision.JoinAction); a == nil || a.Outcome != OutcomePending {
			return entry.Errorf(entry.CodeConflict,
				"request %[2]d was about to wait for power action %[1]s, but that action has already ended. The "+
					"request will be evaluated again automatically",
				decision.JoinAction, decision.Request)
		}
	}
	for i := range decision.Actions {
		for j := range i {
			later := &decision.Actions[i]
			earlier := &decision.Actions[j]
			// Every action but the first must name a host of its own, and must not release the
			// primary.
			if later.Host == earlier.Host || later.Host == "" || later.Kind == ActionRelease {
				return entry.Errorf(entry.CodeInvalid,
					"internal error: the planned step contains actions that cannot run together. Report this as a "+
						"bug")
			}
		}
	}
	return nil
}

// checkDecisionRequest refuses a decision about a request that has already been answered or may no
// longer start, and a decision that skips the approval or the requester's vote. The vote shows that
// the requester is in the active partition of its cluster. The Raft leader has evaluated these
// rules too, but on a state that may be several entries older.
func checkDecisionRequest(s *Registry, decision *Decision) *entry.Error {
	if _, ok := s.openRequests.Get(decision.Request); !ok {
		return entry.Errorf(entry.CodeConflict, "request %d has already ended", decision.Request)
	}
	// An action that only gets a new executor was checked when it was first decided, and its
	// request is already running.
	replaces := len(decision.Actions) > 0 && decision.Actions[0].Replaces != ""
	r := s.Request(decision.Request)
	// startRefusal names the rule by which the request may no longer start, for example because it
	// has timed out. It is enforced here only if the request has a deadline, or if its target, its
	// permissions or its requester's vote have changed (recheckRequest).
	rule, reason := s.startRefusal(r, s.Now)
	mustNotStart := rule != "" && (r.Deadline != 0 || s.recheckRequest(r) != nil)
	// A request that was already accepted may still be refused while no fence device has received a
	// command for it.
	withdraws := decision.Refuse && r.Effect() == api.EffectPending
	startsAction := len(decision.Actions) > 0 && !replaces
	// The power-on of a reboot follows its confirmed power-off even if the vote has moved.
	needsVote := r.Requester != "" && r.PowerOffAction == ""
	switch {
	case mustNotStart && !decision.Refuse && !replaces: // The Raft leader has stalled since it decided.
		return entry.Errorf(entry.CodeConflict, "cannot start request %d: %s", r.ID, reason)
	case r.Status != StatusPending && !replaces && !withdraws:
		return entry.Errorf(entry.CodeConflict, "request %d has already been accepted or refused", decision.Request)
	case decision.AwaitApproval && !s.needsApproval(r):
		return entry.Unsafef("the leader tried to make request %d wait for an approval that is not required. The "+
			"request is unchanged", decision.Request)
	case startsAction && s.needsApproval(r):
		return entry.Unsafef("request %d cannot start yet, because it needs approval from a second user",
			decision.Request)
	case (startsAction || decision.JoinAction != "") && needsVote:
		if ok, finding := checkRequesterVote(s, r); !ok {
			return entry.Unsafef("%s", finding.Text)
		}
	}
	return nil
}

// checkPlannedAction refuses an action of a decision unless the state shows a cause for it. The
// cluster c is nil if the decision names none.
func checkPlannedAction(s *Registry, c *Cluster, decision *Decision, planned *PlannedAction) *entry.Error {
	switch planned.Kind {
	case ActionFenceOff:
		return checkPowerOff(s, c, decision, planned)
	case ActionFenceOn:
		return checkPowerOn(s, decision, planned)
	case ActionUnblock:
		return checkUnblock(s, decision, planned)
	case ActionRelease:
		return checkRelease(s, c, planned)
	case ActionRevoke:
		return checkRevoke(s, c)
	case ActionSwitchover:
		return checkSwitchover(s, c, decision, planned)
	case ActionSelfFenced:
		return checkSelfFenced(s, c, decision, planned)
	case RequestConfirmOff:
		if decision.Request == 0 || !isRequested(s, decision, planned) || s.HostSpec(planned.Host) == nil {
			return entry.Unsafef("no operator has confirmed that %s is off", planned.Host)
		}
		return nil
	}
	return entry.Errorf(entry.CodeInvalid, "unknown action %q", planned.Kind)
}

// checkPowerOn refuses a power-on that is neither requested nor due automatically, and one that
// would interfere with a failover or with another power action.
func checkPowerOn(s *Registry, decision *Decision, planned *PlannedAction) *entry.Error {
	if decision.Request == 0 {
		if err := checkAutoPowerOn(s, planned); err != nil {
			return err
		}
	} else if !isRequested(s, decision, planned) {
		return entry.Unsafef("internal error: the planned power-on does not match what was requested. " +
			"Report this as a bug")
	}
	if planned.RevokeLease {
		return entry.Unsafef("internal error: the witnesses discarded a power-on that would also have revoked the " +
			"primary's lease. Report this as a bug")
	}
	// If a power-on overtook the power-off that a failover waits for, the confirmation would be
	// about a machine that is running again.
	if s.clusterAwaitingFence(planned.Host) != nil {
		return entry.Unsafef("cannot power %s on yet. A failover is waiting for confirmation that it is off",
			planned.Host)
	}
	return checkNoConflictingAction(s, planned)
}

// checkSwitchover refuses a switchover that was not requested. It also requires that the named
// member is the running primary and that no other change of primary is in progress, unless the
// request accepts data loss in order to replace a primary that is down.
func checkSwitchover(s *Registry, c *Cluster, decision *Decision, planned *PlannedAction) *entry.Error {
	if c != nil && decision.Request != 0 && isRequested(s, decision, planned) {
		replacesLostPrimary := s.Request(decision.Request).acceptsLoss(c) && c.LacksLivePrimary()
		primaryIsStable := c.PendingFence == nil && c.Primary == planned.Member && c.CurrentTransition() == nil
		if replacesLostPrimary || primaryIsStable {
			return nil
		}
	}
	return entry.Unsafef("the switchover was not started. Its request is no longer open, the primary has changed " +
		"or is down, or another failover or switchover is in progress")
}

// isRequested reports whether an action matches the request of its decision. That request must be
// open. A reboot requests two actions in sequence: a power-off until that is confirmed, and then a
// power-on.
func isRequested(s *Registry, decision *Decision, planned *PlannedAction) bool {
	r := s.Request(decision.Request)
	nextRebootStep := ActionFenceOff
	if r.PowerOffAction != "" {
		nextRebootStep = ActionFenceOn
	}
	continuesReboot := r.Kind == RequestReboot && planned.Kind == nextRebootStep
	if r.Kind != planned.Kind && !continuesReboot {
		return false
	}
	if planned.Kind == ActionSwitchover {
		return r.Cluster == decision.Cluster
	}
	return r.Host == planned.Host
}

// checkNoConflictingAction refuses a power action on a host that is not configured or already has
// another pending action. Fence devices do not order their commands, so a concurrent power-on and
// power-off could leave the host in either state.
func checkNoConflictingAction(s *Registry, planned *PlannedAction) *entry.Error {
	if s.HostSpec(planned.Host) == nil {
		return entry.Errorf(entry.CodeConflict, "host %s is not configured", planned.Host)
	}
	for _, a := range s.PendingActionsOn(planned.Host) {
		if a.ID != planned.Replaces {
			return entry.Errorf(entry.CodeConflict, "another power action (%s) on %s is still pending",
				a.ID, planned.Host)
		}
	}
	return nil
}

// checkPowerOff refuses a power-off unless the state shows its cause: a matching request, a former
// primary that may still run, or a cause that the cluster's kind accepts. Only an automatic
// power-off may set RevokeLease, which ends the primary's valid lease in the same entry.
func checkPowerOff(s *Registry, c *Cluster, decision *Decision, planned *PlannedAction) *entry.Error {
	if err := checkNoConflictingAction(s, planned); err != nil {
		return err
	}
	if decision.Request != 0 {
		if planned.RevokeLease || !isRequested(s, decision, planned) {
			return entry.Unsafef("the leader planned a power-off of %s that does not match request %d. The request "+
				"is unchanged",
				planned.Host, decision.Request)
		}
		// The Raft leader has evaluated the other rules, which the request may override.
		return checkRequestedBlastRadius(s, decision, planned)
	}
	if c == nil {
		return entry.Unsafef("%s will not be powered off, because no request or failover requires a "+
			"power-off", planned.Host)
	}
	if c.FormerPrimaryOn(planned.Host) != nil {
		return checkFormerFence(s, c, planned)
	}
	return c.kind.CheckFence(s, c, decision, planned)
}

// checkRequestedBlastRadius checks again that a requested power-off leaves enough hosts of each
// cluster running, unless the request overrides that rule. Another power-off may have been decided
// between this decision and its entry. An action that replaces a pending one only changes the
// executor, and was checked when it was first decided.
func checkRequestedBlastRadius(s *Registry, decision *Decision, planned *PlannedAction) *entry.Error {
	if planned.Replaces != "" {
		return nil
	}
	for c := range s.AffectedClusters("", planned.Host) {
		if ok, f := CheckBlastRadius(s, c, planned.Host); !ok && !s.Request(decision.Request).Overrides(f.Rule) {
			return entry.Unsafef("%s", f.Text)
		}
	}
	return nil
}
