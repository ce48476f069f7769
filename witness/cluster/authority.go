package cluster

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// RequesterHost resolves the requester of a power action to a host, and reports whether it is
// known. The name may be that of a host, an address of a host, or the name of a member of a cluster
// on the target host.
func (s *Registry) RequesterHost(name, target string) (string, bool) {
	if s.HostSpec(name) != nil {
		return name, true
	}
	if h, ok := s.HostsByAddress[name]; ok {
		return h, true
	}
	for c := range s.MembersOnHost(target) {
		if m := c.Spec.Member(name); m != nil {
			return m.Host, true
		}
	}
	return "", false
}

// checkRequesterVote returns the result of evaluateRequesterVote as a finding of the rule
// fence.vote. The rule cannot be overridden, because the override would come from the partition
// that the rule restricts.
func checkRequesterVote(s *Registry, request *Request) (bool, health.Finding) {
	ok, text := evaluateRequesterVote(s, request)
	return ok, health.Finding{
		Rule:    "fence.vote",
		Verdict: health.VerdictOf(ok),
		Inputs:  "requester=" + request.Requester,
		Text:    text,
	}
}

// evaluateRequesterVote reports whether the requester of a power action is in the partition that
// has the vote in each affected cluster, and returns an explanation in either case. The vote is the
// primary's lease, or the vote of the quorum device for corosync.
//
// After a network partition, each half of a cluster asks for the other half to be powered off. Only
// one of these requests may be executed, or both halves would go down.
func evaluateRequesterVote(s *Registry, request *Request) (bool, string) {
	host, known := s.RequesterHost(request.Requester, request.Host)
	switch {
	case !known:
		return false, fmt.Sprintf("the requester %q is unknown. It matches no host, "+
			"address or member in the configuration. Add the requester to the configuration, "+
			"or send the request without a requester",
			request.Requester)
	case s.Host(host).Fenced:
		return false, fmt.Sprintf("%s is fenced, so it is not allowed to request a power action", host)
	}
	// Check each cluster on the target host. If there is none, check those of the requester.
	checkedHost := request.Host
	if _, targetInCluster := s.Placements[request.Host]; !targetInCluster {
		checkedHost = host
	}
	text := fmt.Sprintf("%[1]s is allowed to make this request. No cluster is affected, "+
		"because neither %[1]s nor %[2]s belongs to a cluster",
		host, request.Host)
	for c := range s.MembersOnHost(checkedHost) {
		if c.Spec.MemberOn(host) == nil {
			return false, fmt.Sprintf("%[1]s is not allowed to request a power action on %[3]s. "+
				"The action would affect cluster %[2]s, and %[1]s is not a member of that cluster",
				host, c.Name, request.Host)
		}
		var ok bool
		if ok, text = c.kind.HasVote(s, c, host); !ok {
			allowed := "the primary of cluster " + c.Name
			if !c.Traits().SinglePrimary {
				allowed = "a node of cluster " + c.Name + " that has the quorum device's vote"
			}
			return false, fmt.Sprintf("%s is not allowed to request a power action. Only %s may do so. Currently, %s",
				host, allowed, text)
		}
	}
	return true, text
}

// CheckActionMayStart returns an error if a pending power action must not start any more. The
// request may have expired, or the vote may have moved while the executor was unavailable.
//
// An automatic power-off is obsolete once its cause is gone, for example because the node has the
// vote again. A requested power-off is obsolete once all its requesters have lost the vote.
func (s *Registry) CheckActionMayStart(action *Action) error {
	if err := s.checkActionNotExpired(action); err != nil {
		return err
	}
	if action.Kind != ActionFenceOff {
		return s.checkPowerOnStillAllowed(action)
	}
	if action.Request == 0 {
		c := s.Cluster(action.Cluster)
		if c == nil {
			return nil
		}
		needsPowerOff := func(other *Cluster, _ string) bool { return other.awaitsPowerOff(action.Host) }
		if c.Traits().SinglePrimary && s.findClusterOnHost(action.Host, needsPowerOff) == nil {
			return fmt.Errorf("the power-off is no longer needed. The primary on %s has stopped accepting "+
				"writes", action.Host)
		}
		return c.kind.CheckFenceNeeded(c, action.Host)
	}
	// Several requests may share one action. It continues as long as one of them is still allowed.
	var refusal error
	for _, r := range s.requestsWaitingFor(action.ID) {
		if r.Requester == "" {
			return nil
		}
		hasVote, explanation := evaluateRequesterVote(s, r)
		if hasVote {
			return nil
		}
		refusal = errors.New(explanation)
	}
	return refusal
}

