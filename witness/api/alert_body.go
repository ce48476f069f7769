package api

// AlertsBody are the alerts that the reader may see, the newest first.
type AlertsBody struct {
	Meta
	More
	Alerts    []*Alert `json:"alerts"`
	Receivers int      `json:"receivers" doc:"how many are declared; without one no alert is raised"`
}

// AlertBody is one alert.
type AlertBody struct {
	Meta
	Alert *Alert `json:"alert"`
}

// AcknowledgeOrder says who sees to an alert.
type AcknowledgeOrder struct {
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
	Reason string `json:"reason,omitempty" doc:"a comment, for the record"`
}

// ChecksBody is the checks that its reader may see.
type ChecksBody struct {
	Meta
	Witnesses []string      `json:"witnesses" doc:"those whose results count; one that a check has none of is silent, or has not tried yet"`
	Checks    []CheckStatus `json:"checks"`
}

// BackupReported is the answer to an agent's report, which is kept in memory only.
type BackupReported struct {
	Meta
}

// ConditionsBody is all that is wrong now, as far as the reader may see it.
type ConditionsBody struct {
	Meta
	Conditions []Condition `json:"conditions" doc:"the grave ones first, and advice last"`
}

// ReceiverTestBody says what has become of the test messages to a receiver.
type ReceiverTestBody struct {
	Meta
	Receiver string        `json:"receiver"`
	Messages []TestMessage `json:"messages" doc:"one for each witness"`
}

// TestMessage is that of one witness.
type TestMessage struct {
	Witness string `json:"witness"`
	Taken   bool   `json:"taken" doc:"by the receiver; whether a person got it, only they can say"`
	Fault   string `json:"fault,omitempty"`
}
