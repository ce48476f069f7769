package httpapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
)

func openAlerts(s *witness.State, sees func(cluster, host string) bool) (out []api.OpenAlert, total int) {
	all := slices.DeleteFunc(textutil.CollectValues(s.Alerts.OpenAlerts()), func(al *alert.Alert) bool { return !sees("", "") && !seesAll(sees, al.Scope()) })
	slices.SortFunc(all, func(x, y *alert.Alert) int {
		return cmp.Or(textutil.Either(x.IsAcknowledged(), 1, 0)-textutil.Either(y.IsAcknowledged(), 1, 0), y.Rank-x.Rank, cmp.Compare(y.ID, x.ID))
	})
	out = make([]api.OpenAlert, min(len(all), maxListed))
	for i, al := range all[:len(out)] {
		if out[i] = (api.OpenAlert{ID: al.ID, Text: al.WorstCondition().Describe(), Severity: al.Severity}); al.IsAcknowledged() {
			out[i].AcknowledgedBy = textutil.OrUnnamedUser(al.Ack.Who.String())
		}
	}
	return out, len(all)
}

// gates has no line break or other control character in what a person shall agree to, as [toAgreeTo].
func gates(ctx context.Context, v witness.View, sees func(cluster, host string) bool) []api.PendingApproval {
	s, who, out := v.State, callerOf(ctx).who, []api.PendingApproval{}
	for _, e := range s.OpenExecutions() {
		for _, id := range e.PendingApprovalSteps() {
			if id == recovery.AlertAckStepID || !seesAll(sees, e.Clusters()) { // that one is opened by acknowledging an alert
				continue
			}
			step := e.Step(id)
			text := fmt.Sprintf("%s is waiting for approval at step %s%s%s", executionName(e), id, textutil.Either(step.Message == "", "", " ("+step.Message+")"), requestReason(e.Who.Reason))
			out = append(out, api.PendingApproval{
				Execution: e.ID, Step: id, Text: escape.Line(text), By: escape.Line(e.Who.String()), Clusters: list(e.Clusters()),
				SecondsLeft: seconds(max(step.Started.Add(step.EffectiveTimeout()).Sub(v.Now)-s.Leaderless, 0)), CanApprove: mayAgree(ctx, s, e, step),
			})
		}
	}
	for id, r := range s.Requests() {
		if r.Status != cluster.StatusAwaitingApproval || !sees(r.Cluster, r.Host) {
			continue
		}
		text := fmt.Sprintf("%s of %s is waiting for approval from a second user%s", r.Kind, r.Host+r.Cluster, requestReason(r.Reason))
		g := api.PendingApproval{Request: id, Text: escape.Line(text), By: escape.Line(r.By), Clusters: []string{}, SecondsLeft: seconds(max(r.ApprovalExpiresAt.Sub(v.Now), 0))}
		for name := range s.AffectedClusterNames(r.Cluster, r.Host) {
			if sees(name, "") {
				g.Clusters = append(g.Clusters, name)
			}
		}
		g.CanApprove = who.AuthDisabled || s.Authorize(who, access.PermissionApprove, ofOrder(s, fmt.Sprint(id))).Allowed && !s.IsSelfApproval(r, &cluster.Approve{By: who.Name, Principal: who.Name, Accounts: who.Accounts})
		out = append(out, g)
	}
	return out
}

// requestReason returns the requester's comment as a further sentence, or "" if there is none.
func requestReason(reason string) string {
	if strings.TrimSpace(reason) == "" {
		return ""
	}
	return ". Reason for the request: " + reason
}

func executionName(e *recovery.Execution) string {
	return textutil.Either(e.Drill == "", "plan "+e.Plan, "drill "+e.Drill)
}

func running(s *witness.State, changing []*cluster.Cluster, sees func(cluster, host string) bool) (out []api.Activity, total int) {
	out = []api.Activity{}
	for _, e := range s.OpenExecutions() {
		if !seesAll(sees, e.Clusters()) {
			continue
		}
		if total++; total <= maxListed {
			over := only(e.Steps, (*recovery.Step).HasEnded)
			out = append(out, api.Activity{Execution: e.ID, Paused: e.Paused != nil, Text: fmt.Sprintf("%s is %s: %d of %s finished", executionName(e), textutil.Either(e.Paused == nil, e.State, "paused"), len(over), textutil.FormatCount(len(e.Steps), "step"))})
		}
	}
	for _, c := range changing {
		if !sees("", "") && !sees(c.Name, "") {
			continue
		}
		if total++; total <= maxListed {
			run := c.CurrentTransition()
			text := fmt.Sprintf("%s of %s is %s", run.Kind, c.Name, run.State)
			if n := len(run.Phases); n > 0 {
				phase := run.Phases[n-1].Text.String()
				// The text for unconfirmed fencing already names the cluster and the state of the failover.
				text = textutil.Either(strings.HasPrefix(phase, c.Name+" is down"), phase, text+": "+phase)
			}
			out = append(out, api.Activity{Cluster: c.Name, Transition: run.ID, Text: text})
		}
	}
	return out, total
}
