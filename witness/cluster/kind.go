package cluster

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Kind is the behavior that differs between kinds of cluster. A kind has no state of its own: it
// keeps what it needs in Cluster.KindState. A member that is passed by name is always a configured
// one.
//
// A kind whose primary holds a lease embeds [LeaseBase], and then needs only nine methods. Package
// cluster/example shows them.
type Kind interface {
	// Name returns the value of `kind:` in the configuration.
	Name() string
	// Traits returns the properties of the kind. They must never change.
	Traits() Traits

	StateMachine
	Decider
	Reporter
}

// StateMachine has the methods on which Apply depends. Every witness must get the same result from
// them, so they must be deterministic, and may change only with a new feature level.
type StateMachine interface {
	Lifecycle
	FencingRules
	Inspector
	Invariants
}

// Lifecycle configures, restores and removes a cluster. It is part of [StateMachine].
type Lifecycle interface {
	// Commands returns the Raft log commands that only this kind has.
	Commands() []entry.Handler[Tx]
	// Validate adds the errors in spec to v. The path is the position of spec in the configuration.
	Validate(v *host.Validator, path string, spec *ClusterSpec)
	// Adopt initializes a new cluster and stores it.
	Adopt(tx Tx, c *Cluster)
	// Reconfigure updates a copy of a cluster whose Spec has changed. The caller stores the copy.
	Reconfigure(tx Tx, c *Cluster)
	// CheckRemoval returns an error if the cluster must not be removed now.
	CheckRemoval(c *Cluster) *entry.Error
	// Restore updates a copy of a cluster after a restore from backup, when any member may be the
	// primary.
	Restore(tx Tx, c *Cluster)
	// Load decodes Cluster.KindState from a snapshot. The data may be empty. Load returns false if
	// the data belongs to another kind.
	Load(c *Cluster, own []byte) bool
}

// FencingRules checks power-offs and applies their results. It is part of [StateMachine].
type FencingRules interface {
	// ProtectsLeaderKey reports whether the leader key is kept until the primary is fenced.
	ProtectsLeaderKey(spec *ClusterSpec) bool
	// UsesFenceDevices reports whether the witnesses ever power a host of the cluster off.
	UsesFenceDevices(spec *ClusterSpec) bool
	// CheckFence refuses an automatic power-off unless the state shows its cause.
	CheckFence(s *Registry, c *Cluster, p *Decision, item *PlannedAction) *entry.Error
	// CheckFenceNeeded returns an error if a planned automatic power-off is no longer needed.
	CheckFenceNeeded(c *Cluster, host string) error
	// OnFenceConfirmed runs in the entry that confirms that a member's host is off. It must copy c
	// to change it.
	OnFenceConfirmed(tx Tx, c *Cluster, member string, how Release)
	// OnFenceUnconfirmed runs after a power-off that was not confirmed. It must copy c to change
	// it.
	OnFenceUnconfirmed(tx Tx, c *Cluster, member string)
}

// Inspector derives facts about a cluster from the state. It is part of [StateMachine].
type Inspector interface {
	// Status describes the cluster.
	Status(c *Cluster) Status
	// MemberStatus describes one member.
	MemberStatus(s *Registry, c *Cluster, member string) MemberStatus
	// Connection describes the connection of a member, if the kind tracks connections.
	Connection(c *Cluster, member string) Connection
	// HasVote reports whether a host is in the partition that has the vote. Only that partition may
	// request a power-off, which prevents a fence race.
	HasVote(s *Registry, c *Cluster, host string) (holds bool, why string)
	// RemainingPrimaryTime returns how long an unreachable member may still act as the primary.
	RemainingPrimaryTime(s *Registry, c *Cluster, member string, now entry.Time) time.Duration
	// NeedsEvaluation reports whether the leader has to evaluate the cluster although no lease is
	// late or expired.
	NeedsEvaluation(s *Registry, c *Cluster) bool
}

// Invariants checks the safety rules of a kind. It is part of [StateMachine].
type Invariants interface {
	// CheckStep returns an error if a change would violate a rule. A violation stops the witness.
	CheckStep(old, next *Cluster) error
	// Violations returns the violations after a complete entry, for the simulator. The argument old
	// may be nil.
	Violations(s *Registry, old, c *Cluster) []string
}

// Decider has the methods with which the leader decides. Their result goes into the Raft log, where
// [StateMachine] checks it, so they may change in any release.
type Decider interface {
	// IsIdle reports that Evaluate would propose nothing now. It is a cheap test that avoids
	// calling Evaluate.
	IsIdle(v View, c *Cluster) bool
	// Evaluate evaluates the failover rules, and proposes the actions that follow from them.
	Evaluate(j *Evaluator)
	// EvaluatePowerOff evaluates the rules for a requested power-off.
	EvaluatePowerOff(q *RequestEvaluator, c *Cluster, member string) bool
	// EvaluateSwitchover accepts or refuses a requested switchover.
	EvaluateSwitchover(q *RequestEvaluator, c *Cluster)
}

