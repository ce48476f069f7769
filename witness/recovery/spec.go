package recovery

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// PlanSpec declares a recovery plan.
type PlanSpec struct {
	Name           string         `json:"name" yaml:"name"`
	Clusters       []string       `json:"clusters" yaml:"clusters"`                                   // that it may touch
	TargetDuration entry.Duration `json:"target_duration,omitempty" yaml:"target_duration,omitempty"` // for the whole of it, without the time that people take; 0 = none
	Steps          []StepSpec     `json:"steps,omitempty" yaml:"steps,omitempty"`                     // none = those of [Generate]
}

// StepSpec is one step of a plan. Each kind refuses the settings of the others: see kinds.
type StepSpec struct {
	ID        string         `json:"id" yaml:"id"`
	Kind      string         `json:"kind" yaml:"kind"`
	Needs     []string       `json:"needs,omitempty" yaml:"needs,omitempty"`           // steps that end first; none = the one before it, [start] = no step
	When      []string       `json:"when,omitempty" yaml:"when,omitempty"`             // the modes in which it is taken; none = all
	Timeout   entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`       // from its beginning; the default is its kind's
	OnFailure string         `json:"on_failure,omitempty" yaml:"on_failure,omitempty"` // stop (the default), continue, rollback

	Cluster  string         `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	To       string         `json:"to,omitempty" yaml:"to,omitempty"`             // a site, a member or [Origin]; the default is the target of the execution
	Host     string         `json:"host,omitempty" yaml:"host,omitempty"`         // that is switched, or whose agent runs the command
	Endpoint string         `json:"endpoint,omitempty" yaml:"endpoint,omitempty"` // through which it is done
	Action   string         `json:"action,omitempty" yaml:"action,omitempty"`     // drain: begin, end; dns: lower-ttl, restore-ttl; fence: off, on
	Command  string         `json:"command,omitempty" yaml:"command,omitempty"`   // hook: as the agent's own configuration names it
	Checks   []string       `json:"checks,omitempty" yaml:"checks,omitempty"`     // verify: see CheckLoss and the others; check: CheckAgent
	Duration entry.Duration `json:"duration,omitempty" yaml:"duration,omitempty"` // wait: so long
	Until    string         `json:"until,omitempty" yaml:"until,omitempty"`       // wait: see UntilWritable and the others
	Message  string         `json:"message,omitempty" yaml:"message,omitempty"`   // approve, notify: what people are told

	Approvers         []string       `json:"approvers,omitempty" yaml:"approvers,omitempty"`                   // roles or principals; none = whoever may approve
	RequiredApprovals int            `json:"required_approvals,omitempty" yaml:"required_approvals,omitempty"` // of different people; default 1
	EscalateAfter     entry.Duration `json:"escalate_after,omitempty" yaml:"escalate_after,omitempty"`         // Approvers are a line: one more of them is asked each time this has passed
}

// The kinds of step.
const (
	StepCheck      = "check"      // could the cluster be moved now, and what would it lose?
	StepApprove    = "approve"    // people agree
	StepDrain      = "drain"      // a pooler or a balancer holds clients back, or lets them through to the holder
	StepSwitchover = "switchover" // the holder hands over in good order
	StepFailover   = "failover"   // the holder is powered off, and another member takes over
	StepFence      = "fence"      // a host is powered off or on
	StepHook       = "hook"       // a webhook is called, or an agent runs one of its commands
	StepDNS        = "dns"        // the TTL of the cluster's names
	StepWait       = "wait"
	StepVerify     = "verify" // is the data whole, and what did it cost?
	StepNotify     = "notify"
	StepDrill      = "drill" // package drill makes and ends it; no plan can declare one
)

// The values of a step's settings.
const (
	NeedsStart = "start"  // in Needs
	ToOrigin   = "origin" // in To: where the cluster was when the execution began

	OnFailureStop     = "stop"
	OnFailureContinue = "continue"
	OnFailureRollback = "rollback"

	DrainBegin, DrainEnd       = "begin", "end"
	DNSLowerTTL, DNSRestoreTTL = "lower-ttl", "restore-ttl"
	FenceOff, FenceOn          = "off", "on"

	UntilWritable  = "writable"  // the holder takes writes
	UntilRejoined  = "rejoined"  // whoever held the cluster at the start could take it over again
	UntilProtected = "protected" // the next failure would be survived

	CheckLoss      = "loss"      // recovery time and recovery point, by the synthetic client
	CheckTimeline  = "timeline"  // the new primary continues the history of the old one
	CheckRows      = "rows"      // of the named tables
	CheckChecksums = "checksums" // of the named tables
	CheckRejoin    = "rejoin"    // each standby has the history of the primary; what has diverged is listed

	CheckAgent = "agent" // of a check: the agent on the target's host listens, and Pacemaker would make the move
)

