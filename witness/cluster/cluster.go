package cluster

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Cluster is the replicated state of one managed cluster. It is immutable: a change is made to the
// result of [Tx.CopyCluster] and published with [Tx.Put], which asserts the safety rules in
// invariants.go.
//
// A cluster with a single primary is in one of three states:
//
//   - Vacant: Primary is empty and PendingFence is nil. A member may be promoted.
//   - Active: Primary is set and PendingFence is nil. The primary has a valid lease.
//   - Fence pending: both are set. The primary has lost its lease but may still accept writes, so
//     no other member may be promoted.
//
// Primary alone therefore does not tell which member serves clients. Use [Registry.CurrentPrimary]
// for that.
//
// The leader key is the etcd key that names the primary, and is unrelated to the Raft leader.
// Fields of type entry.Time are in cluster time, which stands still while the witnesses have no
// Raft leader.
type Cluster struct {
	// Spec is the cluster's configuration. It is never nil. A snapshot does not store it here, and
	// [Registry.Load] takes it from the configuration.
	Spec *ClusterSpec `json:"-"`

	// kind implements the behavior that Spec.Kind names. It is never nil, and it never changes,
	// because a configuration that changes the kind of a cluster is refused.
	kind Kind

	// residency limits which members may become the primary, or is nil. Like Spec, it comes from
	// the configuration.
	residency *Residency

	// Name identifies the cluster in the configuration and in the [Registry]. It always equals
	// Spec.Name and never changes.
	Name string `json:"name"`

	// Version is the Raft index of the last change that a decision depends on. It never decreases.
	// A [Decision] is applied only if it was made for the current Version, so the Raft leader
	// cannot act on outdated facts. Routine reports, such as replication positions, leave it
	// unchanged.
	Version uint64 `json:"version"`

	// Epoch counts the promotions, and is the fencing token with which other systems can reject a
	// former primary. It is 0 before the first promotion.
	//
	// Invariant: an epoch has at most one primary. Epoch increases by exactly one with each
	// promotion and never decreases, even if the cluster is removed and configured again. Only a
	// restore makes it jump, to a value above all earlier ones.
	Epoch uint64 `json:"epoch"`

	// Primary is the member that the leader key names, or "" while the cluster is vacant. It stays
	// set while a fence is pending. For corosync, it lists the nodes of the partition that has the
	// vote.
	//
	// Invariant: another member becomes Primary only in a new epoch. If the cluster protects its
	// leader key, the cluster must be vacant first, which prevents two primaries.
	Primary string `json:"holder,omitempty"`

	// PrimaryHost is the configured host of Primary, which a failover has to fence. It is "" while
	// the cluster is vacant, if Primary is not a configured member, and for corosync. If the
	// cluster protects its leader key, a configuration that moves the primary to another host is
	// refused, because the wrong machine would then be fenced.
	PrimaryHost string `json:"holder_host,omitempty"`

	// PrimaryLease is the ID of the lease of the leader key, or 0 while the cluster is vacant. It
	// can change within an epoch, for example when Patroni restarts.
	//
	// Invariant: if the cluster protects its leader key, this lease is marked dead exactly while
	// PendingFence is set, and it carries no other protected leader key.
	PrimaryLease int64 `json:"holder_lease,omitempty"`

	// PrimarySince is the time of the latest promotion. A release leaves it unchanged, and a
	// restore resets it to 0. A report that the host has been unreachable since before this time is
	// not a sign that this primary has failed.
	PrimarySince entry.Time `json:"holder_since,omitempty"`

	// PrimaryAddress is the source address of the primary's calls, or "" if it is not known. It is
	// cleared when the primary is released. While it belongs to another host than PrimaryHost, a
	// power-off of PrimaryHost does not count as fencing, because it would not stop the primary.
	PrimaryAddress string `json:"holder_address,omitempty"`

	// MemberAddresses maps each member to the latest source address from which its Patroni or
	// corosync node has called. Only configured addresses of the member's host are recorded. An
	// entry outlives the member's keys and sessions, so a copy of the machine at an unknown address
	// is still refused after the original has stopped.
	MemberAddresses map[string]string `json:"member_addresses,omitempty"`

	// LastPrimary is the previous primary while the cluster is vacant. DNS uses it for the
	// last-good policy. Every promotion clears it, so it is "" whenever Primary is set.
	LastPrimary string `json:"last,omitempty"`

	// PendingFence is set from the end of the primary's lease until the primary is released or
	// reinstated, and is nil otherwise. During that time the leader key is kept, so no other member
	// can be promoted.
	//
	// Invariant: if PendingFence is set, Primary is set too, and PendingFence.Host equals
	// PrimaryHost.
	PendingFence *PendingFence `json:"pending_fence,omitempty"`

	// LastRelease records how the latest finished epoch ended, and the evidence that made this
	// safe. It is nil until an epoch has ended.
	//
	// Invariant: if the cluster protects its leader key, every promotion but the first requires a
	// LastRelease for the preceding epoch, with evidence that is not unknown.
	LastRelease *Release `json:"release,omitempty"`

	// Members contains the latest report of each member, sorted by name. The cluster's kind
	// maintains it. It can differ from Spec.Members: a configured member that does not report may
	// be missing, and a member that is not configured has an empty Host. A restore clears it.
	Members []Member `json:"members,omitempty"`

	// Settings contains the timing and failover settings with which the members run. The cluster's
	// kind maintains them, from Patroni's config key or from Spec. A zero value in a field selects
	// its default.
	Settings Settings `json:"settings"`

	// Position is the last known replication position of the primary, or 0 if none is known. Its
	// unit depends on the kind, and is bytes of WAL for Patroni. Members report at different
	// moments, so a replica's position may be ahead of it.
	Position int64 `json:"position,omitempty"`

	// PreviousPosition is the value that Position replaced at PositionAt. It has a meaning only if
	// PositionAt is set. See [Cluster.RequiredPosition] for its use.
	PreviousPosition int64 `json:"previous_position,omitempty"`

	// PositionAt is the time at which Position replaced PreviousPosition, or 0 if no such change
	// was recorded. Only the Patroni kind sets these two fields.
	PositionAt entry.Time `json:"position_at,omitempty"`

	// OverdueRenewal is the Raft leader's report that the primary's lease renewal is late, or nil.
	// It is always nil while the cluster is vacant. It is only one of the two independent signals
	// that fast failover requires, and never ends a lease by itself.
	OverdueRenewal *host.Signal `json:"overdue,omitempty"`

	// DryRunEntry is the Raft index of the decision which recorded that `fast_failover: observe`
	// would have fenced the primary, or that no member has taken over. While it is not 0, that
	// decision is not recorded again. It is reset when the primary responds again, is released, or
	// is replaced.
	DryRunEntry uint64 `json:"dry_run_entry,omitempty"`

	// Transitions is the history of failovers, switchovers and write interruptions, with the newest
	// last. It has at most keepTransitions items, and only the last one can be in progress.
	Transitions []*Transition `json:"runs,omitempty"`

	// KindState is private state that only the cluster's kind interprets. It may be nil. Like the
	// rest of the cluster it is immutable, so a kind must replace it instead of modifying it, and
	// it must be encodable as JSON for snapshots.
	KindState any `json:"kind_state,omitempty"`

	// SettleUntil is set by the kind after a restore, when a primary that the restored state does
	// not know may still be running. It is 0 otherwise, and the next promotion resets it.
	//
	// While it is not 0, the kind restricts promotions. For Patroni it is the time by which such a
	// primary should have stepped down. Reaching that time is not enough for a replica: every other
	// member must also report that it is not primary, or be fenced. The lease kind never relies on
	// time and uses entry.Never.
	SettleUntil entry.Time `json:"settle,omitempty"`

	// NeverHadPrimary reports that a Patroni cluster has had no primary on these witnesses since it
	// was configured. Its primary may then still be running with another DCS, so a replica is
	// promoted only if every other member reports that it is not primary, or is fenced. The first
	// promotion clears the flag, and so does the bootstrap of a new database.
	NeverHadPrimary bool `json:"unheld,omitempty"`

	// PreparedChange is the announcement by an operator or a recovery plan that the primary is
	// about to change, or nil. While it is set, the cluster's DNS names have their short TTL. It
	// never affects a failover decision, so changing it leaves Version unchanged.
	PreparedChange *entry.Override `json:"prepared,omitempty"`

	// WritesStopped contains the reports of the witnesses that saw the primary stop accepting
	// writes, with at most one for each witness and epoch. Each new report drops those from before
	// the previous epoch. They are used to measure outages, and no failover decision depends on
	// them.
	WritesStopped []WriteObservation `json:"quiet,omitempty"`

	// FormerPrimaries lists the former primaries that were released without a confirmed power-off,
	// and may therefore still be running. A member stays listed until it is known to accept no
	// writes, or is promoted again.
	//
	// Invariant: in a [SuccessionKind], a listed member is not promoted once another member has
	// been, because it lacks the commits of that successor.
	FormerPrimaries []FormerPrimary `json:"unfenced,omitempty"`

	// FencedPrimaries lists the members that may have been primary when their host was reported
	// off, and that have not been seen as standbys since.
	//
	// Invariant: no other member is promoted while the host of a listed member is known to have run
	// since that report. The report may have been about the wrong machine, so a promotion could
	// create two primaries.
	FencedPrimaries []FencedPrimary `json:"fenced_primaries,omitempty"`

	// ExpectedEvidence lists the kinds of evidence, such as a watchdog, that the cluster has been
	// set up for at some time. It contains no duplicates, and only kinds that Spec accepts. A kind
	// stays listed after it has become unavailable, which is how EvidenceStatus.Lost is detected.
	ExpectedEvidence []host.Evidence `json:"expected,omitempty"`
}

