package witness

import (
	"cmp"
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service/signoff"
)

// The Raft log and the event history are shared by all clusters, and the events of an operator's
// commands are never left out. So the commands themselves have a quota, for each principal and
// cluster, whether they succeed or not. Admins have no quota, because they can change everything.

// RuleQuota is the rule name in the error for a command whose principal has used up its quota.
const RuleQuota = "quota.commands"

// maxOpenVoteRequests is how many open requests for one host a member may have without using quota.
const maxOpenVoteRequests = 10

// CheckQuota returns the error with which [State.Apply] would refuse a principal's command for lack
// of quota at the cluster time now, or nil. The API calls it before proposing, so that the command
// stays out of the Raft log.
func (s *State) CheckQuota(principal string, cmd entry.Command, now entry.Time) *entry.Error {
	owner, limited := s.quotaOwner(principal, cmd)
	if !limited {
		return nil
	}
	wait := s.Log.RateLimitDelay(entry.CommandQuota, owner, now)
	if wait == 0 {
		return nil
	}
	return &entry.Error{Code: entry.CodeExhausted, Rule: RuleQuota, Msg: fmt.Sprintf(
		"the request was refused by a rate limit. Too many commands were sent by account %s. Try again in %s",
		owner, wait.Truncate(time.Second)+time.Second)}
}

// chargeQuota charges the current command to its principal. If the quota is used up, it sets Err
// and returns false.
func (tx *applier) chargeQuota() bool {
	if tx.Attribution == nil {
		return true
	}
	owner, limited := tx.State.quotaOwner(tx.Attribution.Principal, tx.Entry.Cmd)
	if !limited {
		return true
	}
	tx.Err = tx.State.CheckQuota(tx.Attribution.Principal, tx.Entry.Cmd, tx.State.Now)
	if tx.Err != nil {
		return false
	}
	tx.PruneRateLimits()
	tx.TakeToken(entry.CommandQuota, owner)
	return true
}

// quotaOwner returns the name of the quota that a principal's command counts against. limited is
// false if the command needs no quota.
//
// A command that stops something in progress is free. It must never be refused, and it succeeds at
// most once for each command that did count against a quota.
func (s *State) quotaOwner(principal string, cmd entry.Command) (owner string, limited bool) {
	if p := s.Principal(principal); principal == "" || p != nil && p.IsAdmin() {
		return "", false
	}
	var subject string
	switch c := cmd.(type) {
	case cluster.RequestCmd:
		if s.isVoteRequest(&c.Request) {
			return "", false
		}
		subject = s.requestSubject(&c.Request)
	case cluster.Approve:
		subject = s.requestSubject(s.Request(c.Request))
	case cluster.CancelRequest:
		r := s.Request(c.Request)
		if r != nil && r.Effect() == api.EffectPending && r.Requester == "" {
			return "", false
		}
		subject = s.requestSubject(r)
	case cluster.PrepareCluster:
		subject = s.clusterSubject(c.Cluster)
	case lease.SetMaintenance:
		subject = s.clusterSubject(c.Cluster)
	case recovery.StartCommand:
		subject = s.executionSubject(&c.Execution)
	case recovery.SubmitApproval:
		subject = s.executionSubject(s.Execution(c.Execution))
	case recovery.PauseCommand:
		subject = s.executionSubject(s.Execution(c.Execution))
	case recovery.Abort:
		e := s.Execution(c.Execution)
		if e != nil && e.State == recovery.Running && !c.Rollback {
			return "", false
		}
		subject = s.executionSubject(e)
	case pool.OverrideRequest:
		if s.Pool(c.Pool) != nil {
			subject = " for pool " + c.Pool
		}
	case alert.Acknowledge:
		if a := s.Alerts.Alert(c.Alert); a != nil && !a.IsAcknowledged() {
			return "", false
		}
	case change.Approve, change.Reject, change.Review, drill.Start, drill.Skip, drill.AddNote, signoff.Sign:
		// These commands count against the principal's general quota.
	default: // The other commands need an admin.
		return "", false
	}
	return textutil.TruncateName(principal) + subject, true
}

// isVoteRequest reports whether r is a cluster member's request to fence a peer that is exempt from
// the quota. At most maxOpenVoteRequests open requests per host and principal are exempt.
//
// All nodes of a cluster share a principal, so a quota would let a faulty node prevent its own
// fencing. The API limits the rate of these requests for each address instead, and their events are
// rate limited too.
func (s *State) isVoteRequest(r *cluster.Request) bool {
	powersOff := r.Kind == cluster.RequestFenceOff || r.Kind == cluster.RequestReboot
	if !powersOff || r.Requester == "" || !s.CanActForMember(r.Principal) {
		return false
	}
	open := 0
	for _, other := range s.Requests() {
		if other.IsOpen() && other.Host == r.Host && other.Principal == r.Principal {
			open++
		}
	}
	return open < maxOpenVoteRequests
}

// clusterSubject returns the suffix that gives a principal a separate quota for the named cluster.
// It returns "" for an unknown name, so that inventing names creates no new quota.
func (s *State) clusterSubject(name string) string {
	if s.Cluster(name) == nil {
		return ""
	}
	return " for cluster " + name
}

// requestSubject returns the quota suffix for the cluster that a request names, or else for the
// cluster of its host. r may be nil.
func (s *State) requestSubject(r *cluster.Request) string {
	if r == nil {
		return ""
	}
	return s.clusterSubject(cmp.Or(r.Cluster, s.Placements[r.Host].Cluster))
}

// executionSubject returns the quota suffix for the first cluster that a plan execution targets. e
// may be nil.
func (s *State) executionSubject(e *recovery.Execution) string {
	if e == nil || len(e.Targets) == 0 {
		return ""
	}
	return s.clusterSubject(e.Targets[0].Cluster)
}
