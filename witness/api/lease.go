package api

// LeaseCall is the body of acquire, renew and release.
type LeaseCall struct {
	Member  string       `json:"member" minLength:"1" maxLength:"63" doc:"as it is declared"`
	Session string       `json:"session" minLength:"8" maxLength:"128" doc:"a random text that names one life of the caller. Keep it secret, and on disk: only who knows it can release"`
	Report  MemberReport `json:"report"`

	// These fields are optional. They let the witnesses tell a copy of a machine from the original.
	Machine   string   `json:"machine,omitempty" maxLength:"64" doc:"identifies the caller's machine across reboots. A session accepts calls only from the machine that began it"`
	Boot      string   `json:"boot,omitempty" maxLength:"64" doc:"identifies the current boot of that machine. Another boot can only release the session, and only after it has expired"`
	Uptime    Duration `json:"uptime,omitempty" minimum:"0" doc:"seconds since that boot when the call is sent. A call that was sent before the latest one of its session is refused"`
	Addresses []string `json:"addresses,omitempty" maxItems:"32" doc:"the IP addresses of the caller's network interfaces"`
}

// MemberName returns the member in whose name the call is made.
func (c LeaseCall) MemberName() string { return c.Member }

// ReleaseCall says that the service has stopped taking writes, and will never again in this epoch. It is taken after the end of
// the session, too, which spares the host its power-off; and it may be repeated.
type ReleaseCall struct {
	LeaseCall
	Epoch  uint64 `json:"epoch,omitempty" doc:"that is given up; without it whichever the session holds, which needs leave"`
	Unused bool   `json:"unused,omitempty" doc:"the service never took a write in this epoch: the other copies are as good as before"`
	Leave  bool   `json:"leave,omitempty" doc:"the session ends, too"`
}

// MemberReport is what a member says of itself.
type MemberReport struct {
	Ready   bool   `json:"ready,omitempty" doc:"it could take over, or as the holder it is well"`
	Primary bool   `json:"primary,omitempty" doc:"the service takes writes. DNS names a holder from then on"`
	Why     string `json:"why,omitempty" maxLength:"500" doc:"why it is not ready"`

	Unchecked string   `json:"unchecked,omitempty" maxLength:"500" doc:"why the primary cannot be checked although it is alive. This never causes a failover"`
	Failure   string   `json:"failure,omitempty" maxLength:"500" doc:"in a release: the failure that made the primary step down. Absent if the release was planned"`
	Warnings  []string `json:"warnings,omitempty" maxItems:"8" doc:"questionable settings, up to 500 bytes each. They are shown, and affect no decision"`

	WritesBlocked string `json:"writes_blocked,omitempty" maxLength:"500" doc:"why the primary accepts no writes for a reason that a failover would not remove. It affects only the status"`

	Unreachable []string `json:"unreachable,omitempty" maxItems:"8" doc:"the members whose service the primary cannot connect to. A switchover to them is refused, and a failover is not"`

	Maintenance bool `json:"maintenance,omitempty" doc:"the member knows that the cluster is in maintenance mode"`

	MayBePrimary bool `json:"may_be_primary,omitempty" doc:"the member has no lease, and its service accepts writes or has not been checked. No other member gets the first lease meanwhile"`

	Position Position `json:"position,omitempty" maxProperties:"32" doc:"what it has received, applied or not: a number for each history. None for a service without data"`
	Follows  uint64   `json:"follows,omitempty" doc:"the epoch whose holder it is connected to now, as a true copy"`
	After    uint64   `json:"after,omitempty" doc:"the epoch of which it had heard that it is over, before it read its position"`
	Lost     string   `json:"lost,omitempty" maxLength:"500" doc:"what it had as a former holder that its successor has not; this becomes an event"`

	LinkError    string `json:"link_error,omitempty" maxLength:"500" doc:"why a replica is not connected to the primary"`
	ApplyLag     int64  `json:"apply_lag,omitempty" minimum:"0" maximum:"31536000" doc:"seconds for which received changes have been waiting to be applied. Round it down coarsely, and leave out short waits: any value prevents a switchover to this member"`
	NoFailover   string `json:"no_failover,omitempty" maxLength:"500" doc:"why this member must not replace another one without an operator's override"`
	Unreplicated string `json:"unreplicated,omitempty" maxLength:"500" doc:"why the primary may have writes that its replicas lack whatever their positions are. No other member is promoted meanwhile"`

	HasAllWrites bool `json:"has_all_writes,omitempty" doc:"a restarted primary has on disk every write that it has replicated, although its position is only a lower bound. It may then be promoted again if it covers the current positions of its replicas"`

	Failsafe FailsafeReport `json:"failsafe,omitzero" doc:"used by witness-agent. A client that leaves it out gives no failsafe promise"`

	Mode Mode   `json:"mode,omitempty" enum:"sync,alone" doc:"of the holder. sync: each acknowledged write is on another member. alone: not so, and no other member may take over; say it, and wait for the answer, before you stop waiting for them. None: asynchronous"`
	Seq  uint64 `json:"seq,omitempty" doc:"rises within a session whenever mode changes, and may at any time: a report with a lower one is late, and ignored"`

	Guard  Guard `json:"guard,omitempty" enum:"watchdog,software" doc:"what ends the service if the caller hangs: a hardware watchdog, or a process, a kernel timer or softdog"`
	Within int64 `json:"within,omitempty" minimum:"0" maximum:"3600" doc:"seconds after the end of the lease by which the guard has surely done so"`

	StartsReadOnly bool `json:"starts_read_only,omitempty" doc:"after a boot the service accepts no writes until it acquires the lease. Required for automatic power-on"`
}

