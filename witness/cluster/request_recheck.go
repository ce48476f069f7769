package cluster

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
)

// A request can wait for an approval, for another action, or for a fence device to answer. It must
// never be carried out in a situation that its author did not see (safety rule 12). The request
// therefore records its preconditions, and recheckRequest compares them with the state until it
// starts. Each precondition contains the cluster's epoch, which increases with every promotion.

// RuleStale refuses a request or stops a recovery plan whose target changed while it waited.
const RuleStale = "request.stale"

// The roles that a [Precondition] records.
const (
	// RolePrimary is a primary with a live lease, or a corosync node that has the vote.
	RolePrimary = "primary"
	// RoleFailedPrimary is a primary whose lease has ended, and that may still accept writes.
	RoleFailedPrimary = "failed-primary"
	// RoleStandby is any other member.
	RoleStandby = "standby"
)

// Precondition is the state of one affected cluster at the time of a request.
type Precondition struct {
	Cluster string `json:"cluster"`
	Epoch   uint64 `json:"epoch"`
	// Role is the role of the member on the target host. For a switchover or a plan it describes
	// the cluster's primary, and is RoleFailedPrimary if no primary has a live lease.
	Role string `json:"role" enum:"primary,failed-primary,standby"`
}

// PreconditionOf returns the current epoch of a cluster, and the role of its member on a host. If
// host is empty, the role describes the cluster's primary.
func (s *Registry) PreconditionOf(c *Cluster, host string) Precondition {
	p := Precondition{Cluster: c.Name, Epoch: c.Epoch, Role: RoleStandby}
	isPrimary := host == "" || c.kind.MemberStatus(s, c, c.Spec.MemberOn(host).Name).IsPrimary
	switch {
	case isPrimary && c.IsPrimaryDown(), c.FormerPrimaryOn(host) != nil:
		p.Role = RoleFailedPrimary
	case isPrimary:
		p.Role = RolePrimary
	}
	return p
}

// currentPreconditions returns the current epoch and role for every cluster that a request affects.
func (s *Registry) currentPreconditions(request *Request) (all []Precondition) {
	for c := range s.AffectedClusters(request.Cluster, request.Host) {
		all = append(all, s.PreconditionOf(c, request.Host))
	}
	return all
}

// PreconditionsOnArrival returns the preconditions that a witness attaches to a request when it
// receives it. A request can take seconds to reach the Raft log, and its target may be promoted in
// that time. The result is nil unless the request is allowed to power off a primary.
func (s *Registry) PreconditionsOnArrival(request *Request) []Precondition {
	powersOff := request.Kind == RequestFenceOff || request.Kind == RequestReboot
	if !powersOff || !request.Overrides("fence.primary") {
		return nil
	}
	return s.currentPreconditions(request)
}

// initialPreconditions returns the preconditions of a new request. If the target was promoted after
// the request's arrival, the earlier precondition applies, which makes the request stale. Other
// differences are ignored, because the receiving witness may only have been behind the Raft leader.
func (s *Registry) initialPreconditions(request *Request, seenOnArrival []Precondition) []Precondition {
	seen := preconditionsByCluster(seenOnArrival)
	all := s.currentPreconditions(request)
	for i, now := range all {
		was, known := seen[now.Cluster]
		wasPromoted := known && now.Role == RolePrimary && now.Epoch > was.Epoch
		if wasPromoted && s.Cluster(now.Cluster).Traits().SinglePrimary {
			all[i] = was
		}
	}
	return all
}

func preconditionsByCluster(all []Precondition) map[string]Precondition {
	byCluster := make(map[string]Precondition, len(all))
	for _, p := range all {
		byCluster[p.Cluster] = p
	}
	return byCluster
}

// recheckRequest returns a refusal if a request that has not started must not start any more,
// because a permission, its target or its requester's vote has changed.
func (s *Registry) recheckRequest(request *Request) *entry.Error {
	isDryRun := request.ID == 0
	if isDryRun || request.Effect() != api.EffectPending {
		return nil
	}
	if err := s.recheckPermissions(request); err != nil {
		return entry.Refuse(err.Rule, message.New("request.permission-lost", "cause", err.Cause()))
	}
	if change := s.changeSince(request); change != message.None {
		return staleError(change)
	}
	// Until a request is accepted, it waits for the vote instead. See RequestEvaluator.requireVote.
	if request.Status == StatusRunning && request.Requester != "" {
		if holdsVote, f := checkRequesterVote(s, request); !holdsVote {
			return entry.Refuse(f.Rule,
				message.New("request.vote-lost", "requester", request.Requester, "host", request.Host))
		}
	}
	return s.Policy.RecheckExecution(request.Execution)
}

