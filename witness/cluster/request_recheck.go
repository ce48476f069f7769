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
// therefore records its preconditions, and recheck compares them with the state until it starts.

// RuleStale refuses a request or stops a plan whose target changed while it waited.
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

func (s *Registry) preconditions(r *Request) (all []Precondition) {
	for c := range s.AffectedClusters(r.Cluster, r.Host) {
		all = append(all, s.PreconditionOf(c, r.Host))
	}
	return all
}

// recheck returns a refusal if a request that has not started must not start any more.
func (s *Registry) recheck(r *Request) *entry.Error {
	isDryRun := r.ID == 0
	if isDryRun || r.Effect() != api.EffectPending {
		return nil
	}
	if err := s.recheckPermissions(r); err != nil {
		return entry.Refuse(err.Rule, message.New("request.permission-lost", "cause", err.Cause()))
	}
	if change := s.changeSince(r); change != message.None {
		return staleError(change)
	}
	// Before a request is planned, it waits for the vote instead. See RequestEvaluator.mayAsk.
	if r.Status == StatusRunning && r.Requester != "" {
		if holdsVote, f := ruleVote(s, r); !holdsVote {
			return entry.Refuse(f.Rule, message.New("request.vote-lost", "requester", r.Requester, "host", r.Host))
		}
	}
	return s.Policy.RecheckExecution(r.Execution)
}

func staleError(change message.Message) *entry.Error {
	return entry.Refuse(RuleStale, message.New("request.stale", "change", change))
}

// recheckPermissions checks the author of a request and everyone who approved it.
func (s *Registry) recheckPermissions(r *Request) *entry.Error {
	if err := s.AccessChecker.Reauthorize(r.Principal, r.Credential, s.RequiredPermissions(r)...); err != nil {
		return err
	}
	need := entry.RequiredPermission{Permission: entry.PermissionApprove, Cluster: r.Cluster, Host: r.Host}
	for _, a := range r.Approvals {
		if err := s.AccessChecker.Reauthorize(a.Principal, a.Credential, need); err != nil {
			return err
		}
	}
	return nil
}

// changeSince describes the first change that makes a request stale, or returns "" if there is none.
func (s *Registry) changeSince(r *Request) message.Message {
	// A fence agent's request rests on the vote, which recheck checks itself. The vote is
	// expected to move while the request waits.
	restsOnVote := s.byVote(r) && len(r.Override) == 0
	if restsOnVote || r.Kind == RequestFenceOff && s.Host(r.Host).Fenced {
		return message.None
	}
	before := make(map[string]Precondition, len(r.Preconditions))
	for _, p := range r.Preconditions {
		before[p.Cluster] = p
	}
	for c := range s.AffectedClusters(r.Cluster, r.Host) {
		was, known := before[c.Name]
		if !known {
			return message.New("change.cluster-added", "cluster", c.Name)
		}
		if change := s.clusterChange(r, c, was); change != message.None {
			return change
		}
	}
	return message.None
}

func (s *Registry) clusterChange(r *Request, c *Cluster, was Precondition) message.Message {
	now := s.PreconditionOf(c, r.Host)
	switch r.Kind {
	case RequestSwitchover:
		return switchoverChange(r, c, was, now)
	case RequestConfirmOff:
		return s.confirmationChange(r, c, was, now)
	case RequestFenceOn:
		if c.fences(r.Host) && was.Role != RoleFailedPrimary {
			return message.New("change.primary-host-failed", "cluster", c.Name, "host", r.Host)
		}
		return message.None
	}
	return powerOffChange(r, c, was, now)
}

func newEpoch(was, now Precondition) message.Message {
	return message.New("change.new-primary",
		"cluster", now.Cluster, "old_epoch", was.Epoch, "epoch", now.Epoch)
}

// failedAfter reports whether the current failure of the cluster's primary began after the request.
func (c *Cluster) failedAfter(r *Request) bool {
	return c.PendingFence != nil && c.PendingFence.Index > r.ID
}