// Member is what a member reports about itself.
type Member struct {
	Name string `json:"name"`
	// Host is "" if the member is not configured. Such a member cannot be fenced, so a cluster that
	// uses fencing never promotes it.
	Host string `json:"host,omitempty"`
	// Role is reported by the member and may be stale. Only the leader key determines the primary.
	Role string `json:"role"`
	// State is the state of the member's database, or "unreadable" if its key is not valid JSON.
	State   string `json:"state"`
	APIURL  string `json:"api_url,omitempty"`
	ConnURL string `json:"conn_url,omitempty"`
	// Position is the member's replication position, in the unit of Cluster.Position.
	Position   int64  `json:"position,omitempty"`
	Timeline   int64  `json:"timeline,omitempty"`
	Version    string `json:"version,omitempty"`
	NoFailover bool   `json:"nofailover,omitempty"`
	// Lease is the lease of the member's key. A new lease shows that its process has restarted.
	Lease int64 `json:"lease,omitempty"`
}

// Healthy reports whether the member's database is in a state in which it can serve reads or take
// over.
func (m *Member) Healthy() bool {
	switch m.State {
	case "running", "streaming", "in archive recovery":
		return true
	}
	return false
}

// ReportsPrimary reports whether a member says that it has been promoted. It can have the leader
// key for some time before that.
func (m *Member) ReportsPrimary() bool {
	return m.Role == "primary" || m.Role == "master" || m.Role == "standby_leader"
}