// staleError returns the refusal of a request whose target has changed in the described way.
func staleError(change message.Message) *entry.Error {
	return entry.Refuse(RuleStale, message.New("request.stale", "change", change))
}

// recheckPermissions checks the author of a request and everyone who approved it.
func (s *Registry) recheckPermissions(request *Request) *entry.Error {
	permissions := s.RequiredPermissions(request)
	if err := s.AccessChecker.Reauthorize(request.Principal, request.Credential, permissions...); err != nil {
		return err
	}
	need := entry.RequiredPermission{Permission: entry.PermissionApprove, Cluster: request.Cluster, Host: request.Host}
	for _, a := range request.Approvals {
		if err := s.AccessChecker.Reauthorize(a.Principal, a.Credential, need); err != nil {
			return err
		}
	}
	return nil
}

// changeSince describes the first change that makes a request stale, or returns message.None if
// there is none. A power-off of a host that is already fenced never becomes stale.
func (s *Registry) changeSince(request *Request) message.Message {
	// A fence agent's request relies on the vote, which recheckRequest checks itself. The vote is
	// expected to move while the request waits.
	restsOnVote := s.isAuthorizedByVote(request) && len(request.Override) == 0
	if restsOnVote || (request.Kind == RequestFenceOff && s.Host(request.Host).Fenced) {
		return message.None
	}
	before := preconditionsByCluster(request.Preconditions)
	for c := range s.AffectedClusters(request.Cluster, request.Host) {
		was, known := before[c.Name]
		if !known {
			return message.New("change.cluster-added", "cluster", c.Name)
		}
		if change := s.clusterChange(request, c, was); change != message.None {
			return change
		}
	}
	return message.None
}

// clusterChange describes a change of one cluster, since the precondition was recorded, that makes
// the request stale. It returns message.None if there is none. Which changes matter depends on the
// kind of request.
func (s *Registry) clusterChange(request *Request, c *Cluster, was Precondition) message.Message {
	now := s.PreconditionOf(c, request.Host)
	switch request.Kind {
	case RequestSwitchover:
		return switchoverChange(request, c, was, now)
	case RequestConfirmOff:
		return s.confirmationChange(request, c, was, now)
	case RequestFenceOn, RequestUnblock:
		if c.awaitsFenceOf(request.Host) && was.Role != RoleFailedPrimary {
			return message.New("change.primary-host-failed", "cluster", c.Name, "host", request.Host)
		}
		return message.None
	}
	return powerOffChange(request, c, was, now)
}

// newEpochMessage says that the cluster has had a promotion since the request was made.
func newEpochMessage(was, now Precondition) message.Message {
	return message.New("change.new-primary",
		"cluster", now.Cluster, "old_epoch", was.Epoch, "epoch", now.Epoch)
}

// failedAfter reports whether the current failure of the cluster's primary began after the request.
func (c *Cluster) failedAfter(request *Request) bool {
	return c.PendingFence != nil && c.PendingFence.Index > request.ID
}

// switchoverChange describes a change that makes a switchover stale: the cluster has a new primary,
// or its primary has failed or recovered. Otherwise it returns message.None.
func switchoverChange(request *Request, c *Cluster, was, now Precondition) message.Message {
	switch {
	case !c.Traits().SinglePrimary:
		return message.None
	case now.Epoch != was.Epoch:
		return newEpochMessage(was, now)
	case now.Role == RolePrimary && was.Role != RolePrimary:
		return message.New("change.primary-recovered", "cluster", c.Name)
	case now.Role != was.Role, c.failedAfter(request): // No user has accepted the data loss of this failure.
		return message.New("change.primary-lost", "cluster", c.Name)
	}
	return message.None
}