// MaxAddresses is the limit of [Call.Addresses].
const MaxAddresses = 32

// Limits of a [MemberReport].
const (
	MaxWarnings    = 8
	MaxUnreachable = 8
	MaxText        = 500      // The length of each text, in bytes.
	MaxApplyLag    = 31536000 // One year, in seconds.
)

// Mode is what a holder promises of the writes that it acknowledges.
type Mode string

// The modes; "" is asynchronous.
const (
	ModeSync  Mode = "sync"
	ModeAlone Mode = "alone"
)

// Guard is what ends a service whose agent cannot.
type Guard string

// The guards; "" is none.
const (
	GuardWatchdog Guard = "watchdog"
	GuardSoftware Guard = "software"
)

// LeaseResponse is what a member is told.
type LeaseResponse struct {
	Lease string  `json:"lease"`
	Epoch uint64  `json:"epoch" doc:"of the holder, or the last one"`
	Holds bool    `json:"holds" doc:"this session holds the lease, until ttl after the moment before the call was sent"`
	TTL   int64   `json:"ttl" doc:"seconds for which the session lives; 0 if it has ended"`
	Do    Advice  `json:"do" enum:"serve,release,follow,acquire,wait" doc:"serve: be the primary. release: stop that, then release. follow: be a replica of the holder. acquire: nobody holds it, so ask. wait: change nothing"`
	Why   string  `json:"why"`
	Again float64 `json:"again" doc:"seconds from the sending of this call to that of the next: at most a third of ttl; less for a standby, and while the holder may change"`

	Failsafe *FailsafeAnswer `json:"failsafe,omitempty" doc:"only for members that take part in failsafe mode"`

	Holder    string   `json:"holder,omitempty"`
	Addresses []string `json:"addresses,omitempty" doc:"of the holder's host"`
	Port      uint16   `json:"port,omitempty" doc:"of the holder's service, if declared"`
	Base      Position `json:"base,omitempty" doc:"what the holder had when it was granted: what a former one has beyond that is lost"`
	Mode      Mode     `json:"mode,omitempty" enum:"sync,alone" doc:"as the log has it"`

	Members []Endpoint `json:"members,omitempty" doc:"all members of the cluster, including the caller"`

	RollBack    bool `json:"roll_back,omitempty" doc:"with release: the promotion took too long. Let the former primary acquire the lease"`
	Maintenance bool `json:"maintenance,omitempty" doc:"the cluster is in maintenance mode: do not start or repair the service"`
}

// Advice is what a member has to do next.
type Advice string

// All advice.
const (
	AdviceServe   Advice = "serve"
	AdviceRelease Advice = "release"
	AdviceFollow  Advice = "follow"
	AdviceAcquire Advice = "acquire"
	AdviceWait    Advice = "wait"
)

// The rules of refusals that a caller has to tell apart.
const (
	// RuleEnded: the session is over. Stop the service, release with this session, and acquire with a new one.
	RuleEnded = "lease.ended"
	// RuleTaken: the member has another session, which lives or still holds the lease. Ask again later.
	RuleTaken = "lease.taken"
	// RuleDeferred: the session began in another boot and has not expired yet. Repeat the release.
	RuleDeferred = "lease.deferred"
)

// Endpoint is the configured address of a member's service.
type Endpoint struct {
	Member    string   `json:"member"`
	Addresses []string `json:"addresses,omitempty" doc:"the addresses of the member's host"`
	Port      uint16   `json:"port,omitempty" doc:"the port of the member's service, if one is configured"`
}

// RuleAddress is the rule that refuses a call from an address that is not the member's.
const RuleAddress = "member.address"

// EpochBody is an epoch token with what it says.
type EpochBody struct {
	Meta
	Token string   `json:"token" doc:"signed; see docs/epoch-tokens.md"`
	Epoch uint64   `json:"epoch"`
	Valid Duration `json:"valid" doc:"seconds for which it is good, from before it was asked for"`
}
