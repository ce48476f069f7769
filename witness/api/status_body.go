package api

import "time"

// RoundTrip is the round-trip time between two witnesses.
type RoundTrip struct {
	From string `json:"from"`
	To   string `json:"to"`
	// RTT is the shortest round-trip time of the last half minute in either direction, in seconds,
	// rounded to two significant digits and to 0.1 ms.
	RTT float64 `json:"rtt"`
}

// LastDrill is the result of the latest drill. If the drill moved several clusters, it has the
// worst of their measurements.
type LastDrill struct {
	Name      string    `json:"name"`
	Execution uint64    `json:"execution,omitempty" doc:"the ID of this run of the drill (its execution ID); absent once the details of the run are no longer stored"`
	Time      time.Time `json:"time" doc:"when the drill started"`
	// Result is the result of the drill. The value passed means that the RTO and RPO that applied
	// at the time were measured and met.
	Result string   `json:"result" enum:"passed,not-measured,failed,aborted"`
	RTO    *float64 `json:"rto,omitempty" doc:"seconds for which a client could not write; absent if not measured"`
	RPO    *float64 `json:"rpo,omitempty" doc:"the data loss, measured in seconds of writes; absent if not measured"`
}

// OpenAlert is the summary of an unresolved [Alert].
type OpenAlert struct {
	ID             uint64 `json:"id"`
	Text           string `json:"text" doc:"a description of the most severe problem that the alert covers"`
	Severity       string `json:"severity" enum:"info,warning,critical"`
	AcknowledgedBy string `json:"acknowledged_by,omitempty" doc:"the user who acknowledged the alert; absent if the alert is unacknowledged, or has worsened since it was acknowledged"`
}

// PendingApproval is a step of an execution, or a request, that waits for an approval.
type PendingApproval struct {
	// Execution and Request are the IDs of the waiting execution and request. The one that does not
	// apply is 0.
	Execution uint64 `json:"execution,omitempty"`
	Step      string `json:"step,omitempty" doc:"the ID of the approval step in the running recovery plan"`
	Request   uint64 `json:"request,omitempty"`
	Text      string `json:"text" doc:"the action that needs approval, and the reason that the requester gave"`
	By        string `json:"by" doc:"the user who made the request, and who therefore cannot approve it"`
	// Clusters lists the affected clusters.
	Clusters    []string `json:"clusters"`
	SecondsLeft float64  `json:"seconds_left" doc:"seconds until the wait for approval times out"`
	CanApprove  bool     `json:"can_approve" doc:"true if the caller can give this approval now"`
}

// Activity is a recovery plan execution, a failover or a switchover that is in progress.
type Activity struct {
	// Execution is the ID of the execution, or 0.
	Execution  uint64 `json:"execution,omitempty"`
	Cluster    string `json:"cluster,omitempty"`
	Transition uint64 `json:"run,omitempty" doc:"the ID of the failover or switchover in the cluster's history"`
	Paused     bool   `json:"paused,omitempty" doc:"true if the recovery plan is paused until an operator resumes or aborts it"`
	// Text describes the activity for operators.
	Text string `json:"text"`
}
