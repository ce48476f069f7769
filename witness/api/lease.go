package api

// LeaseRequest is the body of the calls that acquire, renew and release a lease. Only the member
// that holds the lease of a cluster may run as its primary.
type LeaseRequest struct {
	Member string `json:"member" minLength:"1" maxLength:"63" doc:"the name of the member in the configuration"`
	// Session is a random string that identifies one run of the client. Keep it secret and store it
	// on disk, because it is required to release the lease.
	Session string       `json:"session" minLength:"8" maxLength:"128"`
	Report  MemberReport `json:"report"`

	// The remaining fields are optional. They let the witnesses distinguish a clone of a machine
	// from the original.

	// MachineID identifies the caller's machine across reboots. A session accepts calls only from
	// the machine that started it.
	MachineID string `json:"machine,omitempty" maxLength:"64"`
	// BootID identifies the current boot of that machine. After a reboot, the client can only
	// release the session, and only after it has expired.
	BootID string `json:"boot,omitempty" maxLength:"64"`
	// Uptime is the number of seconds since that boot when the call is sent. A call that was sent
	// before the latest call of its session is refused.
	Uptime    Duration `json:"uptime,omitempty" minimum:"0"`
	Addresses []string `json:"addresses,omitempty" maxItems:"32" doc:"the IP addresses of the requesting member's network interfaces"`
}

// MemberName returns the member in whose name the call is made.
func (c LeaseRequest) MemberName() string { return c.Member }

// ReleaseRequest gives up the lease. It promises that the service has stopped accepting writes, and
// will accept no more in this epoch (the period from one promotion to the next).
//
// The witnesses accept a release even after the session has ended, which avoids a power-off of the
// host. The call may be repeated.
type ReleaseRequest struct {
	LeaseRequest
	// Epoch is the epoch to release. If it is omitted, leave must be true, and the session releases
	// any epoch that it holds.
	Epoch      uint64 `json:"epoch,omitempty"`
	Unused     bool   `json:"unused,omitempty" doc:"true if this member has accepted no writes since it was promoted"`
	EndSession bool   `json:"leave,omitempty" doc:"true to end the member's session with the witnesses, in addition to releasing the lease"`
}

