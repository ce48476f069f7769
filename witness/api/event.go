package api

import (
	"cmp"
	"time"
)

// EventsBody is the response to GET /v1/events.
type EventsBody struct {
	Meta
	LastSeq uint64  `json:"last"`   // The sequence number of the newest event.
	Gap     bool    `json:"gap"`    // The events after the requested one are no longer kept, or it never existed.
	Events  []Event `json:"events"` // The oldest comes first.
}

// Event is one record in the history of the witnesses.
type Event struct {
	Seq         uint64         `json:"seq" doc:"increases by one with each event, and is the same on every witness"`
	Index       uint64         `json:"index" doc:"the Raft log entry that caused the event"`
	Time        time.Time      `json:"time"`
	Kind        string         `json:"kind"`
	Severity    string         `json:"level"`
	Cluster     string         `json:"cluster,omitempty"`
	Host        string         `json:"host,omitempty"`
	Epoch       uint64         `json:"epoch,omitempty"`
	Rule        string         `json:"rule,omitempty"`
	Request     uint64         `json:"request,omitempty"`
	Execution   uint64         `json:"execution,omitempty"`
	Action      string         `json:"action,omitempty"`
	By          string         `json:"by,omitempty"`
	Attribution *Attribution   `json:"who,omitempty"`
	Code        string         `json:"code" doc:"identifies the message, whatever its wording"`
	Fields      map[string]any `json:"fields,omitempty" doc:"the values in the message"`
	Text        string         `json:"text" doc:"a sentence for operators; its wording can change in any release"`
	Hash        string         `json:"hash,omitempty" doc:"the hash of the event in the audit log"`
}

// Attribution identifies who made a request, and why.
type Attribution struct {
	Principal   string `json:"principal,omitempty" doc:"the authenticated identity"`
	By          string `json:"by,omitempty" doc:"the name that the client gave"`
	Reason      string `json:"reason,omitempty"`
	Ticket      string `json:"ticket,omitempty" doc:"the ID of the change or incident in your ticket system"`
	RequestID   string `json:"request_id,omitempty" doc:"the X-Request-Id header, if the client sent one"`
	TraceParent string `json:"traceparent,omitempty" doc:"the W3C trace context, if the client sent one"`
	Accounts    string `json:"accounts,omitempty" doc:"the identity provider accounts that could have used the credential"`
}

// CollectorStatus is the progress of forwarding the audit log to one syslog collector.
type CollectorStatus struct {
	Collector string `json:"collector"`
	Seq       uint64 `json:"seq"`
	Stage     int    `json:"stage,omitempty"`
	Text      string `json:"text,omitempty"`
}

// String returns the principal, followed by the name that the client gave if that differs.
// The state machine stores the result in events, so changing its form requires a feature level.
func (a Attribution) String() string {
	if a.By == "" || a.Principal == "" || a.By == a.Principal {
		return cmp.Or(a.Principal, a.By)
	}
	return a.Principal + " (" + a.By + ")"
}
