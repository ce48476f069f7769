package api

import "time"

// FenceRequest asks the witnesses to power a host off, power it on, reboot it, or remove it from
// the Ceph blocklist.
type FenceRequest struct {
	Op string `json:"op" enum:"off,on,reboot,unblock"`
	// Host is the name of the host in the configuration.
	Host string `json:"host" maxLength:"63"`
	// By is the author of the request; an authenticated principal is recorded under its own name,
	// and a service account can name the user for whom it acts.
	By     string `json:"by,omitempty"`
	Reason string `json:"reason" doc:"the reason for the request, which is recorded in the audit log"`
	// Requester is the host, address or member on whose behalf a service account sends the request;
	// the request is refused if that node is not in the partition that has the vote.
	Requester string `json:"requester,omitempty" maxLength:"200"`
	// IdempotencyKey is an idempotency key like the Idempotency-Key header, but shared by all
	// clients of the cluster and stored only for the latest 500 requests.
	IdempotencyKey string   `json:"key,omitempty" maxLength:"500"`
	Override       []string `json:"override,omitempty" maxItems:"20" doc:"the IDs of the safety rules to override"`
	Wait           string   `json:"wait,omitempty" doc:"how long to wait for the result, such as 90s; the maximum is 5m"`
	// Timeout cancels the request if it has not started within this time; the default is 30s and
	// the maximum is 24h.
	Timeout string `json:"timeout,omitempty"`
	DryRun  bool   `json:"dry_run,omitempty" doc:"show which safety rules would allow or refuse the request, without changing anything"`

	// AllowStorage applies to op off. If the host cannot be powered off, it may be fenced from Ceph
	// instead, and then keeps running.
	AllowStorage bool `json:"allow_storage,omitempty"`

	// Failover applies to op off. The witness refuses the request unless the host runs this
	// primary, runs no other primary, and a replica can be promoted.
	Failover *FailoverTarget `json:"failover,omitempty"`
}

// FailoverTarget is the primary that a power-off is meant to replace.
type FailoverTarget struct {
	Cluster string `json:"cluster" maxLength:"63"`
	Epoch   uint64 `json:"epoch" doc:"the cluster's epoch (a counter of primary changes), as you last read it. It identifies the primary that you want to replace"`
}

// These are the values of [FenceRequest.Op].
const (
	OpOff     = "off"
	OpOn      = "on"
	OpReboot  = "reboot"
	OpUnblock = "unblock"
)

// These are the values of [Request.Status].
const (
	StatusPending          = "pending"
	StatusAwaitingApproval = "approval" // A second user has to approve the request.
	StatusRunning          = "running"
	StatusDone             = "done"
	StatusRefused          = "refused"
	StatusFailed           = "failed"
)

// RequestStatusBody is the response to POST /v1/fences and GET /v1/requests/{id}.
type RequestStatusBody struct {
	Meta
	RequestOutcome
	Request *Request `json:"request"`
	// Action is the power action that carries out the request, if there is one.
	Action *Action `json:"action,omitempty"`
	// PowerOff is the power-off of a reboot, once Action is its power-on.
	PowerOff *Action `json:"off,omitempty"`
	// Explain is a command that shows why the request was refused or failed.
	Explain string   `json:"explain,omitempty"`
	Preview *Preview `json:"preview,omitempty"` // Preview is the result of a dry run.
	// DryRunSummary states in one sentence what the request would do without the dry run.
	DryRunSummary string `json:"dry_run_summary,omitempty"`
}

// IsOpen reports whether the request is still in progress.
func (r *Request) IsOpen() bool {
	return r.Status == StatusPending || r.Status == StatusAwaitingApproval || r.Status == StatusRunning
}

// Evidence is the kind of evidence that a host is fenced, which means that it can no longer commit
// writes.
type Evidence string

// These are the kinds of evidence that the API reports for a host.
const (
	EvidenceObservedOff Evidence = "observed-off" // A device reported the power state as off.
	EvidenceFeedsOff    Evidence = "feeds-off"    // Every power outlet of the host was reported as off.
	EvidenceStorage     Evidence = "storage"      // Ceph rejects the I/O of the host, which may be running.
	// The old primary cannot commit without its synchronous standby.
	EvidenceSyncReplication Evidence = "sync-replication"
	EvidenceUnknown         Evidence = "unknown"               // There is no evidence.
	EvidenceSelfFenced      Evidence = "self-fenced"           // An armed watchdog has had time to reset the host.
	EvidenceOperator        Evidence = "confirmed-by-operator" // An operator confirmed that the host is off.
)

// IsPowerOff reports whether a fence device confirmed the power-off.
func (g Evidence) IsPowerOff() bool { return g == EvidenceObservedOff || g == EvidenceFeedsOff }

// Host is the fencing status of one host. It is an element of the response to GET /v1/fences.
type Host struct {
	Name string `json:"name"`
	// Cluster and Member identify the database node that runs on the host, if any.
	Cluster string `json:"cluster,omitempty"`
	Member  string `json:"member,omitempty"`
	// Fenced is true if the host is confirmed off, and has not been seen running since.
	Fenced  bool         `json:"fenced"`
	Devices []DeviceView `json:"devices"`
	// Signals has the witnesses' latest observations of the host.
	Signals []Signal `json:"signals"`
	// Evidence is the reason why Pacemaker may treat the host as fenced now.
	Evidence    Evidence     `json:"evidence,omitempty"`
	SelfFencing *SelfFencing `json:"self_fencing,omitempty"` // SelfFencing is set only for corosync nodes.
}

// Effect reports what a request has changed so far, and whether it may still change anything.
type Effect string

// These are the values of [RequestOutcome.Effect].
const (
	EffectNone Effect = "none" // Nothing was changed, and nothing will be.
	// Nothing was changed yet. The request may start until its deadline, and can be canceled.
	EffectPending Effect = "pending"
	EffectStarted Effect = "started" // A command was sent to a device, and the result is not known yet.
	// The request succeeded.
	EffectDone    Effect = "done"
	EffectUnknown Effect = "unknown" // Something may have changed, but success is not confirmed.
)

// RequestOutcome reports what a request has changed so far, and until when it may still start.
type RequestOutcome struct {
	// Effect is what the request has changed so far. none: nothing was changed, and nothing will
	// be. pending: no command was sent to a device yet, and the request can be canceled. started:
	// the result is not known yet. done: the request succeeded. unknown: something may have
	// changed, or may still change until the deadline. It is absent if the request was not
	// evaluated.
	Effect   Effect    `json:"effect,omitempty" enum:"none,pending,started,done,unknown"`
	Deadline time.Time `json:"deadline,omitzero" doc:"the deadline by which the request must start; absent if the request can no longer start"`
}

// DeviceView is a fence device of a host, without its settings.
type DeviceView struct {
	// Level is the fencing level. Levels are tried in ascending order, and a level succeeds only if
	// all of its devices succeed.
	Level  int    `json:"level"`
	Device string `json:"device"`
	// Driver is the type of the fence device.
	Driver string `json:"driver"`
	// Hypervisor is set if the device powers off this whole hypervisor, and not only the host.
	Hypervisor string `json:"hypervisor,omitempty"`
}
