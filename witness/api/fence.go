package api

import "time"

// FenceRequest asks for a host to be powered off or on, or off and on.
type FenceRequest struct {
	Op        string   `json:"op" enum:"off,on,reboot"`
	Host      string   `json:"host" maxLength:"63"`
	By        string   `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name, and a program may add for whom it works"`
	Reason    string   `json:"reason" doc:"why, for the record"`
	Requester string   `json:"requester,omitempty" maxLength:"200" doc:"host, address or member on whose behalf a program asks; refused if it does not hold the vote of its cluster"`
	Key       string   `json:"key,omitempty" maxLength:"500" doc:"as the header Idempotency-Key, but shared by all who give orders for the cluster, and kept only with the latest 500 requests"`
	Override  []string `json:"override,omitempty" maxItems:"20" doc:"ids of the rules to override; each must be named"`
	Wait      string   `json:"wait,omitempty" doc:"answer when it is over, or after this time, such as 90s; at most 5m"`
	Timeout   string   `json:"timeout,omitempty" doc:"give the order up if it is not begun this long after it came; 30s without it, at most 24h"`
	DryRun    bool     `json:"dry_run,omitempty" doc:"say what would happen, rule by rule, and change nothing"`
}

// The values of FenceRequest.Op.
const (
	OpOff    = "off"
	OpOn     = "on"
	OpReboot = "reboot"
)

// The values of Request.Status.
const (
	StatusPending  = "pending"
	StatusApproval = "approval" // A second user has to approve the request.
	StatusRunning  = "running"
	StatusDone     = "done"
	StatusRefused  = "refused"
	StatusFailed   = "failed"
)

// RequestBody is the response to POST /v1/fences and GET /v1/requests/{id}.
type RequestBody struct {
	Meta
	Fate
	Request       *Request `json:"request"`
	Action        *Action  `json:"action,omitempty"`
	Off           *Action  `json:"off,omitempty"`             // The power-off of a reboot, once Action is its power-on.
	Explain       string   `json:"explain,omitempty"`         // A command that shows why the request was refused or failed.
	Preview       *Preview `json:"preview,omitempty"`         // The result of a dry run.
	DryRunSummary string   `json:"dry_run_summary,omitempty"` // What a dry run would do, in one sentence.
}

// Open reports whether the request is still in progress.
func (r *Request) Open() bool {
	return r.Status == StatusPending || r.Status == StatusApproval || r.Status == StatusRunning
}

// Grade is the kind of evidence that a host is fenced.
type Grade string

// The grades that a host can have.
const (
	GradeObserved Grade = "observed-off"        // A device reported the power state as off.
	GradeFeeds    Grade = "feeds-off"           // Every power outlet of the host was reported as off.
	GradeSync     Grade = "sync-replication"    // The old primary cannot commit without its synchronous standby.
	GradeUnknown  Grade = "unknown"             // There is no evidence.
	GradeSelf     Grade = "self-fenced"         // An armed watchdog has had time to reset the host.
	GradePerson   Grade = "confirmed-by-person" // An operator confirmed that the host is off.
)

// IsPowerOff reports whether a fence device confirmed the power-off.
func (g Grade) IsPowerOff() bool { return g == GradeObserved || g == GradeFeeds }

// Host is one element of the response to GET /v1/fences.
type Host struct {
	Name        string       `json:"name"`
	Cluster     string       `json:"cluster,omitempty"`
	Member      string       `json:"member,omitempty"`
	Fenced      bool         `json:"fenced"` // The host is confirmed off, and has not been seen running since.
	Devices     []DeviceView `json:"devices"`
	Signals     []Signal     `json:"signals"`
	Evidence    Grade        `json:"evidence,omitempty"`     // Why Pacemaker may treat the host as fenced now.
	SelfFencing *SelfFencing `json:"self_fencing,omitempty"` // Only corosync nodes have this.
}

// Effect is what an order has done to the world, and what it may still do.
type Effect string

// The effects.
const (
	EffectNone    Effect = "none"    // nothing was done, and nothing will be
	EffectPending Effect = "pending" // nothing was done yet; it may be begun until its deadline, and can be taken back
	EffectBegun   Effect = "begun"   // a device was told; the outcome follows
	EffectDone    Effect = "done"
	EffectUnknown Effect = "unknown" // something may have been done, and there is no proof of all of it
)

// Fate is what an order has done, and may still do.
type Fate struct {
	Effect   Effect    `json:"effect,omitempty" enum:"none,pending,begun,done,unknown" doc:"none: nothing was done, and nothing will be; pending: no device was told yet, and it can be taken back; begun: the outcome follows; unknown: something may have been done, or may be until the deadline. Absent: the order was not looked at"`
	Deadline time.Time `json:"deadline,omitzero" doc:"it is not begun after this time; absent if it cannot be begun any more"`
}

// DeviceView is a fence device of a host, without its settings.
type DeviceView struct {
	Level  int    `json:"level"`
	Device string `json:"device"`
	Driver string `json:"driver"`
}
