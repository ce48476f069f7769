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

// Kind is the behaviour that differs between kinds of cluster. A kind has no state of its own: it keeps
// what it needs in Cluster.KindState. A member that is passed by name is always a configured one.
//
// A kind whose primary holds a lease embeds [Leased], and then needs only nine methods. Package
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

// StateMachine has the methods on which Apply depends. Every witness must get the same result from them,
// so they must be deterministic, and may change only with a new feature level.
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
	// Restore updates a copy of a cluster after a restore from backup, when any member may be the primary.
	Restore(tx Tx, c *Cluster)
	// Load decodes Cluster.KindState from a snapshot. The data may be empty. Load returns false if the data
	// belongs to another kind.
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
	// ObsoleteReason returns why a planned automatic power-off is no longer needed, or "".
	ObsoleteReason(c *Cluster, host string) string
	// OnFenceConfirmed runs in the entry that confirms that a member's host is off. It must copy c to change it.
	OnFenceConfirmed(tx Tx, c *Cluster, member string, how Release)
	// OnFenceUnconfirmed runs after a power-off that was not confirmed. It must copy c to change it.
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
	// HasVote reports whether a host is in the partition that has the vote. Only that partition may request
	// a power-off, which prevents a fence race.
	HasVote(s *Registry, c *Cluster, host string) (holds bool, why string)
	// RemainingPrimaryTime returns how long an unreachable member may still act as the primary.
	RemainingPrimaryTime(s *Registry, c *Cluster, member string, now entry.Time) time.Duration
	// NeedsEvaluation reports whether the leader has to evaluate the cluster although no lease is late or expired.
	NeedsEvaluation(s *Registry, c *Cluster) bool
}

// Invariants checks the safety rules of a kind. It is part of [StateMachine].
type Invariants interface {
	// StepViolation returns the rule that a change would violate, or "". A violation stops the witness.
	StepViolation(old, next *Cluster) string
	// Violations returns the violations after a complete entry, for the simulator. The argument old may be nil.
	Violations(s *Registry, old, c *Cluster) []string
}

// Decider has the methods with which the leader decides. Their result goes into the Raft log, where
// [StateMachine] checks it, so they may change in any release.
type Decider interface {
	// IsIdle reports that Judge would propose nothing now. It is a cheap test that avoids calling Judge.
	IsIdle(v View, c *Cluster) bool
	// Evaluate evaluates the failover rules, and proposes the actions that follow from them.
	Evaluate(j *Evaluator)
	// EvaluatePowerOff evaluates the rules for a requested power-off.
	EvaluatePowerOff(q *RequestEvaluator, c *Cluster, member string) bool
	// EvaluateSwitchover plans or refuses a requested switchover.
	EvaluateSwitchover(q *RequestEvaluator, c *Cluster)
}

// Reporter has the methods behind the status and the alerts. They may change in any release.
type Reporter interface {
	// Health reports how well the cluster is protected.
	Health(v View, c *Cluster) health.Health
	// Remediation adds the steps that an operator has to take.
	Remediate(v View, w *RemediationBuilder)
	// UntestedDeviceEffect describes how an untested fence device affects a failover, or returns "".
	UntestedDeviceEffect(c *Cluster) string
	// RemovalEffect describes what happens to the members if the cluster is removed.
	RemovalEffect(s *Registry, c *Cluster) string
}

// KeyedKind is a kind whose members keep keys below Spec.Prefix, and whose primary holds a lease. Its
// additional methods must be deterministic, like those of [StateMachine].
type KeyedKind interface {
	Kind
	Roles
	// KeyChanged follows any key but the leader key; rest is its name below the prefix.
	KeyChanged(tx Tx, name, rest string, ev *kv.Event)
	// CheckPromotion says why a declared member whose host is not fenced may not take the vacant leader key, or returns nil.
	CheckPromotion(s *Registry, c *Cluster, member string) *entry.Error
}

// Roles says which member clients are sent to. The methods of [Registry] with these names say what each means.
type Roles interface {
	CurrentPrimary(s *Registry, c *Cluster) string
	IsStandbyCluster(s *Registry, c *Cluster) bool
	HealthCheckFilter(s *Registry, c *Cluster, check string) func(member string) bool
	IneligibleReason(s *Registry, c *Cluster, m *Member) string
}

// Status is how things are with a cluster, as far as that follows from the state alone.
type Status struct {
	MembershipUnstable bool // its members do not agree yet who is with whom
	VoteMoving         bool // the vote is being withdrawn from the holder: nobody is named
	Degraded           bool // it has no holder, or lacks a member
	InUse              bool // anybody holds it, or could
	ConnectedMembers   int  // members that talk to the witnesses, declared or not
}

// MemberStatus is how things are with one member.
type MemberStatus struct {
	IsPrimary     bool // it is the holder, or a part of it; its lease may be dead
	Connected     bool
	SinceIndex    uint64 // entry with which its present life began to report: a proof from before is of another life; 0 = none
	FenceAttempts int    // power-offs that proved nothing, if it has no pending fence to count them
}

// Connection is the connection of a member to the witnesses, for people.
type Connection struct {
	State            string
	IneligibleReason string          // why it could not take over without one
	SignOfLife       message.Message // Alive describes the connection that proves that the host is on. It is empty without one.
}

// Kinds are all kinds that there are.
type Kinds []Kind

// Of returns the kind of a declared cluster. One that does not exist is checked as if it were the first.
func (all Kinds) Of(spec *ClusterSpec) Kind {
	return all[max(0, slices.IndexFunc(all, func(k Kind) bool { return k.Name() == spec.Kind }))]
}

// Names returns what `kind:` may say.
func (all Kinds) Names() (names []string) {
	for _, k := range all {
		names = append(names, k.Name())
	}
	return names
}

// Prefix returns below which prefix the keys of a cluster lie; "" if its kind has none.
func (all Kinds) Prefix(spec *ClusterSpec) string {
	if _, keyed := all.Of(spec).(KeyedKind); !keyed {
		return ""
	}
	return spec.Prefix()
}

func (s *Registry) guarded(spec *ClusterSpec) bool { return s.Kinds.Of(spec).ProtectsLeaderKey(spec) }

// ProtectsLeaderKey says whether the leader key is kept until its holder is proven off.
func (c *Cluster) ProtectsLeaderKey() bool { return c.kind.ProtectsLeaderKey(c.Spec) }

// IsVoteMoving says whether the vote is being withdrawn from the holder.
func (c *Cluster) IsVoteMoving() bool {
	return !c.Traits().SinglePrimary && c.kind.Status(c).VoteMoving
}

// Kind returns its kind.
func (c *Cluster) Kind() Kind { return c.kind }
