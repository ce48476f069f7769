package cluster

import (
	"encoding/json"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/message"
)

// Cluster is what the witnesses know of one managed cluster. It is immutable.
//
// It is in one of three states. Vacant: Holder is "". Held: Holder is set, and PendingFence is nil. Fence pending: both are set, the
// holder has lost its lease and may still write. Whoever asks who serves has to look at both: see [Registry.CurrentPrimary].
type Cluster struct {
	Spec    *ClusterSpec `json:"-"` // from the configuration; never nil
	kind    Kind         // by its Spec; never nil
	Name    string       `json:"name"`
	Version uint64       `json:"version"` // index of the last change that a decision depends on
	Epoch   uint64       `json:"epoch"`   // rises by one with every grant; the fencing token

	Primary      string     `json:"holder,omitempty"`       // member that holds the leader key; "" = vacant
	PrimaryHost  string     `json:"holder_host,omitempty"`  // the host it runs on
	PrimaryLease int64      `json:"holder_lease,omitempty"` // lease of the leader key
	PrimarySince entry.Time `json:"holder_since,omitempty"` // of the grant; a host that was unreachable before it is no news

	// PrimaryAddress is the source address of the holder's calls, or "" if it is not known.
	PrimaryAddress string `json:"holder_address,omitempty"`
	// MemberAddresses has, by member, the latest configured address from which a Patroni or a
	// corosync node has called. It outlives the member's keys and sessions.
	MemberAddresses map[string]string `json:"member_addresses,omitempty"`

	LastPrimary  string        `json:"last,omitempty"`          // the holder before, while vacant
	PendingFence *PendingFence `json:"pending_fence,omitempty"` // the holder's lease is dead, its key is kept
	LastRelease  *Release      `json:"release,omitempty"`       // how the last epoch ended

	// The kind maintains these from what the members report.
	Members  []Member `json:"members,omitempty"` // They are sorted by name.
	Settings Settings `json:"settings"`
	// Position is the primary's replication position. It replaced PreviousPosition at PositionAt.
	Position         int64      `json:"position,omitempty"`
	PreviousPosition int64      `json:"previous_position,omitempty"`
	PositionAt       entry.Time `json:"position_at,omitempty"`

	OverdueRenewal  *host.Signal       `json:"overdue,omitempty"`       // the holder's renewal is late
	DryRunEntry     uint64             `json:"dry_run_entry,omitempty"` // entry that recorded "observe: would have fenced", or that nobody took over
	Transitions     []*Transition      `json:"runs,omitempty"`          // newest last
	KindState       any                `json:"kind_state,omitempty"`    // The state that only the cluster's kind reads.
	SettleUntil     entry.Time         `json:"settle,omitempty"`        // after a restore, until somebody holds it: see maySettle
	NeverHadPrimary bool               `json:"unheld,omitempty"`        // nobody has led it here since it was declared: see mayArrive
	PreparedChange  *entry.Override    `json:"prepared,omitempty"`      // somebody says that a change is coming
	WritesStopped   []WriteObservation `json:"quiet,omitempty"`         // witnesses for which the holder takes no writes; of this epoch and the one before

	// FormerPrimaries lists the former primaries that were released without a confirmed power-off.
	FormerPrimaries []FormerPrimary `json:"unfenced,omitempty"`
	// FencedPrimaries lists the members that may have been primary when their host was reported off,
	// and that have not been seen as standbys since.
	FencedPrimaries []FencedPrimary `json:"fenced_primaries,omitempty"`
	// ExpectedEvidence lists the kinds of evidence that the cluster has been set up for. See Evidence.Lost.
	ExpectedEvidence []host.Evidence `json:"expected,omitempty"`
}

// Member is what a member reports about itself.
type Member struct {
	Name       string `json:"name"`
	Host       string `json:"host,omitempty"` // "" if it is not declared: nobody could power it off, so it is never granted
	Role       string `json:"role"`           // as the member says it, which may be stale: the leader key decides who leads
	State      string `json:"state"`          // of its database; "unreadable" if the key is no JSON
	APIURL     string `json:"api_url,omitempty"`
	ConnURL    string `json:"conn_url,omitempty"`
	Position   int64  `json:"position,omitempty"` // in the unit of Cluster.Position
	Timeline   int64  `json:"timeline,omitempty"`
	Version    string `json:"version,omitempty"`
	NoFailover bool   `json:"nofailover,omitempty"`
	Lease      int64  `json:"lease,omitempty"` // of its member key; a new one shows a new life of its process
}

// Healthy says whether a member can serve reads or take over.
func (m *Member) Healthy() bool {
	switch m.State {
	case "running", "streaming", "in archive recovery":
		return true
	}
	return false
}

// ReportsPrimary reports whether a member says that it has been promoted. It can have the leader key
// for some time before that.
func (m *Member) ReportsPrimary() bool {
	return m.Role == "primary" || m.Role == "master" || m.Role == "standby_leader"
}

