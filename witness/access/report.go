package access

import (
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ReportPosition identifies the last activity report of a witness that was applied. It is used to
// ignore duplicates.
type ReportPosition struct {
	Witness string `json:"witness"`
	BootID  uint64 `json:"boot"`
	Seq     uint64 `json:"n"`
}

// maxReporters limits the number of witnesses whose report position is stored.
const maxReporters = 200

// applyActivityReport records the logins and denials that one witness saw. It emits one event for
// all logins, and one event for each kind of denial, regardless of how many there were.
//
// A report that was already applied is ignored. BootID identifies one run of the witness, and Seq
// numbers the reports of that run.
func (tx Tx) applyActivityReport(c ActivityReport) {
	last, known := tx.State.reports.Get(c.Witness)
	if known && last.BootID == c.BootID && c.Seq <= last.Seq {
		return // The report is a duplicate.
	}
	// At the limit, forget the position of one witness.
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
	tx.recordLogins(&c)
	for i := range c.Denials[:min(len(c.Denials), maxReportItems)] {
		tx.emitDenialEvent(c.Witness, &c.Denials[i])
	}
}

// recordLogins updates the last-used hour of the principals and tokens in a report, and emits one
// event that lists the logins.
func (tx Tx) recordLogins(c *ActivityReport) {
	var names []message.Message
	for _, login := range c.Logins[:min(len(c.Logins), maxReportItems)] {
		names = append(names, message.New("access.login",
			"principal", login.Principal, "method", login.AuthMethod, "token", login.Token, "address", login.Address))
		if old := tx.State.Principal(login.Principal); old != nil {
			p := *old
			p.LastUsedHour = max(p.LastUsedHour, c.Hour)
			if t := old.Token(login.Token); t != nil {
				p.Tokens = append([]Token(nil), old.Tokens...)
				p.Token(login.Token).LastUsedHour = max(t.LastUsedHour, c.Hour)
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

// RulePanic marks requests that a witness could not answer because of an internal error. They are
// counted and reported like denials.
const RulePanic = "http.panic"

// emitDenialEvent emits the event for one denial record of a witness: an alert for panics, and a
// warning for denied requests or failed logins.
func (tx Tx) emitDenialEvent(witness string, denial *DenialRecord) {
	if denial.Rule == RulePanic {
		tx.Emit(entry.Event{
			Kind: "api-panic", Severity: entry.SeverityAlert, Rule: denial.Rule,
			Message: message.New("access.request-panicked",
				"witness", witness, "count", denial.Count, "principal", denial.Principal, "detail", denial.Reason),
		})
		return
	}
	var sources []message.Message
	for _, source := range denial.Addresses {
		sources = append(sources, message.New("access.source", "address", source.Address, "count", source.Count))
	}
	event := entry.Event{Severity: entry.SeverityWarn, Rule: denial.Rule}
	if denial.Kind == DenialAccess {
		event.Kind = "access-refused"
		event.Message = message.New("access.requests-refused",
			"witness", witness, "count", denial.Count, "principal", denial.Principal, "sources",
			message.JoinFirst(sources, 10),
			"detail", denial.Reason)
	} else {
		event.Kind = "login-failed"
		event.Message = message.New("access.logins-refused",
			"witness", witness, "count", denial.Count, "principal", denial.Principal, "sources",
			message.JoinFirst(sources, 10),
			"detail", denial.Reason)
	}
	tx.Emit(event)
}