// Reporter has the methods behind the status and the alerts. They may change in any release.
type Reporter interface {
	// Health reports how well the cluster is protected.
	Health(v View, c *Cluster) health.Health
	// Remediate adds the steps that an operator has to take.
	Remediate(v View, w *RemediationBuilder)
	// UntestedDeviceEffect describes how an untested fence device affects a failover, or returns
	// "".
	UntestedDeviceEffect(c *Cluster) string
	// RemovalEffect describes what happens to the members if the cluster is removed.
	RemovalEffect(s *Registry, c *Cluster) string
}

// KeyedKind is a kind whose members keep keys below Spec.Prefix, and whose primary holds a lease.
// Its additional methods must be deterministic, like those of [StateMachine].
type KeyedKind interface {
	Kind
	Roles
	// KeyChanged is called after any key but the leader key has changed. The argument name is the
	// cluster, and rest is the name of the key below its prefix.
	KeyChanged(tx Tx, name, rest string, ev *kv.Event)
	// CheckPromotion returns an error if a member must not take the vacant leader key. The member
	// is configured, and its host is not fenced.
	CheckPromotion(s *Registry, c *Cluster, member string) *entry.Error
}

// Roles determines to which members clients are directed. The methods of [Registry] with the same
// names document each method.
type Roles interface {
	CurrentPrimary(s *Registry, c *Cluster) string
	IsStandbyCluster(s *Registry, c *Cluster) bool
	HealthCheckFilter(s *Registry, c *Cluster, check string) func(member string) bool
	CheckEligible(s *Registry, c *Cluster, m *Member) error
}

// Status describes a cluster, as far as that follows from the replicated state alone.
type Status struct {
	// MembershipUnstable reports that the members do not agree on their partitions yet.
	MembershipUnstable bool
	// VoteMoving reports that the vote is being withdrawn from a partition. No member is named as
	// primary in the meantime.
	VoteMoving bool
	Degraded   bool // Degraded reports that the cluster has no primary or lacks a member.
	InUse      bool // InUse reports that a member is the primary or could become it.
	// ConnectedMembers counts the members that are in contact with the witnesses, configured or
	// not.
	ConnectedMembers int
}

// MemberStatus describes one member.
type MemberStatus struct {
	// IsPrimary reports that the member is the primary, or is in the partition that has the vote.
	// Its lease may have ended.
	IsPrimary bool
	Connected bool
	// SinceIndex is the Raft index at which the member's current process began to report, or 0. A
	// power-off from before that index says nothing about this process.
	SinceIndex uint64
	// FenceAttempts counts the unconfirmed power-offs of a member that has no PendingFence to count
	// them.
	FenceAttempts int
}

// Connection describes the connection of a member to the witnesses, for operators.
type Connection struct {
	State string
	// IneligibleReason explains why the member cannot take over if it is not connected.
	IneligibleReason string
	// SignOfLife describes the connection that proves that the host is on. It is empty without one.
	SignOfLife message.Message
}

// Kinds lists all supported kinds of cluster.
type Kinds []Kind

// Of returns the kind that a spec names. For an unknown name it returns the first kind, so that the
// rest of the spec can still be validated.
func (all Kinds) Of(spec *ClusterSpec) Kind {
	return all[max(0, slices.IndexFunc(all, func(k Kind) bool { return k.Name() == spec.Kind }))]
}

// Names returns the valid values of `kind:` in the configuration.
func (all Kinds) Names() (names []string) {
	for _, k := range all {
		names = append(names, k.Name())
	}
	return names
}

// Prefix returns the prefix of a cluster's etcd keys, or "" if its kind has no keys.
func (all Kinds) Prefix(spec *ClusterSpec) string {
	if _, keyed := all.Of(spec).(KeyedKind); !keyed {
		return ""
	}
	return spec.Prefix()
}

// protectsLeaderKey reports whether a cluster with this spec keeps its leader key until the primary
// is known to have stopped.
func (s *Registry) protectsLeaderKey(spec *ClusterSpec) bool {
	return s.Kinds.Of(spec).ProtectsLeaderKey(spec)
}

// ProtectsLeaderKey reports whether the leader key, which names the primary, outlives its lease
// until the primary is known to have stopped.
func (c *Cluster) ProtectsLeaderKey() bool { return c.kind.ProtectsLeaderKey(c.Spec) }

// IsVoteMoving reports whether the quorum device is withdrawing its vote from a partition. It is
// always false for a cluster with a single primary.
func (c *Cluster) IsVoteMoving() bool {
	return !c.Traits().SinglePrimary && c.kind.Status(c).VoteMoving
}

// Kind returns the implementation of the cluster's kind.
func (c *Cluster) Kind() Kind { return c.kind }