// powerOffChange describes a change that makes a power-off or a reboot stale: the target's role or
// the cluster's epoch is not the one that the author saw. Otherwise it returns message.None. The
// failure of a primary that was the target anyway does not count.
func powerOffChange(request *Request, c *Cluster, was, now Precondition) message.Message {
	if former := c.FormerPrimaryOn(request.Host); former != nil && former.Epoch <= was.Epoch {
		return message.None // The failover went ahead, but this host may still accept writes.
	}
	awaitedApproval := request.Status == StatusAwaitingApproval || len(request.Approvals) > 0
	// Recovery plans change epochs themselves, and a corosync epoch changes whenever a node
	// leaves. There, the epoch matters only for the primary, or if a second person was involved.
	epochMayChange := !c.Traits().SinglePrimary || (request.Execution != 0 && now.Role == RoleStandby)
	epochMatters := awaitedApproval || !epochMayChange
	failedAsExpected := was.Role == RolePrimary && (now.Role == RoleFailedPrimary || !c.Traits().SinglePrimary)
	switch {
	case now.Role != was.Role && !failedAsExpected:
		return message.New("change.role",
			"host", request.Host, "cluster", c.Name, "old_role", was.Role, "role", now.Role)
	case now.Epoch != was.Epoch && epochMatters:
		return newEpochMessage(was, now)
	}
	return message.None
}

// confirmationChange describes a change that voids an operator's confirmation that a host is off:
// the host has shown that it is running, or the cluster has a new primary. Otherwise it returns
// message.None.
func (s *Registry) confirmationChange(request *Request, c *Cluster, was, now Precondition) message.Message {
	member := c.Spec.MemberOn(request.Host).Name
	reconnected := c.kind.MemberStatus(s, c, member).SinceIndex > request.ID
	becamePrimary := now.Role == RolePrimary && was.Role != RolePrimary
	lostLeaseAgain := c.Primary == member && c.failedAfter(request)
	heldLeaseAgain := becamePrimary || lostLeaseAgain
	switch {
	case reconnected, heldLeaseAgain, s.renewedSince(c, member, request.At):
		return message.New("change.member-connected", "host", request.Host, "member", member)
	case now.Epoch != was.Epoch:
		return newEpochMessage(was, now)
	}
	return message.None
}

// renewedSince reports whether a member must have renewed its lease after a cluster time. Renewals
// are not in the Raft log, but a lease that has outlived its TTL since then was renewed.
func (s *Registry) renewedSince(c *Cluster, member string, since entry.Time) bool {
	m := c.MemberNamed(member)
	if m == nil {
		return false
	}
	lease, ok := s.KV.Lease(m.Lease)
	if !ok || lease.Dead {
		return false
	}
	const expiryDelay = 5 * time.Second // An expiry reaches the log slightly after the deadline.
	return s.Now.Sub(since) > time.Duration(lease.TTL)*time.Second+expiryDelay
}

// voidConfirmations refuses the waiting confirmations for a host that has just shown that it is
// running. This cannot be left to recheckRequest, because the state keeps only the latest signal.
func (tx Tx) voidConfirmations(host string, sign message.Message) {
	for id := range tx.State.openRequests.All() {
		if r := tx.State.Request(id); r.Kind == RequestConfirmOff && r.Host == host {
			err := staleError(message.New("change.host-running", "host", host, "sign", sign))
			tx.endRequest(id, StatusRefused, err.Rule, err.Cause())
		}
	}
}

// passesPolicy applies the configured freezes and rules to every cluster that the request affects.
// It refuses the request and returns false at the first one that the request does not override.
func (q *RequestEvaluator) passesPolicy() bool {
	for _, f := range q.View.policyRefusals(q.Request) {
		if !q.Require(false, f) {
			return false
		}
	}
	return true
}

// isFrozenWhileWaiting reports whether a freeze began after a power-off was decided, but before its
// device received a command. The Raft leader then evaluates the request again, so that the freeze
// can still stop it.
func (v View) isFrozenWhileWaiting(request *Request) bool {
	if request.Status != StatusRunning || request.Effect() != api.EffectPending {
		return false
	}
	return slices.ContainsFunc(v.policyRefusals(request), func(f health.Finding) bool {
		return !request.Overrides(f.Rule)
	})
}

// policyRefusals returns the configured freezes and rules that forbid a request now.
func (v View) policyRefusals(request *Request) []health.Finding {
	// A member that holds the vote asks for fencing as part of a failover, which no freeze stops.
	if v.State.isAuthorizedByVote(request) && len(request.Override) == 0 {
		return nil
	}
	return v.State.Policy.Refusals(v.Presence, request)
}
