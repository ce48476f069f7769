package recovery

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
)

// PlanSpec is the configuration of a recovery plan.
type PlanSpec struct {
	Name string `json:"name" yaml:"name"`
	// Clusters lists the clusters that the plan may act on.
	Clusters []string `json:"clusters" yaml:"clusters"`
	// TargetDuration is the objective for the duration of the whole plan, without the time spent
	// waiting for operators. 0 sets no objective.
	TargetDuration entry.Duration `json:"target_duration,omitempty" yaml:"target_duration,omitempty"`
	// Steps defaults to the result of [GenerateSteps].
	Steps []StepSpec `json:"steps,omitempty" yaml:"steps,omitempty"`
}

// StepSpec is one step of a plan. Each kind accepts only its own settings, which stepKinds lists.
type StepSpec struct {
	ID   string `json:"id" yaml:"id"`
	Kind string `json:"kind" yaml:"kind"`
	// Needs lists the steps that must end first. The default is the previous step, and [NeedsStart]
	// stands for no step.
	Needs []string `json:"needs,omitempty" yaml:"needs,omitempty"`
	// When lists the modes in which the step runs. The default is all modes.
	When []string `json:"when,omitempty" yaml:"when,omitempty"`
	// Timeout counts from the start of the step. The default depends on the kind.
	Timeout entry.Duration `json:"timeout,omitempty" yaml:"timeout,omitempty"`
	// OnFailure is stop (the default), continue or rollback.
	OnFailure string `json:"on_failure,omitempty" yaml:"on_failure,omitempty"`

	Cluster string `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	// To is a site, a member or [ToOrigin]. The default is the target of the execution.
	To string `json:"to,omitempty" yaml:"to,omitempty"`
	// Host is the host that is powered off or on, or whose agent runs the command.
	Host string `json:"host,omitempty" yaml:"host,omitempty"`
	// Endpoint names the endpoint that performs the step.
	Endpoint string `json:"endpoint,omitempty" yaml:"endpoint,omitempty"`
	// Action is begin or end for a drain step, lower-ttl or restore-ttl for a dns step, and off or
	// on for a fence step. A hook step may have the action [HookPrepareTarget].
	Action string `json:"action,omitempty" yaml:"action,omitempty"`
	// Command is the name of a hook's command in the agent's own configuration.
	Command string `json:"command,omitempty" yaml:"command,omitempty"`
	// Checks lists [CheckLoss] or related values for a verify step, or [CheckAgent] for a check
	// step.
	Checks []string `json:"checks,omitempty" yaml:"checks,omitempty"`
	// Duration is how long a wait step waits.
	Duration entry.Duration `json:"duration,omitempty" yaml:"duration,omitempty"`
	// Until is the condition that a wait step waits for, such as [UntilWritable].
	Until string `json:"until,omitempty" yaml:"until,omitempty"`
	// Message is the text that an approve or notify step shows to operators.
	Message string `json:"message,omitempty" yaml:"message,omitempty"`

	// Approvers lists roles or principals. The default is every user who has the permission to
	// approve.
	Approvers []string `json:"approvers,omitempty" yaml:"approvers,omitempty"`
	// RequiredApprovals is the number of different users who must approve. The default is 1.
	RequiredApprovals int `json:"required_approvals,omitempty" yaml:"required_approvals,omitempty"`
	// EscalateAfter makes Approvers an escalation chain. One more approver is notified each time
	// this duration has passed.
	EscalateAfter entry.Duration `json:"escalate_after,omitempty" yaml:"escalate_after,omitempty"`
}

// These are the kinds of step.
const (
	StepCheck      = "check"      // Checks whether the primary could change now, and what would be lost.
	StepApprove    = "approve"    // Waits until users approve.
	StepDrain      = "drain"      // Makes a pooler or load balancer block clients, or route them to the primary.
	StepSwitchover = "switchover" // Replaces the primary gracefully.
	StepFailover   = "failover"   // Powers the primary off, so that another member takes over.
	StepFence      = "fence"      // Powers a host off or on.
	StepHook       = "hook"       // Calls a webhook, or runs a command on an agent.
	StepDNS        = "dns"        // Changes the TTL of the cluster's DNS names.
	StepWait       = "wait"
	StepVerify     = "verify" // Verifies the data, and measures the RTO and RPO.
	StepNotify     = "notify"
	StepDrill      = "drill" // Package drill creates and ends this step. Plans cannot use it.
	// StepNetwork makes an agent check, start or end the [NetworkFault] of a drill. Its actions are
	// [api.FaultCheck], [api.FaultBegin] and [api.FaultEnd]. Plans cannot use it.
	StepNetwork = "network"
)

// These are the values of a step's settings.
const (
	NeedsStart = "start"  // In Needs, this value lets a step start at once.
	ToOrigin   = "origin" // In To, this value means the primary at the start of the execution.

	OnFailureStop     = "stop"
	OnFailureContinue = "continue"
	OnFailureRollback = "rollback"

	DrainBegin, DrainEnd       = "begin", "end"
	DNSLowerTTL, DNSRestoreTTL = "lower-ttl", "restore-ttl"
	FenceOff, FenceOn          = "off", "on"

	// HookPrepareTarget declares that a command makes the member on its host eligible for promotion.
	HookPrepareTarget = "prepare-target"

	UntilWritable  = "writable"  // The primary accepts writes.
	UntilRejoined  = "rejoined"  // The former primaries run as replicas.
	UntilProtected = "protected" // The cluster would survive the next failure.

	CheckLoss      = "loss"      // The synthetic client measures the RTO and RPO.
	CheckTimeline  = "timeline"  // The new primary continues the history of the old one.
	CheckRows      = "rows"      // The row counts of the configured tables are compared.
	CheckChecksums = "checksums" // The checksums of the configured tables are compared.
	CheckRejoin    = "rejoin"    // Each standby has the primary's history. Divergences are listed.

	// CheckAgent is for check steps. It confirms that the agent on the target's host responds, and
	// that Pacemaker would move the resources.
	CheckAgent = "agent"
)

// These are the modes of an execution.
const (
	ModePlanned       = "planned"        // The primaries are running, and step down gracefully.
	ModeFailover      = "failover"       // The primaries are down, or are powered off.
	ModeDrill         = "drill"          // A planned change is practiced. Steps for "planned" also run.
	ModeAfterFailover = "after-failover" // The execution follows up on an automatic failover.
)

// EndpointSpec configures an external service that steps use, such as a pooler or a webhook.
type EndpointSpec struct {
	Name   string `json:"name" yaml:"name"`
	Driver string `json:"driver" yaml:"driver"`
	// Cluster is the cluster whose generated plan uses the endpoint. It is optional for a webhook.
	Cluster  string            `json:"cluster,omitempty" yaml:"cluster,omitempty"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SecretScope returns the scope for which the secrets of the endpoint are encrypted.
func (e *EndpointSpec) SecretScope() string { return "endpoint " + e.Name }

// These are the drivers of endpoints. A synthetic client connects to a cluster as an application
// would, in order to measure outages.
const (
	DriverPostgres  = "postgres"  // This synthetic client also performs check and verify steps.
	DriverMariaDB   = "mariadb"   // This synthetic client measures the RTO and RPO of MariaDB.
	DriverRedis     = "redis"     // This synthetic client does the same for Redis and Valkey.
	DriverTCP       = "tcp"       // This synthetic client only connects.
	DriverHAProxy   = "haproxy"   // This driver performs drain steps.
	DriverPgBouncer = "pgbouncer" // This driver performs drain steps.
	DriverWebhook   = "webhook"   // This driver performs hook and notify steps.
	// DriverBackup states that the cluster's agents have the command [CommandBackup]. The setting
	// "host" selects the agent. The default is the agent on the primary's host.
	DriverBackup = "backup"
)

// clientDrivers are the drivers that run a synthetic client. A cluster has at most one such
// endpoint.
var clientDrivers = []string{DriverPostgres, DriverMariaDB, DriverRedis, DriverTCP}

// HasSyntheticClient reports whether the witnesses run a synthetic client for the endpoint.
func (e *EndpointSpec) HasSyntheticClient() bool { return slices.Contains(clientDrivers, e.Driver) }

// withClientDrivers returns clientDrivers followed by other drivers.
func withClientDrivers(others ...string) []string { return slices.Concat(clientDrivers, others) }

// These are the agent commands that generated plans and drills use.
const (
	CommandBackup  = "backup"
	CommandRestore = "restore"
)

// FreezeSpec configures a change freeze: times in which no planned change is allowed. Automatic
// failovers still take place.
type FreezeSpec struct {
	Name string `json:"name" yaml:"name"`
	// During lists time windows in the syntax of [calendar.Parse].
	During []string `json:"during" yaml:"during"`
	// Clusters defaults to all clusters.
	Clusters []string `json:"clusters,omitempty" yaml:"clusters,omitempty"`
	Reason   string   `json:"reason,omitempty" yaml:"reason,omitempty"`
}

// RuleSpec configures a condition for the disruptive steps of some clusters. Exactly one of
// Invariant and Precondition is set.
type RuleSpec struct {
	Name string `json:"name" yaml:"name"`
	// Clusters lists the clusters to whose steps the rule applies.
	Clusters []string `json:"clusters" yaml:"clusters"`
	// Invariant is a condition that must stay true. A step that would violate it is not started.
	Invariant string `json:"invariant,omitempty" yaml:"invariant,omitempty"`
	// Precondition is a condition that must be true before a step is started.
	Precondition string `json:"precondition,omitempty" yaml:"precondition,omitempty"`
	// ConditionClusters lists the clusters for which the condition is evaluated. The default is
	// Clusters.
	ConditionClusters []string `json:"condition_clusters,omitempty" yaml:"condition_clusters,omitempty"`

	// AtLeast is how many of those clusters must meet the condition. The default is all.
	AtLeast int `json:"at_least,omitempty" yaml:"at_least,omitempty"`
	// Site is the site for at-site. In a precondition, it defaults to the site of the step's
	// target.
	Site string `json:"site,omitempty" yaml:"site,omitempty"`
	// MaxLagTime is the highest lag, as a time, that low-lag allows.
	MaxLagTime entry.Duration `json:"max_lag_time,omitempty" yaml:"max_lag_time,omitempty"`
	// MaxLagBytes is the highest lag, in bytes, that low-lag allows.
	MaxLagBytes uint64 `json:"max_lag,omitempty" yaml:"max_lag,omitempty"`
	// Check names the GlusterFS or Ceph check for storage-healthy.
	Check string `json:"check,omitempty" yaml:"check,omitempty"`
}

// These are the conditions of rules.
const (
	ConditionProtected   = "protected"   // The cluster would survive the next failure.
	ConditionAtSite      = "at-site"     // The primary is at a site.
	ConditionHasReplica  = "has-replica" // A member other than the primary is running and connected.
	ConditionLowLag      = "low-lag"     // The member to be promoted is within the lag limits.
	ConditionSynchronous = "synchronous" // The member to be promoted is a synchronous standby.

	// ConditionStorageHealthy requires that a GlusterFS volume or a Ceph cluster is healthy.
	ConditionStorageHealthy = "storage-healthy"
)

// Objectives holds the recovery time objective (RTO) and the recovery point objective (RPO) of a
// cluster.
type Objectives struct {
	Tier string        `json:"tier,omitempty"`
	RTO  time.Duration `json:"rto,omitempty"` // 0 sets no objective.
	// RPO is nil if there is no objective. 0 allows no loss.
	RPO *time.Duration `json:"rpo,omitempty"`
}

// IsSet reports whether there is any objective.
func (o Objectives) IsSet() bool { return o.RTO > 0 || o.RPO != nil }

// Specs is the part of the configuration that this package reads.
type Specs struct {
	Plans     []PlanSpec
	Endpoints []EndpointSpec
	Freezes   []FreezeSpec
	Rules     []RuleSpec
}