// The modes of an execution.
const (
	ModePlanned       = "planned"        // holders are alive, and hand over
	ModeFailover      = "failover"       // holders are lost, or are given up
	ModeDrill         = "drill"          // planned, for practice; a step for "planned" is taken too
	ModeAfterFailover = "after-failover" // follows a failover that the witnesses made by themselves
)

// EndpointSpec declares something beside a cluster that steps speak to.
type EndpointSpec struct {
	Name     string            `json:"name" yaml:"name"`
	Driver   string            `json:"driver" yaml:"driver"`
	Cluster  string            `json:"cluster,omitempty" yaml:"cluster,omitempty"` // whose generated plan uses it; a webhook may have none
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SecretScope returns what its secrets are sealed for.
func (e *EndpointSpec) SecretScope() string { return "endpoint " + e.Name }

// The drivers of endpoints.
const (
	DriverPostgres  = "postgres"  // the synthetic client; check and verify
	DriverMariaDB   = "mariadb"   // a synthetic client that measures RTO and RPO
	DriverRedis     = "redis"     // the same for Redis and Valkey
	DriverTCP       = "tcp"       // a synthetic client that only connects
	DriverHAProxy   = "haproxy"   // drain
	DriverPgBouncer = "pgbouncer" // drain
	DriverWebhook   = "webhook"   // hook and notify
	DriverBackup    = "backup"    // the agents of the cluster have the command [CommandBackup]; setting host: which of them, default the holder's
)

// clientDrivers are the drivers that run a synthetic client. A cluster has at most one such endpoint.
var clientDrivers = []string{DriverPostgres, DriverMariaDB, DriverRedis, DriverTCP}

// withClientDrivers returns clientDrivers followed by other drivers.
func withClientDrivers(others ...string) []string { return slices.Concat(clientDrivers, others) }

// The commands of agents that generated plans and drills use.
const (
	CommandBackup  = "backup"
	CommandRestore = "restore"
)

// FreezeSpec declares times in which nothing is moved on purpose. Failovers that the witnesses decide go on.
type FreezeSpec struct {
	Name     string   `json:"name" yaml:"name"`
	During   []string `json:"during" yaml:"during"`                         // see calendar.Parse
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"` // none = all
	Reason   string   `json:"reason,omitempty" yaml:"reason,omitempty"`
}

// RuleSpec declares a condition for the steps that move some clusters. It has one of Always and First.
type RuleSpec struct {
	Name              string   `json:"name" yaml:"name"`
	Clusters          []string `json:"clusters" yaml:"clusters"`                                         // whose steps it is for
	Invariant         string   `json:"invariant,omitempty" yaml:"invariant,omitempty"`                   // a condition that must stay true: no step is begun after which it would not be
	Precondition      string   `json:"precondition,omitempty" yaml:"precondition,omitempty"`             // a condition that must be true before a step is begun
	ConditionClusters []string `json:"condition_clusters,omitempty" yaml:"condition_clusters,omitempty"` // the clusters that the condition is about; default Clusters

	AtLeast     int            `json:"at_least,omitempty" yaml:"at_least,omitempty"`         // of them that meet it; default all
	Site        string         `json:"site,omitempty" yaml:"site,omitempty"`                 // at-site; in a First the default is where the step leads
	MaxLagTime  entry.Duration `json:"max_lag_time,omitempty" yaml:"max_lag_time,omitempty"` // lag: at most
	MaxLagBytes uint64         `json:"max_lag,omitempty" yaml:"max_lag,omitempty"`           // lag: at most
}

// The conditions of rules.
const (
	ConditionProtected   = "protected"   // the next failure would be survived
	ConditionAtSite      = "at-site"     // the holder is at a site
	ConditionHasReplica  = "has-replica" // a member beside the holder is on and in touch
	ConditionLowLag      = "low-lag"     // whoever would take over is not further behind
	ConditionSynchronous = "synchronous" // whoever would take over is a synchronous standby
)

// Objectives are what is promised of a cluster.
type Objectives struct {
	Tier string        `json:"tier,omitempty"`
	RTO  time.Duration `json:"rto,omitempty"` // 0 sets no objective.
	// RPO is nil if there is no objective. 0 allows no loss.
	RPO *time.Duration `json:"rpo,omitempty"`
}

// IsSet reports whether there is any objective.
func (o Objectives) IsSet() bool { return o.RTO > 0 || o.RPO != nil }

// Specs is the part of the configuration that this room reads.
type Specs struct {
	Plans     []PlanSpec
	Endpoints []EndpointSpec
	Freezes   []FreezeSpec
	Rules     []RuleSpec
}