// Settings are the settings with which the members of a cluster run. A value of 0 means the
// default.
type Settings struct {
	TTL           int64 `json:"ttl,omitempty"`            // The lifetime of a lease, in seconds.
	RenewInterval int64 `json:"renew_interval,omitempty"` // The time between two renewals, in seconds.
	MaxLag        int64 `json:"max_lag,omitempty"`        // The largest lag at which a replica may be promoted.
	Pause         bool  `json:"pause,omitempty"`          // Maintenance mode disables failover and self-fencing.
}

// RenewalTimeout returns how long a primary may go without renewing its lease before that is a sign
// of failure. Patroni renews once per loop_wait (10 s by default), plus the time that its loop
// takes.
func RenewalTimeout(settings Settings) time.Duration {
	return settings.RenewalPeriod()*12/10 + 1500*time.Millisecond
}

// RenewalPeriod returns RenewInterval as a duration of at most one hour. The default is 10 s.
func (s Settings) RenewalPeriod() time.Duration {
	if s.RenewInterval <= 0 {
		return 10 * time.Second
	}
	return time.Duration(min(s.RenewInterval, 3600)) * time.Second
}

// RuleSettle delays fencing after a blocked failover, so that the primary can return first.
const RuleSettle = "failover.settle"

// SettleTime returns how long a primary is given to return after a failover was blocked for a
// reason that was not the primary's fault. It is one iteration of Patroni's loop.
func SettleTime(settings Settings) time.Duration { return RenewalTimeout(settings) }