// checkActionNotExpired returns an error if a requested power action must not start any more,
// because the witnesses were without a Raft leader for so long that its author has stopped waiting.
// Action.Leaderless is the total time without a leader when the action was decided. A blackout, in
// which all witnesses were down, always counts as too long.
//
// An automatic action, an action that a failover depends on, and the power-on of a reboot never
// expire. A cancelable action has sent no command to a device yet. Its deadline is checked when its
// executor announces the first command with a [StartAction] entry.
func (s *Registry) checkActionNotExpired(action *Action) error {
	if action.Request == 0 || action.Cancelable {
		return nil
	}
	c := s.Cluster(action.Cluster)
	completesReboot := s.isRebootStep(action) && action.Kind == ActionFenceOn
	blocksFailover := c != nil && c.PendingFence != nil && c.PendingFence.Action == action.ID
	if completesReboot || blocksFailover {
		return nil
	}
	// A device that has received a command has probably executed it. Until the request's deadline,
	// the action continues so that it can be confirmed. Otherwise the author would not learn the
	// result.
	r := s.Request(action.Request)
	startedAndInTime := r != nil && r.Started && s.Elapsed() <= r.Deadline
	mayStillConfirm := startedAndInTime && !s.HadBlackoutSince(action.Leaderless)
	if absence, tooLong := s.LeaderlessTooLong(action.Leaderless); tooLong && !mayStillConfirm {
		return errors.New(absence.String() + " after the request was made. As a result, the request has expired. " +
			"Repeat it if it is still needed")
	}
	// The first attempt of a repeated power-off has started in time, so the request's timeout no
	// longer applies.
	if action.ContinuedAt != 0 {
		return s.checkMayRepeat(action)
	}
	// Cluster time stands still without a Raft leader, so that gap is added to the action's age.
	gap := s.Leaderless - action.Leaderless
	age := s.Now.Sub(action.PlannedAt) + gap
	if action.Timeout > 0 && gap > 0 && age > action.Timeout {
		return fmt.Errorf("the request did not start within its timeout of %s. Repeat it if it is still needed",
			textutil.FormatAge(action.Timeout))
	}
	return nil
}

// ActivePrimaryHost returns the host of a member if that member is the active primary of the
// cluster, and otherwise an error that explains why it is not. The errors mention the fencing
// token, because only the active primary gets one.
//
// A primary does not count as active if its lease has ended, or if its host is fenced or being
// powered off, because its epoch may then end at any moment.
func (s *Registry) ActivePrimaryHost(cluster, member string) (host string, err error) {
	c := s.Cluster(cluster)
	if c == nil {
		return "", entry.Errorf(entry.CodeNotFound,
			"cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", cluster)
	}
	spec := c.Spec.Member(member)
	if spec == nil {
		return "", entry.Errorf(entry.CodeNotFound, "%q is not a configured member of cluster %s", member, cluster)
	}
	if ok, reason := c.kind.HasVote(s, c, spec.Host); !ok {
		return "", entry.Refusedf("token.primary",
			"%s gets no epoch token, because it is not the primary of %s. Details: %s", member, cluster, reason)
	}
	lease, ok := s.KV.Lease(c.PrimaryLease)
	holdsValidLease := ok && !lease.Dead && c.Primary == member
	if c.Traits().SinglePrimary && !holdsValidLease {
		return "", entry.Refusedf("token.lease", "%s is not the primary of %s, because it has no valid lease",
			member, cluster)
	}
	if s.Host(spec.Host).Fenced {
		return "", entry.Refusedf("token.fenced", "member %s gets no epoch token, because its host %s was fenced. "+
			"The witnesses have not yet confirmed that the host is running again", member, spec.Host)
	}
	if s.PendingPowerOff(spec.Host) != nil {
		return "", entry.Refusedf("token.fencing",
			"cannot issue an epoch token to member %s, because its host %s is being fenced", member, spec.Host)
	}
	return spec.Host, nil
}
