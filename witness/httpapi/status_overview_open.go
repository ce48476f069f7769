package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
)

// OpenAlert is an alert on one line.
type OpenAlert struct {
	ID             uint64 `json:"id"`
	Text           string `json:"text" doc:"the worst of its conditions"`
	Severity       string `json:"severity" enum:"info,warning,critical"`
	AcknowledgedBy string `json:"acknowledged_by,omitempty" doc:"who sees to it, unless it has got worse since"`
}

func openAlerts(s *witness.State, sees func(cluster, host string) bool) (out []OpenAlert, total int) {
	all := slices.DeleteFunc(textutil.Values(s.Alerts.Open()), func(al *alert.Alert) bool { return !sees("", "") && !seesAll(sees, al.Scope()) })
	slices.SortFunc(all, func(x, y *alert.Alert) int {
		return cmp.Or(textutil.Either(x.Heeded(), 1, 0)-textutil.Either(y.Heeded(), 1, 0), y.Rank-x.Rank, cmp.Compare(y.ID, x.ID))
	})
	out = make([]OpenAlert, min(len(all), maxListed))
	for i, al := range all[:len(out)] {
		if out[i] = (OpenAlert{ID: al.ID, Text: al.Lead().Sentence(), Severity: al.Severity}); al.Heeded() {
			out[i].AcknowledgedBy = textutil.OrUnknown(al.Ack.Who.String())
		}
	}
	return out, len(all)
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

// gates has no line break or other control character in what a person shall agree to, as [toAgreeTo].
func gates(ctx context.Context, v witness.View, sees func(cluster, host string) bool) []Gate {
	s, who, out := v.State, callerOf(ctx).who, []Gate{}
	for _, e := range s.OpenExecutions() {
		for _, id := range e.OpenGates() {
			if id == recovery.AlarmGate || !seesAll(sees, e.Clusters()) { // that one is opened by acknowledging an alert
				continue
			}
			step := e.Step(id)
			text := fmt.Sprintf("%s waits at gate %s%s%s", executionName(e), id, textutil.Either(step.Text == "", "", " ("+step.Text+")"), textutil.Because(e.Who.Reason))
			out = append(out, Gate{
				Execution: e.ID, Step: id, Text: escape.Line(text), By: escape.Line(e.Who.String()), Clusters: list(e.Clusters()),
				Left: seconds(max(step.Began.Add(step.Limit()).Sub(v.Now)-s.Leaderless, 0)), MayAgree: mayAgree(ctx, s, e, step),
			})
		}
	}
	for id, r := range s.Requests() {
		if r.Status != cluster.StatusApproval || !sees(r.Cluster, r.Host) {
			continue
		}
		text := fmt.Sprintf("%s of %s waits for a second person%s", r.Kind, r.Host+r.Cluster, textutil.Because(r.Reason))
		g := Gate{Request: id, Text: escape.Line(text), By: escape.Line(r.By), Clusters: []string{}, Left: seconds(max(r.Expires.Sub(v.Now), 0))}
		for name := range s.AffectedNames(r.Cluster, r.Host) {
			if sees(name, "") {
				g.Clusters = append(g.Clusters, name)
			}
		}
		g.MayAgree = who.Open || s.Authorize(who, access.MayApprove, ofOrder(s, fmt.Sprint(id))).OK && !s.SamePerson(r, &cluster.Approve{By: who.Name, Principal: who.Name, Accounts: who.Accounts})
		out = append(out, g)
	}
	return out
}

func executionName(e *recovery.Execution) string {
	return textutil.Either(e.Drill == "", "plan "+e.Plan, "drill "+e.Drill)
}

// Activity is an execution, or a run of a cluster, that is under way.
type Activity struct {
	Execution uint64 `json:"execution,omitempty"`
	Cluster   string `json:"cluster,omitempty"`
	Run       uint64 `json:"run,omitempty" doc:"in the history of that cluster"`
	Paused    bool   `json:"paused,omitempty" doc:"it waits for a person to resume or abort it"`
	Text      string `json:"text"`
}

func running(s *witness.State, changing []*cluster.Cluster, sees func(cluster, host string) bool) (out []Activity, total int) {
	out = []Activity{}
	for _, e := range s.OpenExecutions() {
		if !seesAll(sees, e.Clusters()) {
			continue
		}
		if total++; total <= maxListed {
			over := only(e.Steps, (*recovery.Step).Over)
			out = append(out, Activity{Execution: e.ID, Paused: e.Paused != nil, Text: fmt.Sprintf("%s is %s: %d of %s over", executionName(e), textutil.Either(e.Paused == nil, e.State, "paused"), len(over), textutil.Count(len(e.Steps), "step"))})
		}
	}
	for _, c := range changing {
		if !sees("", "") && !sees(c.Name, "") {
			continue
		}
		if total++; total <= maxListed {
			run := c.Current()
			text := fmt.Sprintf("%s of %s is %s", run.Kind, c.Name, run.State)
			if n := len(run.Phases); n > 0 {
				text += ": " + run.Phases[n-1].Text.String()
			}
			out = append(out, Activity{Cluster: c.Name, Run: run.ID, Text: text})
		}
	}
	return out, total
}
