package cluster

import (
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// This file applies the decisions of the Raft leader, and the results of the power actions that
// they start. A cluster has a PendingFence while its primary has lost its lease but may still
// accept writes. A confirmed power-off ends that state by releasing the primary, which allows a
// promotion.

// applyDecision applies a decision of the Raft leader and starts its actions, unless
// [Registry.CheckDecision] refuses it.
func (tx Tx) applyDecision(cmd DecisionCmd) {
	decision := cmd.Decision
	decision.ID = tx.Entry.Index // The index is the only ID on which all witnesses agree.
	// A refusal changes nothing. The Raft leader then decides again, on the newer state.
	if err := tx.State.CheckDecision(&decision); err != nil {
		tx.Err = err
		return
	}
	tx.ID = decision.ID
	switch {
	case decision.Refuse:
		tx.withdrawRequest(tx.State.Request(decision.Request), decision.Rule, message.Text(decision.Reason))
	case decision.AwaitApproval:
		tx.awaitApproval(decision.Request)
	case decision.JoinAction != "":
		tx.editRequest(decision.Request, func(r *Request) {
			r.Status = StatusRunning
			r.Action = decision.JoinAction
		})
		// An action stops being cancelable just before its first command to a device. A request
		// that joins it after that can no longer be canceled either.
		if !tx.State.Action(decision.JoinAction).Cancelable {
			tx.markStarted(decision.Request)
		}
	case len(decision.Actions) == 0:
		tx.recordInaction(&decision)
	}
	for i := range decision.Actions {
		tx.startPlannedAction(&decision, i)
	}
}

// recordInaction records a decision to do nothing: a failover is blocked, `fast_failover: observe`
// would have fenced the primary, or no member has taken over. It emits an alert, and stores a
// marker in the cluster (BlockedBy or DryRunEntry) so that the same reason is reported only once.
func (tx Tx) recordInaction(decision *Decision) {
	c := tx.CopyCluster(decision.Cluster)
	kind := "blocked"
	if c.PendingFence != nil {
		pending := *c.PendingFence
		pending.BlockedBy = decision.Rule
		// RuleSettle gives the primary time to return after a blocked failover, so the next
		// power-off is postponed.
		if decision.Rule == RuleSettle {
			pending.RetryAt = tx.State.Now.Add(SettleTime(c.Settings))
		}
		c.PendingFence = &pending
		tx.addDecisionPhase(c, "blocked", decision)
		tx.editTransition(c, func(r *Transition) { r.State = TransitionBlocked })
	} else {
		kind = "would-fence"
		if c.Primary == "" {
			kind = "no-successor"
		}
		c.DryRunEntry = tx.Entry.Index
	}
	tx.Emit(entry.Event{
		Kind: kind, Severity: entry.SeverityAlert, Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch,
		Rule:    decision.Rule,
		Message: message.New("cluster.decision", "reason", decision.Reason),
	})
	tx.Put(c, true)
}

// startPlannedAction starts action i of a decision. Only a power action needs an executor. All
// other actions are completed by the current entry.
func (tx Tx) startPlannedAction(decision *Decision, i int) {
	item := &decision.Actions[i]
	switch item.Kind {
	case ActionFenceOff, ActionFenceOn, ActionUnblock:
		tx.createPowerAction(decision, item, fmt.Sprintf("%010d.%d", tx.Entry.Index, i))
	case ActionRelease:
		// End the primary's epoch without a power-off, on other evidence that it can no longer
		// commit.
		tx.releaseOnEvidence(decision, item)
	case ActionRevoke:
		// End the primary's lease before it expires, for a fast failover.
		tx.startPendingFence(tx.State.Cluster(decision.Cluster), "fast")
		c := tx.CopyCluster(decision.Cluster)
		tx.addDecisionPhase(c, "decided", decision)
		tx.Put(c, true)
	case ActionSwitchover:
		// No rate limit may block the promotion of the successor.
		tx.ResetRateLimits(decision.Cluster)
		tx.startSwitchover(decision, item)
	case ActionSelfFenced:
		// Record that the watchdog of the member's host must have reset it.
		c := tx.State.Cluster(decision.Cluster)
		c.kind.(SelfFencer).RecordSelfFenced(tx, c, item.Member, decision)
	case RequestConfirmOff:
		tx.recordConfirmOff(tx.State.Request(decision.Request))
		tx.Err = nil // A refused confirmation ends its request, but the decision itself was applied.
	}
}

// createPowerAction adds a pending power action with the given ID, closes the action that it
// replaces, and links it to its request and to the cluster's PendingFence. The executor learns of
// the action by applying this entry, so no host is switched without a record in the Raft log.
func (tx Tx) createPowerAction(decision *Decision, planned *PlannedAction, id string) {
	request := tx.State.Request(decision.Request)
	// The action stays cancelable until its executor commits a StartAction entry, just before the
	// first command to a device. Only a request with a deadline uses that entry.
	cancelable := request != nil && request.Deadline != 0 && !request.Started
	if old := tx.State.Action(planned.Replaces); old != nil && old.Outcome == OutcomePending {
		cancelable = old.Cancelable
		tx.redirectRequests(old.ID, id) // Redirect the requests first, or they would end with the old action.
		tx.closeAction(old, ActionResult{Action: old.ID, Outcome: OutcomeUnknown, EvidenceKind: host.EvidenceUnknown},
			message.Text(decision.Reason))
	}
	act := &Action{
		ID:             id,
		Index:          tx.Entry.Index,
		Kind:           planned.Kind,
		Host:           planned.Host,
		Cluster:        decision.Cluster,
		Epoch:          decision.Epoch,
		Executor:       planned.Executor,
		Request:        decision.Request,
		Outcome:        OutcomePending,
		PlannedAt:      tx.State.Now,
		Wall:           tx.State.Wall,
		Rule:           decision.Rule,
		DecisionReason: decision.Reason,
		Leaderless:     tx.State.Leaderless,
		Timeout:        tx.State.remainingTimeout(request),
		Cancelable:     cancelable,
		DeferIf:        planned.DeferIf,
	}
	act.AllowStorage = act.Kind == ActionFenceOff && tx.State.mayFenceStorage(act.Host, request, tx.State.Now)
	act.inheritAttempts(tx.State.Action(planned.Replaces))
	tx.countPowerOff(planned)
	tx.State.storeAction(act)
	tx.State.pruneActions()
	if decision.Request != 0 {
		tx.editRequest(decision.Request, func(request *Request) {
			request.Status = StatusRunning
			request.Action = id
		})
	}
	if decision.Cluster != "" {
		c := tx.State.Cluster(decision.Cluster)
		// In a fast failover the lease ends in this same entry. Otherwise the primary could renew
		// it between the decision and the power-off.
		if planned.RevokeLease && c.PendingFence == nil {
			tx.startPendingFence(c, "fast")
		}
		c = tx.CopyCluster(decision.Cluster) // The copy includes the changes of startPendingFence.
		// From now on the primary cannot reclaim its leader key, even if the power-off was
		// requested by an operator.
		if c.PendingFence != nil && c.PendingFence.Host == planned.Host && planned.Kind == ActionFenceOff {
			pending := *c.PendingFence
			pending.Action = id
			pending.BlockedBy = ""
			c.PendingFence = &pending
		}
		tx.addDecisionPhase(c, "decided", decision)
		tx.editTransition(c, func(request *Transition) { request.State = TransitionRunning })
		tx.Put(c, true)
	}
	tx.Emit(entry.Event{
		Kind: "planned-" + planned.Kind, Severity: entry.SeverityWarn, Cluster: decision.Cluster, Host: planned.Host,
		Epoch: decision.Epoch, Rule: decision.Rule, Request: decision.Request, Action: id,
		Message: message.New("cluster.decision", "reason", decision.Reason),
	})
}

// startSwitchover records a requested switchover, and writes the failover key that tells Patroni to
// perform it. The witnesses do not move the leader key themselves. The primary gives it up after
// its database has stopped.
func (tx Tx) startSwitchover(decision *Decision, planned *PlannedAction) {
	c := tx.CopyCluster(decision.Cluster)
	req := tx.State.Request(decision.Request)
	// A transition can be in progress only if the primary is down, and its intended successor may
	// never take over.
	if transition := c.CurrentTransition(); transition != nil {
		tx.endRequest(transition.Request, StatusFailed, "",
			message.New("request.superseded", "request", decision.Request))
	}
	tx.StartTransition(c, Transition{Kind: TransitionSwitchover, From: c.Primary})
	// The current transition is either the new one, or the failover whose data loss the request
	// accepts.
	tx.editTransition(c, func(r *Transition) {
		r.To = planned.To
		r.By = req.By
		r.Reason = req.Reason
		r.Ticket = req.Ticket
		r.Request = decision.Request
	})
	tx.addDecisionPhase(c, "decided", decision)
	tx.Emit(entry.Event{
		Kind: "planned-switchover", Cluster: c.Name, Host: c.PrimaryHost, Epoch: c.Epoch, Rule: decision.Rule,
		Message: message.New("cluster.decision", "reason", decision.Reason),
	})
	tx.Put(c, true)
	tx.editRequest(decision.Request, func(r *Request) { r.Status = StatusRunning })
	tx.markStarted(decision.Request)
	value, err := json.Marshal(map[string]string{"leader": planned.Member, "member": planned.To})
	if err != nil {
		panic(fmt.Sprintf("witness: cannot encode the failover key: %v", err))
	}
	put := kv.PutRequest{Key: []byte(c.Spec.Prefix() + "failover"), Value: value}
	tx.writeKeys(kv.PutTxn(put), Release{Evidence: host.EvidenceClean})
	if kind, ok := c.kind.(ExternalSwitchovers); ok {
		kind.WakePrimary(tx, c)
	}
}

// ReplaceValue changes the value of an existing key and keeps its lease. It does nothing if the
// value would exceed the cluster's quota.
func (tx Tx) ReplaceValue(key, value []byte) {
	next, _, events, err := tx.State.KV.Txn(kv.PutTxn(kv.PutRequest{Key: key, Value: value, IgnoreLease: true}))
	if err == nil && tx.State.fitsQuota(next, events) {
		tx.commitKeys(next, events, Release{Evidence: host.EvidenceClean})
	}
}

// applyActionResult ends a pending action with the result that its executor reports. A confirmed
// power-off releases every primary that waited for it, in this same entry. A requested power-off
// stays pending if its device needs more time.
func (tx Tx) applyActionResult(result ActionResult) {
	// If a request ran out of time before a device answered, report the timeout instead of a device
	// failure.
	if result.Outcome != OutcomeConfirmed {
		tx.withdrawUnstartable(result.Action)
	}
	act := tx.State.Action(result.Action)
	// A duplicate changes nothing, so the executor may propose its result until it is certainly
	// committed.
	if act == nil || act.Outcome != OutcomePending {
		tx.Err = entry.Errorf(entry.CodeConflict, "the power action %s is no longer pending", result.Action)
		return
	}
	if tx.State.needsMoreTime(act, &result) {
		tx.continuePowerOff(act, &result)
		return
	}
	reason := message.Text(result.Reason)
	// An earlier attempt has sent the command, whatever the last attempt reports.
	if act.ContinuedAt != 0 && result.Outcome != OutcomeConfirmed {
		result.Outcome = OutcomeUnknown
		reason = message.New("fencing.slow-unconfirmed", "host", act.Host, "result", reason)
	}
	// Safety rule 2 depends on this check: no member is promoted while the old primary may still
	// commit. The executor is not trusted, because it may run another version, and its observation
	// may be older than the state. A doubtful result becomes OutcomeUnknown, which releases no
	// primary. The power-off is retried if a failover waits for it.
	if result.Outcome == OutcomeConfirmed && act.Kind == ActionFenceOff {
		doubt := tx.State.describeInvalidEvidence(act.Host, result.EvidenceKind)
		switch {
		case result.EvidenceKind == host.EvidenceStorage:
			doubt = tx.State.describeInvalidStorageFence(act)
		case doubt != message.None: // The evidence is not sufficient or not accepted.
		case tx.State.hasReconnectedSince(act):
			doubt = message.New("fencing.new-lease", "host", act.Host)
		case tx.State.Host(act.Host).SignOfLifeIndex > act.Index:
			doubt = message.New("fencing.found-running", "host", act.Host)
		default:
			doubt = tx.State.WrongDeviceReason(act.Host, result.Paths)
			if doubt == message.None {
				doubt = tx.State.describeUntestedPowerOff(act.Host, &result)
			}
			if doubt != message.None {
				result.EvidenceKind = host.EvidenceUnknown
			}
		}
		if doubt != message.None {
			result.Outcome = OutcomeUnknown
			reason = message.New("fencing.unconfirmed", "doubt", doubt, "result", reason)
		}
	}
	if act.Kind == ActionFenceOff {
		if tx.State.targetsFailedHost(act) {
			result.TestTime = 0 // The device remains untested, so the next power-off waits just as long.
		}
		// This comes after the checks, because what an attempt reveals about a device must not
		// count for that same attempt.
		tx.RecordFenceAttempt(act.Host, result.Executor, tx.State.observationsToRecord(act, result.Paths))
		tx.RefuteIfDeviceWrong(act.Host)
	}
	tx.closeAction(act, result, reason)
}

// hasReconnectedSince reports whether a member on the host of a power-off has taken a new lease
// since the power-off was decided. SinceIndex is the Raft index at which the member's current
// process began to report. The result of the power-off may then be outdated, because the host may
// have been powered on while the result was on its way.
//
// A cluster whose PendingFence waits for this action is exempt. There, only a reclaimed leader key
// would count, and that is refused during the power-off.
func (s *Registry) hasReconnectedSince(action *Action) bool {
	return s.findClusterOnHost(action.Host, func(c *Cluster, member string) bool {
		awaitsThisAction := c.PendingFence != nil && c.PendingFence.Action == action.ID
		return !awaitsThisAction && c.kind.MemberStatus(s, c, member).SinceIndex > action.Index
	}) != nil
}

// redirectRequests makes the requests that wait for one action wait for another.
func (tx Tx) redirectRequests(from, to string) {
	for _, r := range tx.State.requestsWaitingFor(from) {
		tx.editRequest(r.ID, func(r *Request) { r.Action = to })
	}
}

// recordOutcome stores the result of an action, emits its event, and returns the finished action.
// It does not update requests or clusters.
func (tx Tx) recordOutcome(old *Action, result ActionResult, reason message.Message) *Action {
	act := *old
	act.Cancelable = false
	act.Outcome = result.Outcome
	act.EvidenceKind = result.EvidenceKind
	act.Reason = reason
	act.Evidence = result.Evidence
	act.EndedWall = tx.State.Wall
	act.EndedAt = tx.State.Now
	act.ExecutedBy = result.Executor
	tx.State.storeAction(&act)
	level := entry.SeverityInfo
	// An action that was withdrawn before any device received a command is no reason for an alert.
	wasWithdrawn := old.Cancelable && act.Outcome == OutcomeRefused && act.ExecutedBy == ""
	if act.Outcome != OutcomeConfirmed && !wasWithdrawn {
		level = entry.SeverityAlert
	}
	// A deferred power-off sent no command, because the host or its fence device answered again. An
	// action with DeferIfDeviceAnswers only tests whether the device is reachable. Both are
	// expected after a site failure.
	if result.Deferred || act.DeferIf == DeferIfDeviceAnswers {
		level = entry.SeverityInfo
	}
	// The power-off of a former primary's VM is refused for as long as its hypervisor is down. The
	// first attempt has already raised the alert.
	if act.Outcome == OutcomeRefused && tx.State.isRepeatedVMFence(old) {
		level = entry.SeverityInfo
	}
	tx.Emit(entry.Event{
		Kind: act.Kind + "-" + string(act.Outcome), Severity: level, Cluster: act.Cluster, Host: act.Host,
		Epoch: act.Epoch, Request: act.Request, Action: act.ID,
		Message: message.New("fencing.finished",
			"action", FencingKind(act.Kind, act.AllowStorage), "host", act.Host,
			"outcome", act.Outcome, "reason", act.Reason),
	})
	return &act
}

// closeAction records the result of an action, updates every request that waited for it, and
// applies its effect to the host and its clusters.
func (tx Tx) closeAction(old *Action, result ActionResult, reason message.Message) {
	act := tx.recordOutcome(old, result, reason)
	for _, r := range tx.State.requestsWaitingFor(act.ID) {
		// The request counts as started even if no command was needed, so that the power-on of a
		// reboot cannot be canceled.
		if act.Outcome == OutcomeConfirmed {
			tx.markStarted(r.ID)
		}
		tx.advanceRequest(r, act)
	}
	if act.usesStorage() {
		tx.recordStorageAction(act, result.Paths)
	}
	switch {
	case act.Kind == ActionUnblock:
	case act.Kind == ActionFenceOff && act.Outcome == OutcomeConfirmed:
		// The duration of a storage fence says nothing about the other devices of the host.
		if act.EvidenceKind.ConfirmsPowerOff() || tx.State.HostSpec(act.Host).HasOnlyStorageDevice(tx.State.Config) {
			tx.RecordPowerOffDuration(act.Host, max(act.EndedAt.Sub(act.PlannedAt)-result.TestTime, 0))
		}
		tx.markFenced(act.Host, Release{
			Evidence:     act.EvidenceKind,
			Reason:       act.Reason,
			By:           act.ExecutedBy,
			ByHypervisor: tx.State.isConfirmedByHypervisor(act.Host, result.Paths),
		})
		tx.schedulePowerOn(act)
	case act.Kind == ActionFenceOff:
		// A power-off that was refused does not count for the rate limits.
		tx.uncountPowerOff(act)
		tx.scheduleFenceRetry(act)
		tx.trackUnconfirmedPowerOff(act, result.Deferred)
		for c, member := range tx.State.MembersOnHost(act.Host) {
			c.kind.OnFenceUnconfirmed(tx, c, member)
		}
	case act.Outcome == OutcomeConfirmed:
		tx.MarkPoweredOn(act.Host)
		// The host is on again, so any waiting confirmation that it is off is refused.
		tx.voidConfirmations(act.Host, message.New("host.powered-on"))
	}
	if act.Kind == ActionFenceOn {
		tx.recordPowerOn(act)
	}
}

// scheduleFenceRetry counts an unconfirmed power-off in the PendingFence that waited for it, and
// sets the time of the next attempt with a growing backoff. The retries never end, because the
// device may recover, and the failover is blocked until then.
func (tx Tx) scheduleFenceRetry(action *Action) {
	c := tx.State.Cluster(action.Cluster)
	if c == nil || c.PendingFence == nil || c.PendingFence.Action != action.ID {
		return
	}
	c = tx.CopyCluster(action.Cluster)
	pending := *c.PendingFence
	pending.Action = ""
	pending.LastError = action.Reason
	pending.Attempts++
	pending.RetryAt = tx.State.Now.Add(FenceBackoff(pending.Attempts))
	c.PendingFence = &pending
	tx.AddPhase(c, "fencing-unconfirmed", message.New("phase.fencing-unconfirmed",
		"attempt", pending.Attempts, "host", action.Host, "reason", action.Reason))
	tx.Put(c, true)
}
