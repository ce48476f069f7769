package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ReportPosition is the last access report of a witness that was applied.
type ReportPosition struct {
	Witness string `json:"witness"`
	BootID  uint64 `json:"boot"`
	Seq     uint64 `json:"n"`
}

const maxReporters = 200

// accessReport takes what a witness saw of logins and refusals: one event for all
// logins, one for each kind of refusal, however many there were.
func (tx Tx) accessReport(c ActivityReport) {
	mark, known := tx.State.reports.Get(c.Witness)
	if known && mark.BootID == c.BootID && c.Seq <= mark.Seq {
		return // proposed again
	}
	if !known && tx.State.reports.Len() >= maxReporters {
		for name := range tx.State.reports.All() {
			tx.State.reports = tx.State.reports.Delete(name)
			break
		}
	}
	if len(c.Witness) > 200 {
		return
	}
	tx.State.reports = tx.State.reports.Set(c.Witness, ReportPosition{c.Witness, c.BootID, c.Seq})
	tx.logins(&c)
	for i := range c.Denials[:min(len(c.Denials), maxReported)] {
		tx.turnedAway(c.Witness, &c.Denials[i])
	}
}

func (tx Tx) logins(c *ActivityReport) {
	var names []message.Message
	for _, l := range c.Logins[:min(len(c.Logins), maxReported)] {
		names = append(names, message.New("access.login",
			"principal", l.Principal, "method", l.AuthMethod, "token", l.Token, "address", l.Address))
		if old := tx.State.Principal(l.Principal); old != nil {
			p := *old
			p.LastUsedHour = max(p.LastUsedHour, c.Hour)
			if t := old.Token(l.Token); t != nil {
				p.Tokens = append([]Token(nil), old.Tokens...)
				p.Token(l.Token).LastUsedHour = max(t.LastUsedHour, c.Hour)
			}
			tx.State.principals = tx.State.principals.Set(p.Name, &p)
		}
	}
	if len(names) > 0 {
		tx.Emit(entry.Event{
			Kind:    "login",
			Message: message.New("access.logins", "witness", c.Witness, "logins", message.JoinFirst(names, 10)),
		})
	}
}

// RulePanic marks requests that a witness could not answer for a fault of its own. They are counted and reported like refusals.
const RulePanic = "http.panic"

func (tx Tx) turnedAway(at string, r *DenialRecord) {
	if r.Rule == RulePanic {
		tx.Emit(entry.Event{
			Kind: "api-panic", Severity: entry.SeverityAlert, Rule: r.Rule,
			Message: message.New("access.request-panicked",
				"witness", at, "count", r.Count, "principal", r.Principal, "detail", r.Reason),
		})
		return
	}
	var from []message.Message
	for _, f := range r.Addresses {
		from = append(from, message.New("access.source", "address", f.Address, "count", f.Count))
	}
	event := entry.Event{Severity: entry.SeverityWarn, Rule: r.Rule}
	if r.Kind == DenialAccess {
		event.Kind = "access-refused"
		event.Message = message.New("access.requests-refused",
			"witness", at, "count", r.Count, "principal", r.Principal, "sources", message.JoinFirst(from, 10),
			"detail", r.Reason)
	} else {
		event.Kind = "login-failed"
		event.Message = message.New("access.logins-refused",
			"witness", at, "count", r.Count, "principal", r.Principal, "sources", message.JoinFirst(from, 10),
			"detail", r.Reason)
	}
	tx.Emit(event)
}
