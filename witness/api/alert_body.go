package api

// AlertsBody are the alerts that the reader may see, the newest first.
type AlertsBody struct {
	Meta
	Pagination
	Alerts    []*Alert `json:"alerts"`
	Receivers int      `json:"receivers" doc:"the number of configured receivers; without a receiver, no alert is raised"`
}

// AlertBody is one alert.
type AlertBody struct {
	Meta
	Alert *Alert `json:"alert"`
}

// AcknowledgeRequest says who sees to an alert.
type AcknowledgeRequest struct {
	By     string `json:"by,omitempty" doc:"the author of the request; an authenticated principal is recorded under its own name"`
	Reason string `json:"reason,omitempty" doc:"a comment for the audit log"`
}

// ChecksBody is the checks that its reader may see.
type ChecksBody struct {
	Meta
	Witnesses []string      `json:"witnesses" doc:"the witnesses whose results count; if a check has no result from one of them, that witness is unreachable or has not run the check yet"`
	Checks    []CheckStatus `json:"checks"`
}

// BackupReportResponse is the answer to an agent's report, which is kept in memory only.
type BackupReportResponse struct {
	Meta
}

// ConditionsBody is all that is wrong now, as far as the reader may see it.
type ConditionsBody struct {
	Meta
	Conditions []Condition `json:"conditions" doc:"severe problems first, recommendations last"`
}

// ReceiverTestBody says what has become of the test messages to a receiver.
type ReceiverTestBody struct {
	Meta
	Receiver string               `json:"receiver"`
	Messages []ReceiverTestResult `json:"messages" doc:"one result for each witness"`
}

// ReceiverTestResult is that of one witness.
type ReceiverTestResult struct {
	Witness  string `json:"witness"`
	Accepted bool   `json:"accepted" doc:"the receiver accepted the message; this does not show that a person has received it"`
	Error    string `json:"error,omitempty"`
}