func switchoverChange(r *Request, c *Cluster, was, now Precondition) message.Message {
	switch {
	case !c.Traits().SinglePrimary:
		return message.None
	case now.Epoch != was.Epoch:
		return newEpoch(was, now)
	case now.Role == RolePrimary && was.Role != RolePrimary:
		return message.New("change.primary-recovered", "cluster", c.Name)
	case now.Role != was.Role, c.failedAfter(r): // Nobody has accepted the data loss of this failure.
		return message.New("change.primary-lost", "cluster", c.Name)
	}
	return message.None
}

func powerOffChange(r *Request, c *Cluster, was, now Precondition) message.Message {
	if former := c.FormerPrimaryOn(r.Host); former != nil && former.Epoch <= was.Epoch {
		return message.None // The failover went ahead, but this host may still accept writes.
	}
	awaitedApproval := r.Status == StatusAwaitingApproval || len(r.Approvals) > 0
	// The steps of a plan change epochs themselves, and a corosync epoch changes whenever a node
	// leaves. There, the epoch matters only for the primary, or if a second person was involved.
	epochMatters := awaitedApproval || c.Traits().SinglePrimary && (r.Execution == 0 || now.Role != RoleStandby)
	failedAsExpected := was.Role == RolePrimary && (now.Role == RoleFailedPrimary || !c.Traits().SinglePrimary)
	switch {
	case now.Role != was.Role && !failedAsExpected:
		return message.New("change.role",
			"host", r.Host, "cluster", c.Name, "old_role", was.Role, "role", now.Role)
	case now.Epoch != was.Epoch && epochMatters:
		return newEpoch(was, now)
	}
	return message.None
}

// confirmationChange voids a confirmation once its host has shown that it is running.
func (s *Registry) confirmationChange(r *Request, c *Cluster, was, now Precondition) message.Message {
	member := c.Spec.MemberOn(r.Host).Name
	reconnected := c.kind.MemberStatus(s, c, member).SinceIndex > r.ID
	heldLeaseAgain := now.Role == RolePrimary && was.Role != RolePrimary || c.Primary == member && c.failedAfter(r)
	switch {
	case reconnected, heldLeaseAgain, s.renewedSince(c, member, r.At):
		return message.New("change.member-connected", "host", r.Host, "member", member)
	case now.Epoch != was.Epoch:
		return newEpoch(was, now)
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
// running. This cannot be left to recheck, because the state keeps only the latest signal.
func (tx Tx) voidConfirmations(host string, sign message.Message) {
	for id := range tx.State.openRequests.All() {
		if r := tx.State.Request(id); r.Kind == RequestConfirmOff && r.Host == host {
			err := staleError(message.New("change.host-running", "host", host, "sign", sign))
			tx.endRequest(id, StatusRefused, err.Rule, err.Cause())
		}
	}
}

// passesPolicy applies the configured freezes and rules to every cluster that the request affects.
func (q *RequestEvaluator) passesPolicy() bool {
	for _, f := range q.View.policyRefusals(q.Request) {
		if !q.Require(false, f) {
			return false
		}
	}
	return true
}

// frozenWhileWaiting reports whether a freeze began after a power-off was planned, but before its
// device received a command.
func (v View) frozenWhileWaiting(r *Request) bool {
	if r.Status != StatusRunning || r.Effect() != api.EffectPending {
		return false
	}
	return slices.ContainsFunc(v.policyRefusals(r), func(f health.Finding) bool { return !r.Overrides(f.Rule) })
}

func (v View) policyRefusals(r *Request) []health.Finding {
	// A member that holds the vote asks for fencing as part of a failover, which no freeze stops.
	if v.State.byVote(r) && len(r.Override) == 0 {
		return nil
	}
	return v.State.Policy.Refusals(v.Presence, r)
}