// MemberReport is the status that a member sends with each lease call. The witnesses use it to
// decide which member may become the primary.
type MemberReport struct {
	Ready   bool   `json:"ready,omitempty" doc:"true if the member is a healthy primary, or a replica that can be promoted"`
	Primary bool   `json:"primary,omitempty" doc:"true if the service accepts writes. DNS points clients to a new primary only after that primary has set this field to true"`
	Reason  string `json:"reason,omitempty" maxLength:"500" doc:"why the member is not ready"`

	// Unchecked says why the primary's health cannot be checked although it is running. This never
	// causes a failover.
	Unchecked string `json:"unchecked,omitempty" maxLength:"500"`
	// Failure is, in a release, the failure that made the primary step down. It is absent if the
	// release was planned.
	Failure  string   `json:"failure,omitempty" maxLength:"500"`
	Warnings []string `json:"warnings,omitempty" maxItems:"8" doc:"warnings about risky settings, up to 500 bytes each. They are shown to operators and do not affect failover"`

	// WritesBlocked says why the primary accepts no writes, if a failover would not fix the cause.
	// This affects only the health status.
	WritesBlocked string `json:"writes_blocked,omitempty" maxLength:"500"`

	// Unreachable lists the members whose service the primary cannot connect to. A switchover to
	// them is refused, but a failover is allowed.
	Unreachable []string `json:"unreachable,omitempty" maxItems:"8"`

	Maintenance bool `json:"maintenance,omitempty" doc:"true if the member has learned from the witnesses that the cluster is in maintenance mode"`

	// MayBePrimary is true if the member has no lease, and its service accepts writes or has not
	// been checked. No other member gets the first lease meanwhile.
	MayBePrimary bool `json:"may_be_primary,omitempty"`

	// Position is the data that the member has received, whether applied or not, as a number for
	// each replication history. Omit it for a service without data.
	Position Position `json:"position,omitempty" maxProperties:"32"`
	// CurrentHistory is the history in Position that continues all the others, such as the newest
	// Redis replication ID. Omit it if the histories are independent, as GTID domains are.
	CurrentHistory string `json:"current_history,omitempty" maxLength:"128"`

	Follows uint64 `json:"follows,omitempty" doc:"the epoch (promotion counter) of the primary that this member replicates from. Omit this field if the member's data has diverged from that primary"`
	After   uint64 `json:"after,omitempty" doc:"confirms that the field 'position' was read after the old primary had stopped. Set it to the old primary's epoch (promotion counter). Omit it if the position may have been read earlier"`
	// LostWrites describes the writes of this former primary that the new primary lacks; it is
	// recorded as an event.
	LostWrites string `json:"lost_writes,omitempty" maxLength:"500"`

	LinkError string `json:"link_error,omitempty" maxLength:"500" doc:"why a replica is not connected to the primary"`
	// ApplyLag is the number of seconds for which received changes have been waiting to be applied.
	// Round it down coarsely, and omit short delays, because any value prevents a switchover to
	// this member.
	ApplyLag   int64  `json:"apply_lag,omitempty" minimum:"0" maximum:"31536000"`
	NoFailover string `json:"no_failover,omitempty" maxLength:"500" doc:"why this member must not be promoted automatically. If this field is set, promoting the member requires an operator's override"`
	// Unreplicated says why the primary may have writes that its replicas lack, regardless of their
	// positions. No other member is promoted meanwhile.
	Unreplicated string `json:"unreplicated,omitempty" maxLength:"500"`

	// HasAllWrites is true if a restarted primary has on disk every write that it has replicated,
	// although its position is only a lower bound. It may be promoted again if its position
	// includes the current positions of its replicas.
	HasAllWrites bool `json:"has_all_writes,omitempty"`

	Failsafe FailsafeReport `json:"failsafe,omitzero" doc:"the member's status in failsafe mode, in which the primary keeps running without the witnesses. A member whose reports omit this field does not take part in failsafe mode"`

	Component Component `json:"component,omitzero" doc:"the member's state in a multi-primary pair, such as two Galera nodes; absent for other services"`
	Conflicts Conflicts `json:"conflicts,omitzero" doc:"the write conflicts on this member since its database server started; only for a multi-primary pair, such as two Galera nodes"`

	// Mode is the primary's replication mode. sync: every acknowledged write is also on another
	// member. alone: the primary no longer waits for replicas, and no other member may be promoted.
	// Report alone and wait for the response before you stop waiting for replicas. Absent:
	// asynchronous.
	Mode ReplicationMode `json:"mode,omitempty" enum:"sync,alone"`
	// Seq must increase within a session whenever mode changes, and may increase at any time. A
	// report with a lower value is ignored as outdated.
	Seq uint64 `json:"seq,omitempty"`

	// SelfFencing is what stops the service if the client hangs. watchdog: a hardware watchdog.
	// software: a process, a kernel timer or softdog.
	SelfFencing SelfFencingMethod `json:"self_fencing,omitempty" enum:"watchdog,software"`
	// SelfFencingTimeout is the number of seconds after the lease expires by which self-fencing is
	// guaranteed to have stopped the service.
	SelfFencingTimeout int64 `json:"self_fencing_timeout,omitempty" minimum:"0" maximum:"3600"`

	// StartsReadOnly is true if, after a boot, the service accepts no writes until it acquires the
	// lease. It is required for automatic power-on.
	StartsReadOnly bool `json:"starts_read_only,omitempty"`
}

// MaxAddresses is the maximum number of entries in [LeaseRequest.Addresses].
const MaxAddresses = 32

// These are the limits of a [MemberReport].
const (
	// MaxWarnings is the maximum number of entries in Warnings.
	MaxWarnings = 8
	// MaxUnreachable is the maximum number of entries in Unreachable.
	MaxUnreachable = 8
	MaxReportText  = 500      // MaxReportText is the maximum length of each text, in bytes.
	MaxApplyLag    = 31536000 // MaxApplyLag is the maximum ApplyLag in seconds, which is one year.
)

// ReplicationMode is the guarantee that a primary gives for the writes that it acknowledges.
type ReplicationMode string

// These are the replication modes. The empty mode means asynchronous replication.
const (
	// ModeSync means that every acknowledged write is also on another member.
	ModeSync ReplicationMode = "sync"
	// ModeAlone means that the primary no longer waits for replicas, so no other member may be
	// promoted.
	ModeAlone ReplicationMode = "alone"
)

// SelfFencingMethod is the mechanism that stops a service if its agent hangs and cannot stop it.
type SelfFencingMethod string

// These are the self-fencing methods. The empty method means that the member has none.
const (
	// SelfFencingWatchdog is a hardware watchdog.
	SelfFencingWatchdog SelfFencingMethod = "watchdog"
	// SelfFencingSoftware is a process, a kernel timer or softdog.
	SelfFencingSoftware SelfFencingMethod = "software"
)