// PendingFence describes the period between the end of a primary's lease and the release of that
// primary. During this period the leader key is kept, renewals are refused, and no other member can
// be promoted.
type PendingFence struct {
	// Since is when the witnesses ended the lease. The primary may learn of that later.
	Since entry.Time `json:"since"`
	Index uint64     `json:"index"`
	// Cause tells how the lease ended: lease-expired, lease-revoked, fast or operator.
	Cause  string `json:"cause"`
	Host   string `json:"host"`             // Host is the host that must be confirmed off.
	Action string `json:"action,omitempty"` // Action is the ID of the pending power-off, or "".
	// Attempts counts the power-offs that ended without confirmation.
	Attempts int `json:"attempts"`
	// RetryAt is the earliest time for the next power-off.
	RetryAt entry.Time `json:"retry_at,omitempty"`
	// BlockedBy is the rule that was last recorded as blocking the failover.
	BlockedBy string `json:"held,omitempty"`
	// LastError explains why the last power-off was not confirmed.
	LastError message.Message `json:"last_why,omitzero"`

	// ExpiredAt is when the deadline of a lease that was revoked early passed, or 0 before that.
	ExpiredAt entry.Time `json:"expired_at,omitempty"`
	// ReturnedAt is when a power-off was deferred because the host answered again, or 0.
	ReturnedAt entry.Time `json:"returned_at,omitempty"`
}

// causeExpired is the only PendingFence.Cause after which the primary, too, knows that its lease is
// over. See [LeaseEnd].
const causeExpired = "lease-expired"

// Release records how an epoch ended.
type Release struct {
	Epoch    uint64          `json:"epoch"`
	Member   string          `json:"member"`
	Evidence host.Evidence   `json:"grade"` // Evidence is the reason why it was safe to end the epoch.
	Index    uint64          `json:"index"`
	At       entry.Time      `json:"at"`
	By       string          `json:"by,omitempty"`
	Reason   message.Message `json:"reason,omitzero"`
	// Failed reports that the primary released its lease after the failure that Reason describes.
	Failed bool `json:"failed,omitempty"`
	// ByHypervisor reports that the evidence may come from the power-off of the host's hypervisor.
	ByHypervisor bool `json:"by_hypervisor,omitempty"`
}

// Describe returns a short description of how the epoch ended.
func (r *Release) Describe() message.Message {
	if r.Failed {
		return message.New("release.failed", "reason", r.Reason)
	}
	return message.New("release.evidence", "grade", r.Evidence, "by", r.By)
}

// MemberNamed returns the member called name, or nil.
func (c *Cluster) MemberNamed(name string) *Member {
	for i := range c.Members {
		if c.Members[i].Name == name {
			return &c.Members[i]
		}
	}
	return nil
}

// LacksLivePrimary reports whether the cluster is vacant or its primary has lost its lease.
func (c *Cluster) LacksLivePrimary() bool { return c.Primary == "" || c.PendingFence != nil }

// Lag returns how far a member is behind the last known position of the primary, in the unit of
// Position. The result is never negative.
func (c *Cluster) Lag(m *Member) int64 { return max(0, c.Position-m.Position) }

// RequiredPosition returns the position that a member must have reached to count as caught up.
//
// Patroni publishes the position of each member once per loop, at different moments. While the
// primary keeps writing, its latest position may be newer than any replica's report, so the
// previous position is used until the replicas have had a loop to report.
func (c *Cluster) RequiredPosition(now entry.Time) int64 {
	recentlyAdvanced := c.PositionAt > 0 && now.Sub(c.PositionAt) < RenewalTimeout(c.Settings)
	if recentlyAdvanced && !c.LacksLivePrimary() {
		return c.PreviousPosition
	}
	return c.Position
}

// MinLag returns a lower bound for the lag of a member, in the unit of Position. This is the lag
// that operators are shown.
func (c *Cluster) MinLag(m *Member, now entry.Time) int64 {
	return max(0, c.RequiredPosition(now)-m.Position)
}

// IsPrimaryDown reports whether a cluster that has a single primary is without a working one.
func (c *Cluster) IsPrimaryDown() bool { return c.Traits().SinglePrimary && c.LacksLivePrimary() }

// CurrentTransition returns the failover or switchover that is running or blocked, or nil.
func (c *Cluster) CurrentTransition() *Transition {
	if len(c.Transitions) == 0 {
		return nil
	}
	last := c.Transitions[len(c.Transitions)-1]
	if last.State == TransitionRunning || last.State == TransitionBlocked {
		return last
	}
	return nil
}

// UnmarshalJSON decodes a cluster and leaves KindState as a *json.RawMessage, because only the
// cluster's kind can decode it. [Registry.Load] completes the decoding.
func (c *Cluster) UnmarshalJSON(raw []byte) error {
	type plain Cluster
	c.KindState = new(json.RawMessage)
	return json.Unmarshal(raw, (*plain)(c))
}
