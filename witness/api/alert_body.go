package api

// AlertsBody lists the alerts that the caller may see, newest first.
type AlertsBody struct {
	Meta
	Pagination
	Alerts    []*Alert `json:"alerts"`
	Receivers int      `json:"receivers" doc:"the number of configured alert receivers (destinations for notifications); without a receiver, alerting is off and no new alerts are recorded"`
}

// AlertBody is a response that contains one alert.
type AlertBody struct {
	Meta
	Alert *Alert `json:"alert"`
	// Cleared is set only in the response to a GET request for an open alert.
	Cleared []string `json:"cleared,omitempty" doc:"the problems in this open alert that are known to be resolved. Each is given by its identifier, such as site-down/north"`
}

// AcknowledgeRequest acknowledges an alert, which stops its escalation.
type AcknowledgeRequest struct {
	By     string `json:"by,omitempty" doc:"your name, for the audit log. If you are authenticated, your account name is recorded instead"`
	Reason string `json:"reason,omitempty" doc:"a comment for the audit log"`
}

// ChecksBody lists the health checks that the caller may see.
type ChecksBody struct {
	Meta
	// Witnesses lists the witnesses whose results count; if a check has no result from one of them,
	// that witness is unreachable or has not run the check yet.
	Witnesses []string      `json:"witnesses"`
	Checks    []CheckStatus `json:"checks"`
}

// BackupReportResponse is the response to a [BackupReport]. The witness keeps the report only in
// memory.
type BackupReportResponse struct {
	Meta
}

// ConditionsBody lists the current problems that the caller may see.
type ConditionsBody struct {
	Meta
	Conditions []Condition `json:"conditions" doc:"the current problems, with severe problems first and recommendations last"`
}

// ReceiverTestBody contains the results of sending a test message from each witness to an alert
// receiver.
type ReceiverTestBody struct {
	Meta
	Receiver string               `json:"receiver"`
	Messages []ReceiverTestResult `json:"messages" doc:"one result for each witness"`
}

// ReceiverTestResult is the result of the test message that one witness sent.
type ReceiverTestResult struct {
	Witness  string `json:"witness"`
	Accepted bool   `json:"accepted" doc:"true if the receiver accepted the test message; this does not prove that an operator has seen the message"`
	// Error explains why the message was not delivered.
	Error string `json:"error,omitempty"`
}
