package cluster

import (
	"fmt"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
)

// RequesterHost returns the host on whose behalf a program asks. It may be
// named as a host, by an address, or as a member of the target's cluster.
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

// ruleVote: may the side that asks have this host powered off or on? It cannot
// be overridden by the side that it is about.
func ruleVote(s *Registry, r *Request) (bool, health.Finding) {
	ok, text := judgeVote(s, r)
	return ok, health.Finding{Rule: "fence.vote", Verdict: health.VerdictOf(ok), Inputs: "requester=" + r.Requester, Text: text}
}

// judgeVote says whether the requester of an order is on the side that holds the vote of the target's cluster. Two halves
// of a split cluster each ask for the other to go off, and only one of them may be obeyed.
func judgeVote(s *Registry, r *Request) (bool, string) {
	host, known := s.RequesterHost(r.Requester, r.Host)
	switch {
	case !known:
		return false, fmt.Sprintf("the request names %q as its requester, but no configured host, address or member has that name. "+
			"Add it to the configuration, or omit the requester",
			r.Requester)
	case s.Host(host).Fenced:
		return false, fmt.Sprintf("%s is fenced, so it is not allowed to request a power action", host)
	}
	about := r.Host // each cluster that the power-off would hit; without any, those of whoever asks
	if _, aims := s.Placements[about]; !aims {
		about = host
	}
	text := fmt.Sprintf("%[1]s is allowed to make this request. Neither %[1]s nor %[2]s belongs to a cluster", host, r.Host)
	for c := range s.MembersOnHost(about) {
		if c.Spec.MemberOn(host) == nil {
			return false, fmt.Sprintf("%[1]s is not allowed to request a power action on %[3]s. "+
				"%[1]s is not a member of cluster %[2]s",
				host, c.Name, r.Host)
		}
		var ok bool
		if ok, text = c.kind.HasVote(s, c, host); !ok {
			return false, fmt.Sprintf("%s is not allowed to request a power action. "+
				"It is not on the active side of cluster %s: %s",
				host, c.Name, text)
		}
	}
	return true, text
}

// ObsoleteReason says why a power action that is pending must not be begun any more, or "".
// Nobody may wait for it any more; or the
// vote may have moved while its executor was away. Its cause is gone if nobody
// asked for it and the node has the vote again, or if everybody who asked for it
// has lost the vote.
func (s *Registry) ObsoleteReason(a *Action) string {
	if why := s.late(a); why != "" {
		return why
	}
	if a.Kind != ActionFenceOff {
		return s.whyPowerOnObsolete(a)
	}
	if a.Request == 0 {
		if c := s.Cluster(a.Cluster); c != nil {
			if c.Traits().SinglePrimary && s.firstOn(a.Host, func(o *Cluster, _ string) bool { return o.awaitsPowerOff(a.Host) }) == nil {
				return "the primary on " + a.Host + " has stopped accepting writes"
			}
			return c.kind.ObsoleteReason(c, a.Host)
		}
		return ""
	}
	// Several requests may share one action. It goes on as long as one of them could still ask for it.
	why := ""
	for _, r := range s.waitingFor(a.ID) {
		ok := r.Requester == ""
		if !ok {
			ok, why = judgeVote(s, r)
		}
		if ok {
			return ""
		}
	}
	return why
}

// late says why a power action must not be begun any more because nobody waits for it, or
// "". What a failover needs, or the second half of a reboot, goes on whenever it can; for one that is revocable [Begin] decides.
func (s *Registry) late(a *Action) string {
	if c := s.Cluster(a.Cluster); a.Request == 0 || a.Cancelable || s.ofReboot(a) && a.Kind == ActionFenceOn || c != nil && c.PendingFence != nil && c.PendingFence.Action == a.ID {
		return ""
	}
	// A device that was told has probably obeyed. While the order has time it gets its proof, or its author could not know.
	r := s.Request(a.Request)
	proving := r != nil && r.Started && s.Elapsed() <= r.Deadline && !s.HadBlackoutSince(a.Leaderless)
	if absence, yes := s.LeaderlessTooLong(a.Leaderless); yes && !proving {
		return absence.String() + " after the request was made, so the request has expired. Repeat it if it is still needed"
	}
	if gap := s.Leaderless - a.Leaderless; a.Timeout > 0 && gap > 0 && s.Now.Sub(a.PlannedAt)+gap > a.Timeout {
		return fmt.Sprintf("the request did not start within its timeout of %s. Repeat it if it is still needed",
			textutil.FormatAge(a.Timeout))
	}
	return ""
}

// ActivePrimaryHost says whether a member holds a cluster in this state, and on which host
// it runs. Nobody holds whose lease is dead, whose host is fenced, or is being
// powered off: its epoch may end at any moment. The error says why not.
func (s *Registry) ActivePrimaryHost(cluster, member string) (host string, err error) {
	c := s.Cluster(cluster)
	if c == nil {
		return "", entry.Errorf(entry.CodeNotFound,
			"cluster %q does not exist. Run `witnessctl cluster list` to list the clusters", cluster)
	}
	spec := c.Spec.Member(member)
	if spec == nil {
		return "", entry.Errorf(entry.CodeNotFound, "%q is not a configured member of %s", member, cluster)
	}
	if ok, why := c.kind.HasVote(s, c, spec.Host); !ok {
		return "", entry.Refusedf("token.primary", "%s is not the primary of %s: %s", member, cluster, why)
	}
	if lease, ok := s.KV.Lease(c.PrimaryLease); c.Traits().SinglePrimary && (!ok || lease.Dead || c.Primary != member) {
		return "", entry.Refusedf("token.lease", "%s is not the primary of %s, because it has no valid lease", member, cluster)
	}
	if s.Host(spec.Host).Fenced {
		return "", entry.Refusedf("token.fenced", "%s, the host of %s, was fenced and has not been seen running since",
			spec.Host, member)
	}
	if s.PendingPowerOff(spec.Host) != nil {
		return "", entry.Refusedf("token.fencing", "%s, the host of %s, is being powered off", spec.Host, member)
	}
	return spec.Host, nil
}
