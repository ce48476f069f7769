package access

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
)

// ReportMark is the last access report of a witness that was applied.
type ReportMark struct {
	Witness string `json:"witness"`
	Boot    uint64 `json:"boot"`
	Number  uint64 `json:"n"`
}

const maxReporters = 200

// accessReport takes what a witness saw of logins and refusals: one event for all
// logins, one for each kind of refusal, however many there were.
func (tx Tx) accessReport(c AccessReport) {
	mark, known := tx.State.reports.Get(c.Witness)
	if known && mark.Boot == c.Boot && c.Number <= mark.Number {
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
	tx.State.reports = tx.State.reports.Set(c.Witness, ReportMark{c.Witness, c.Boot, c.Number})
	tx.logins(&c)
	for i := range c.Refused[:min(len(c.Refused), maxReported)] {
		tx.turnedAway(c.Witness, &c.Refused[i])
	}
}

func (tx Tx) logins(c *AccessReport) {
	var names []string
	for _, l := range c.Logins[:min(len(c.Logins), maxReported)] {
		name := fmt.Sprintf("%s (%s", l.Principal, l.How)
		if l.Token != "" {
			name += " " + l.Token
		}
		names = append(names, name+" from "+textutil.OrUnknown(l.Address)+")")
		if old := tx.State.Principal(l.Principal); old != nil {
			p := *old
			p.Used = max(p.Used, c.Hour)
			if t := old.Token(l.Token); t != nil {
				p.Tokens = append([]Token(nil), old.Tokens...)
				p.Token(l.Token).Used = max(t.Used, c.Hour)
			}
			tx.State.principals = tx.State.principals.Set(p.Name, &p)
		}
	}
	if len(names) > 0 {
		tx.Event(entry.Event{Kind: "login", Text: fmt.Sprintf("at %s, for the first time within an hour: %s", c.Witness, textutil.Some(names, 10))})
	}
}

// RulePanic marks requests that a witness could not answer for a fault of its own. They are counted and reported like refusals.
const RulePanic = "http.panic"

func (tx Tx) turnedAway(at string, r *AccessRefusal) {
	if r.Rule == RulePanic {
		tx.Event(entry.Event{Kind: "api-panic", Level: entry.LevelAlert, Rule: r.Rule, Text: fmt.Sprintf(
			"%s failed at %s of %s (%s): its log says where; report this as a fault of Quorate", at, textutil.Count(r.Count, "request"), textutil.OrUnknown(r.Who), r.Text)})
		return
	}
	var from []string
	for _, f := range r.Addresses {
		from = append(from, fmt.Sprintf("%s (%d)", f.Address, f.Count))
	}
	kind, text := "login-failed", fmt.Sprintf("%s refused %s", at, textutil.Count(r.Count, "login"))
	if r.Kind == RefusedAccess {
		kind, text = "access-refused", fmt.Sprintf("%s refused %s of %s", at, textutil.Count(r.Count, "request"), textutil.OrUnknown(r.Who))
	} else if r.Who != "" {
		text += " as " + r.Who
	}
	if len(from) > 0 {
		text += " from " + textutil.Some(from, 10)
	}
	tx.Event(entry.Event{Kind: kind, Level: entry.LevelWarn, Rule: r.Rule, Text: strings.TrimSuffix(text+": "+r.Text, ": ")})
}
