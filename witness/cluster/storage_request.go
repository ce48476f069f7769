package cluster

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// RuleUnblockStopped refuses to unblock a host whose former primary is not known to have stopped.
// Its old connections to the storage could write again.
const RuleUnblockStopped = "unblock.stopped"

// requireSuitableDevice refuses a request that the host's only device cannot fulfill, because that
// device fences the storage. It reports whether the request may continue.
func (q *RequestEvaluator) requireSuitableDevice() bool {
	s, name := q.State, q.Request.Host
	if !s.HostSpec(name).HasOnlyStorageDevice(s.Config) || s.mayFenceStorage(name, q.Request, q.View.Now) {
		return true
	}
	text := "the witnesses cannot switch the power of " + name + ". Its only fence device uses the Ceph blocklist. "
	switch {
	case q.Request.AllowStorage:
		text = name + " cannot be added to the Ceph blocklist yet. That host has a primary whose lease has not run " +
			"out. To replace a running primary, use `witnessctl switchover`"
	case q.Request.Kind == RequestFenceOn:
		text += "To restore its access to Ceph, run `witnessctl fence unblock " + name + "`"
	default:
		text += "To block its access to Ceph, run `witnessctl fence off " + name + " --allow-storage`"
	}
	return q.Require(false, health.Finding{Rule: RuleStorageOnly, Verdict: health.No, Text: text})
}

// evaluateUnblock decides on a request to remove a host from the blocklist of its storage.
func (q *RequestEvaluator) evaluateUnblock() {
	s, name := q.State, q.Request.Host
	if !q.requireVote() || q.joinPendingAction(ActionUnblock) {
		return
	}
	if s.HostSpec(name).StorageDevice(s.Config) == nil {
		q.Decide("fence.device", name+" cannot be unblocked, "+
			"because none of its fence devices uses the Ceph blocklist. "+
			"To power the host on, use `witnessctl fence on`").Refuse = true
		return
	}
	if c := s.clusterAwaitingFence(name); c != nil {
		q.Decide("unfence.failover-in-progress", fmt.Sprintf("%s cannot be removed from the Ceph blocklist yet. "+
			"The failover of %s is waiting for confirmation that the host is fenced", name, c.Name)).Refuse = true
		return
	}
	if !q.Require(checkFormerPrimariesStopped(s, name)) || !q.RequireApproval() {
		return
	}
	q.Decide("unblock.request",
		fmt.Sprintf("%s requested the removal of %s from the Ceph blocklist%s",
			q.Request.By, name, message.CommentSentence(q.Request.Reason)),
		PlannedAction{Kind: ActionUnblock, Host: name, Executor: host.BestExecutor(q.View.Hosts(), name, "")})
}

// checkFormerPrimariesStopped passes if the host is off, or if each former primary on it has
// reported that it accepts no writes.
func checkFormerPrimariesStopped(s *Registry, name string) (bool, health.Finding) {
	c := s.findClusterOnHost(name, func(c *Cluster, member string) bool {
		isFencedPrimary := slices.Contains(c.FencedPrimaries, FencedPrimary{Member: member, Host: name})
		return isFencedPrimary || c.FormerPrimaryOn(name) != nil
	})
	ok := c == nil || s.Host(name).IsOff()
	text := "no former primary is known to run on " + name
	if !ok {
		text = fmt.Sprintf("the former primary on host %s has not reported that it has stopped. If you unblock the "+
			"host now, its old Ceph connections could corrupt the data of cluster %s. Reboot the host, and wait for "+
			"that report. If you have verified that the former primary has stopped, add `--override %s`",
			name, c.Name, RuleUnblockStopped)
	}
	return ok, health.Finding{Rule: RuleUnblockStopped, Verdict: health.VerdictOf(ok), Text: text}
}

// checkUnblock is the part of [Registry.CheckDecision] for an ActionUnblock.
//
// Invariant: only a request lifts a storage fence. A former primary could otherwise write again.
func checkUnblock(s *Registry, decision *Decision, planned *PlannedAction) *entry.Error {
	if decision.Request == 0 || !isRequested(s, decision, planned) || planned.RevokeLease {
		return entry.Unsafef("%s was not removed from the Ceph blocklist. The Raft leader tried to unblock the host "+
			"without a matching request. Report this internal error as a bug", planned.Host)
	}
	if s.clusterAwaitingFence(planned.Host) != nil {
		return entry.Unsafef("cannot remove %s from the Ceph blocklist yet. "+
			"A failover still needs the host to be fenced. Try again after the failover", planned.Host)
	}
	if ok, f := checkFormerPrimariesStopped(s, planned.Host); !ok && !s.Request(decision.Request).Overrides(f.Rule) {
		return entry.Unsafef("%s", f.Text)
	}
	return checkNoConflictingAction(s, planned)
}

// liftStorageFence lets the members on an unblocked host serve again. A host that is also off stays
// fenced.
func (tx Tx) liftStorageFence(name string) {
	h := *tx.State.Host(name)
	if !h.IsStorageFenced() {
		return
	}
	h.Fenced = false
	h.SignOfLife = message.None
	tx.SetHost(&h)
	tx.State.DNSIndex = tx.Entry.Index
	// Each member has reported that it has stopped, or the operator has stated that by an override.
	for old, member := range tx.State.MembersOnHost(name) {
		c := tx.CopyCluster(old.Name)
		c.ForgetFenced(member)
		tx.Put(c, true)
	}
}

// BlocklistSteps returns the next steps for a host for which HostState.IsBlocklisted is true.
func BlocklistSteps(h *host.HostState) (steps []api.Remedy) {
	if h.HasLostStorageFence() {
		steps = append(steps, api.Remedy{
			Text: "first, if the service on " + h.Name + " may still be running, fence the host again now. " +
				"This command powers the host off or puts it back on the Ceph blocklist:",
			Command: "witnessctl fence off " + h.Name + " --allow-storage --reason 'its blocklist entry is missing'",
		})
	}
	return append(steps, api.Remedy{
		Text:    "reboot " + h.Name + " to close its old connections to Ceph. Then restore its access:",
		Command: "witnessctl fence unblock " + h.Name + " --reason 'rebooted'",
	})
}
