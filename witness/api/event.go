package api

import (
	"time"
)

// EventsBody is the response to GET /v1/events.
type EventsBody struct {
	Meta
	LastSeq uint64 `json:"last"` // LastSeq is the sequence number of the newest event.
	// Gap is true if the events after the requested event are no longer stored, or if the requested
	// event never existed.
	Gap    bool    `json:"gap"`
	Events []Event `json:"events"` // Events are ordered oldest first.
}

// Event is one record in the audit log of the witnesses. The fields Cluster to Action identify what
// the event is about, and are zero if they do not apply.
type Event struct {
	Seq   uint64    `json:"seq" doc:"the sequence number of the event. It increases by one with each event, and is the same on every witness"`
	Index uint64    `json:"index" doc:"the Raft log entry that caused the event"`
	Time  time.Time `json:"time"`
	// Kind is the category of the event.
	Kind string `json:"kind"`
	// Severity is info, warn or alert.
	Severity string `json:"level"`
	Cluster  string `json:"cluster,omitempty"`
	Host     string `json:"host,omitempty"`
	// Epoch is the cluster's promotion counter.
	Epoch uint64 `json:"epoch,omitempty"`
	// Rule, Request, Execution and Action are the IDs of the related rule, request, recovery plan
	// execution and power action.
	Rule      string `json:"rule,omitempty"`
	Request   uint64 `json:"request,omitempty"`
	Execution uint64 `json:"execution,omitempty"`
	Action    string `json:"action,omitempty"`
	// By is the user in whose name the change was made.
	By string `json:"by,omitempty"`
	// Attribution has details about the author of the request that caused the event.
	Attribution *Attribution   `json:"who,omitempty"`
	Code        string         `json:"code" doc:"a stable identifier for the type of message. Use it in scripts instead of the message text"`
	Fields      map[string]any `json:"fields,omitempty" doc:"the variable parts of the message, such as host names"`
	Text        string         `json:"text" doc:"a description of the event for operators; its wording can change in any release"`
	Hash        string         `json:"hash,omitempty" doc:"the hash of the event in the audit log"`
}

// Attribution identifies who made a request, and why.
type Attribution struct {
	Principal   string `json:"principal,omitempty" doc:"the authenticated user or service account that sent the request"`
	By          string `json:"by,omitempty" doc:"the user name that the client supplied with the request"`
	Reason      string `json:"reason,omitempty"`
	Ticket      string `json:"ticket,omitempty" doc:"the ID of the change or incident in your ticket system"`
	RequestID   string `json:"request_id,omitempty" doc:"the X-Request-Id header, if the client sent one"`
	TraceParent string `json:"traceparent,omitempty" doc:"the W3C trace context, if the client sent one"`
	Accounts    string `json:"accounts,omitempty" doc:"the requester's single sign-on accounts, and the users who issued the requester's credential. Quorate uses this list to stop users from approving their own requests"`
}

// CollectorStatus is the progress of forwarding the audit log to one syslog collector.
type CollectorStatus struct {
	Collector string `json:"collector"`
	// Seq is the sequence number of the newest event that the collector has accepted.
	Seq uint64 `json:"seq"`
	// Stage is 0 if forwarding works, 1 if it is stalled, 2 if undelivered events will soon be
	// deleted from the archive, and 3 if that has happened.
	Stage int `json:"stage,omitempty"`
	// Text explains a Stage other than 0.
	Text string `json:"text,omitempty"`
}

// String returns the principal, followed by the name that the client gave if that differs. The
// state machine stores the result in events, so changing its form requires a new feature level (a
// version of the state machine that all witnesses support).
func (a Attribution) String() string {
	if a.Principal == "" {
		return a.By
	}
	if a.By == "" || a.By == a.Principal {
		return a.Principal
	}
	return a.Principal + " (" + a.By + ")"
}
