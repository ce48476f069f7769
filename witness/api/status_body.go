package api

import "time"

// Trip is the round-trip time between two witnesses.
type Trip struct {
	From string  `json:"from"`
	To   string  `json:"to"`
	RTT  float64 `json:"rtt" doc:"seconds: the shortest of the last half minute, whoever measured it, to two digits and no finer than 0.1 ms"`
}

// LastDrill is what a drill has measured. Of several clusters it has the worst.
type LastDrill struct {
	Name      string    `json:"name"`
	Execution uint64    `json:"execution,omitempty" doc:"while that is kept"`
	Time      time.Time `json:"time" doc:"when it began"`
	Result    string    `json:"result" enum:"passed,not-measured,failed,aborted" doc:"passed means that the objectives of that time were measured and met"`
	RTO       *float64  `json:"rto,omitempty" doc:"seconds for which a client could not write; absent if none has looked"`
	RPO       *float64  `json:"rpo,omitempty" doc:"seconds of writes that were lost; absent if nobody has counted"`
}

// OpenAlert is an alert on one line.
type OpenAlert struct {
	ID             uint64 `json:"id"`
	Text           string `json:"text" doc:"the worst of its conditions"`
	Severity       string `json:"severity" enum:"info,warning,critical"`
	AcknowledgedBy string `json:"acknowledged_by,omitempty" doc:"who sees to it, unless it has got worse since"`
}

// Gate is a step of an execution, or a request, that waits for an approval.
type Gate struct {
	Execution uint64   `json:"execution,omitempty"`
	Step      string   `json:"step,omitempty" doc:"of that execution"`
	Request   uint64   `json:"request,omitempty"`
	Text      string   `json:"text" doc:"what is to be agreed to, and why it was asked for"`
	By        string   `json:"by" doc:"who has asked, and cannot agree"`
	Clusters  []string `json:"clusters"`
	Left      float64  `json:"left" doc:"seconds after which it is closed"`
	MayAgree  bool     `json:"may_agree" doc:"the reader's approval would be taken; while nobody is declared, that depends on the name that is given"`
}

// Activity is an execution, or a run of a cluster, that is under way.
type Activity struct {
	Execution uint64 `json:"execution,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
	Run       uint64 `json:"run,omitempty" doc:"in the history of that cluster"`
	Paused    bool   `json:"paused,omitempty" doc:"it waits for a person to resume or abort it"`
	Text      string `json:"text"`
}