// LeaseResponse is the response to a [LeaseRequest]. It tells the member whether it holds the
// lease, and what it must do next.
type LeaseResponse struct {
	// Lease is the name of the lease cluster.
	Lease      string `json:"lease"`
	Epoch      uint64 `json:"epoch" doc:"the cluster's promotion counter (epoch); it keeps its last value while no member holds the lease"`
	HoldsLease bool   `json:"holds" doc:"true if the requesting member holds the lease. The lease lasts 'ttl' seconds. Start counting just before you send the request, not when the response arrives"`
	TTL        int64  `json:"ttl" doc:"seconds until the requesting member's session with the witnesses expires, unless the member renews it; 0 if the session has ended"`
	// Action is what the client must do. serve: run as the primary. release: stop accepting writes,
	// then release the lease. follow: replicate from the lease holder. acquire: the lease is free,
	// so try to acquire it. wait: change nothing.
	Action LeaseAction `json:"action" enum:"serve,release,follow,acquire,wait"`
	// Reason explains Action for operators.
	Reason string `json:"reason"`
	// NextCallIn is the number of seconds between sending this call and sending the next. It is at
	// most a third of ttl, and shorter for a standby and while the lease holder may change.
	NextCallIn float64 `json:"next_call_in"`

	Failsafe *FailsafeResponse `json:"failsafe,omitempty" doc:"settings for failsafe mode, in which the primary keeps running without the witnesses; present only for members that use this mode"`

	Tiebreak *Tiebreak `json:"tiebreak,omitempty" doc:"which of the two members may keep accepting writes without the other; present only for a multi-primary pair, such as two Galera nodes"`

	// Holder is the member that holds the lease, or "" if there is none.
	Holder    string   `json:"holder,omitempty"`
	Addresses []string `json:"addresses,omitempty" doc:"the addresses of the lease holder's host"`
	Port      uint16   `json:"port,omitempty" doc:"the port of the lease holder's service, if one is configured"`
	// Base is the lease holder's position when it acquired the lease. Writes of a former primary
	// beyond this position are lost.
	Base Position        `json:"base,omitempty"`
	Mode ReplicationMode `json:"mode,omitempty" enum:"sync,alone" doc:"the primary's replication mode, as recorded by the witnesses. The value 'sync' means that every acknowledged write is also on another member. The value 'alone' means that the primary does not wait for replicas"`

	Members []Endpoint `json:"members,omitempty" doc:"all members of the cluster, including the requesting member"`

	RollBack    bool `json:"roll_back,omitempty" doc:"true if the requesting member's promotion timed out. The member must release the lease, so that the former primary can take over again"`
	Maintenance bool `json:"maintenance,omitempty" doc:"true if the cluster is in maintenance mode. In this mode, the member's agent must neither start nor repair the service"`
}

// LeaseAction is what a member has to do next.
type LeaseAction string

// These are the values of [LeaseResponse.Action].
const (
	// LeaseActionServe tells the member to run as the primary.
	LeaseActionServe LeaseAction = "serve"
	// LeaseActionRelease tells the member to stop accepting writes, and then to release the lease.
	LeaseActionRelease LeaseAction = "release"
	// LeaseActionFollow tells the member to replicate from the lease holder.
	LeaseActionFollow LeaseAction = "follow"
	// LeaseActionAcquire tells the member to try to acquire the lease, which is free.
	LeaseActionAcquire LeaseAction = "acquire"
	// LeaseActionWait tells the member to change nothing.
	LeaseActionWait LeaseAction = "wait"
)

// These values of [Error.Rule] identify refusals that a lease client must handle differently.
const (
	// RuleLeaseEnded means that the session has ended. Stop the service, release the lease with
	// this session, and acquire it with a new session.
	RuleLeaseEnded = "lease.ended"
	// RuleLeaseTaken means that the member has another session, which is still valid or still holds
	// the lease. Retry later.
	RuleLeaseTaken = "lease.taken"
	// RuleLeaseDeferred means that the session started during another boot of the machine and has
	// not expired yet. Repeat the release.
	RuleLeaseDeferred = "lease.deferred"
)

// Endpoint is the configured address of a member's service.
type Endpoint struct {
	Member    string   `json:"member"`
	Addresses []string `json:"addresses,omitempty" doc:"the addresses of the member's host"`
	Port      uint16   `json:"port,omitempty" doc:"the port of the member's service, if one is configured"`
}

// RuleMemberAddress is the ID of the rule that refuses a call from an address that is not the
// member's.
const RuleMemberAddress = "member.address"

// EpochTokenBody contains an epoch token, which is a signed statement that names the primary and
// its epoch.
type EpochTokenBody struct {
	Meta
	Token string `json:"token" doc:"a signed token that names the primary and its epoch (promotion counter); see docs/concepts/leases.md"`
	// Epoch is the cluster's promotion counter, as the token states it.
	Epoch    uint64   `json:"epoch"`
	ValidFor Duration `json:"valid" doc:"the validity period of the token in seconds. To get the expiry time, note the time before you send the request, and add this period"`
}

// PossibleLossPrefix starts a MemberReport.LostWrites text if the member does not know whether any
// writes were lost. Every other text is reported as a fact.
const PossibleLossPrefix = "possibly "
