package cluster

import (
	"math"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// Traits are the properties of a kind on which shared code depends. Shared code tests the property
// that it needs, and never the name of a kind.
type Traits struct {
	// SinglePrimary means that one member is the primary, and that it holds a lease. The kind must
	// implement [KeyedKind]. Otherwise a partition of the members has the vote, and a resource
	// manager such as Pacemaker decides where the service runs.
	SinglePrimary bool
	// ClientsWriteKeys means that the members write the cluster's keys through the etcd API.
	// Otherwise those keys are read-only.
	ClientsWriteKeys bool
	// AgentSessions means that an agent on each host keeps a session through the HTTP API, and
	// reports the role of its member. Such clusters may share hosts.
	AgentSessions bool
	// PatroniAPI means that the members serve Patroni's REST API, which the witnesses probe.
	PatroniAPI bool
	// SyncEvidence means that synchronous replication can prove that a lost primary cannot commit.
	SyncEvidence bool
	// AcceptsLoss means that an operator can promote a replica that lacks writes.
	AcceptsLoss bool
	// WALPositions means that replication positions are bytes of PostgreSQL WAL.
	WALPositions bool
	// DefaultMaxLag applies if [Settings.MaxLag] is 0.
	DefaultMaxLag int64
	// DefaultPort is the port of the service, or 0 if the kind can protect any service.
	DefaultPort uint16
}

// Traits returns the properties of the cluster's kind.
func (c *Cluster) Traits() Traits { return c.kind.Traits() }

// The interfaces below are optional. Shared code uses them if a kind implements them.

// ExternalSwitchovers is a kind whose members carry out switchovers that are requested in a key,
// by the witnesses or by another tool. Its methods must be deterministic.
type ExternalSwitchovers interface {
	// RequestedSwitchover reports whether a switchover is requested, and for when. The time is zero
	// unless the switchover is scheduled.
	RequestedSwitchover(c *Cluster) (at time.Time, requested bool)
	// WakePrimary makes the primary notice a new request.
	WakePrimary(tx Tx, c *Cluster)
}

// SwitchoverRequested reports whether the members have a request for a switchover, now or later.
func (c *Cluster) SwitchoverRequested() bool { return c.IsSwitchoverDue(math.MaxInt64) }

// IsSwitchoverDue reports whether the members have a request for a switchover that is due at the
// given time, in Unix milliseconds. No failover depends on the result.
func (c *Cluster) IsSwitchoverDue(wall int64) bool {
	kind, ok := c.kind.(ExternalSwitchovers)
	if !ok {
		return false
	}
	at, requested := kind.RequestedSwitchover(c)
	return requested && at.UnixMilli() <= wall
}

// RejoinChecker is a kind in which a working replica can be permanently excluded from a promotion.
type RejoinChecker interface {
	// CheckRejoined implements [Registry.CheckRejoined].
	CheckRejoined(s *Registry, c *Cluster, m *Member) error
}

// CheckRejoined returns an error unless a member is a working replica that has caught up with the
// primary. The error tells an operator why not, and refers to the member as "it".
func (s *Registry) CheckRejoined(c *Cluster, m *Member) error {
	if kind, ok := c.kind.(RejoinChecker); ok {
		return kind.CheckRejoined(s, c, m)
	}
	return s.CheckEligible(c, m)
}

// ProbeRecorder is a kind that keeps results of probes. Its method must be deterministic.
type ProbeRecorder interface {
	// RecordProbe updates a copy of the cluster. The caller stores the copy.
	RecordProbe(tx Tx, c *Cluster, p MemberProbe)
}

// Identity is what the witnesses know about the machine that acts as a member.
type Identity struct {
	Address          string          // The source address of its requests, if known.
	Conflict         message.Message // A recent attempt of another machine to act as the member.
	SharedCredential bool            // Its credential is valid for other members too.
}

// IdentityTracker is a kind that knows the identity of every member, and not only of the primary.
type IdentityTracker interface {
	Identity(c *Cluster, member string, now entry.Time) Identity
}

// Identity returns what is known about the machine that acts as a member.
func (c *Cluster) Identity(member string, now entry.Time) Identity {
	if kind, ok := c.kind.(IdentityTracker); ok {
		return kind.Identity(c, member, now)
	}
	if member == c.Primary {
		return Identity{Address: c.PrimaryAddress}
	}
	return Identity{}
}
