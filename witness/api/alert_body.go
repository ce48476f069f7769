package api

// AlertsBody lists the alerts that the caller may see, newest first.
type AlertsBody struct {
	Meta
	Pagination
	Alerts    []*Alert `json:"alerts"`
	Receivers int      `json:"receivers" doc:"the number of configured receivers; without a receiver, no alert is raised"`
}

// AlertBody is a response that contains one alert.
type AlertBody struct {
	Meta
	Alert *Alert `json:"alert"`
}

// AcknowledgeRequest acknowledges an alert, which stops its escalation.
type AcknowledgeRequest struct {
	By     string `json:"by,omitempty" doc:"who makes the request; if the caller is authenticated, the caller's account name is recorded instead"`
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
	Conditions []Condition `json:"conditions" doc:"severe problems first, recommendations last"`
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
	Accepted bool   `json:"accepted" doc:"the receiver accepted the message; this does not show that a person has received it"`
	// Error explains why the message was not delivered.
	Error string `json:"error,omitempty"`
}