// Settings are the settings with which the members of a cluster run. A value of 0 means the default.
type Settings struct {
	TTL           int64 `json:"ttl,omitempty"`            // The lifetime of a lease, in seconds.
	RenewInterval int64 `json:"renew_interval,omitempty"` // The time between two renewals, in seconds.
	MaxLag        int64 `json:"max_lag,omitempty"`        // The largest lag at which a replica may be promoted.
	Pause         bool  `json:"pause,omitempty"`          // Maintenance mode disables failover and self-fencing.
}

// RenewalTimeout is how long a holder may go without renewing before that is a
// sign: Patroni renews once a loop_wait, plus what its loop itself takes.
func RenewalTimeout(p Settings) time.Duration {
	loop := min(p.RenewInterval, 3600)
	if loop <= 0 {
		loop = 10
	}
	return time.Duration(loop)*time.Second*12/10 + 1500*time.Millisecond
}

// RuleSettle is the rule by which a holder may come back first.
const RuleSettle = "failover.settle"

// SettleTime is what a holder gets to come back first, when a hold ends that
// was not its fault: one turn of Patroni's loop.
func SettleTime(p Settings) time.Duration { return RenewalTimeout(p) }

// PendingFence is the time between the death of a holder's lease and its release: the
// leader key stays, renewals are refused, nobody else can be granted.
type PendingFence struct {
	Since     entry.Time      `json:"since"` // when the lease died here, which may be before its holder knows
	Index     uint64          `json:"index"`
	Cause     string          `json:"cause"`              // how the lease died: lease-expired, lease-revoked, fast, operator
	Host      string          `json:"host"`               // what must be proven off
	Action    string          `json:"action,omitempty"`   // the pending fence
	Attempts  int             `json:"attempts"`           // fences that ended without proof
	RetryAt   entry.Time      `json:"retry_at,omitempty"` // not before
	BlockedBy string          `json:"held,omitempty"`     // rule that holds it, as last recorded
	LastError message.Message `json:"last_why,omitzero"`  // why the last fence proved nothing

	// ExpiredAt is when the deadline of a lease that was revoked early passed, or 0 before that.
	ExpiredAt entry.Time `json:"expired_at,omitempty"`
	// ReturnedAt is when a power-off was deferred because the host answered again, or 0.
	ReturnedAt entry.Time `json:"returned_at,omitempty"`
}

// causeExpired is the one cause after which the lease is over for its holder too: see LeaseEnd.
const causeExpired = "lease-expired"

// Release says how an epoch ended.
type Release struct {
	Epoch    uint64          `json:"epoch"`
	Member   string          `json:"member"`
	Evidence host.Evidence   `json:"grade"` // why it was safe to end
	Index    uint64          `json:"index"`
	At       entry.Time      `json:"at"`
	By       string          `json:"by,omitempty"`
	Reason   message.Message `json:"reason,omitzero"`
	// Failed reports that the holder released its lease after the failure that Reason describes.
	Failed bool `json:"failed,omitempty"`
}

// Describe says in a few words how the epoch ended.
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

// LacksLivePrimary says whether nobody holds a cluster with a live lease.
func (c *Cluster) LacksLivePrimary() bool { return c.Primary == "" || c.PendingFence != nil }

// Lag returns how many bytes of WAL a member is behind the leader's last known
// position; never negative.
func (c *Cluster) Lag(m *Member) int64 { return max(0, c.Position-m.Position) }

// RequiredPosition returns the position that a member must have reached to lack nothing that is
// known of. Patroni writes its position once a loop on each member, at different moments:
// while the holder writes on, its last position may be newer than that of any other.
func (c *Cluster) RequiredPosition(now entry.Time) int64 {
	if c.PositionAt > 0 && c.Primary != "" && c.PendingFence == nil && now.Sub(c.PositionAt) < RenewalTimeout(c.Settings) {
		return c.PreviousPosition
	}
	return c.Position
}

// MinLag returns how far a member is behind at least: the lag that people are shown.
func (c *Cluster) MinLag(m *Member, now entry.Time) int64 {
	return max(0, c.RequiredPosition(now)-m.Position)
}

// IsPrimaryDown reports whether a cluster that has a single primary is without a working one.
func (c *Cluster) IsPrimaryDown() bool { return c.Traits().SinglePrimary && c.LacksLivePrimary() }

// CurrentTransition returns the run that is not over, or nil.
func (c *Cluster) CurrentTransition() *Transition {
	if n := len(c.Transitions); n > 0 && (c.Transitions[n-1].State == TransitionRunning || c.Transitions[n-1].State == TransitionBlocked) {
		return c.Transitions[n-1]
	}
	return nil
}

// UnmarshalJSON leaves Own as a *json.RawMessage: only its kind can read it, see [Registry.Load].
func (c *Cluster) UnmarshalJSON(raw []byte) error {
	type plain Cluster
	c.KindState = new(json.RawMessage)
	return json.Unmarshal(raw, (*plain)(c))
}
