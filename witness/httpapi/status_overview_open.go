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
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// openAlerts returns up to maxListed of the open alerts that the caller may read, and their total
// number.
func openAlerts(s *witness.State, canRead func(cluster, host string) bool) (out []api.OpenAlert, total int) {
	all := slices.DeleteFunc(textutil.CollectValues(s.Alerts.OpenAlerts()), func(al *alert.Alert) bool {
		return !canRead("", "") && !canReadAllClusters(canRead, al.Scope())
	})
	slices.SortFunc(all, compareOpenAlerts)
	out = make([]api.OpenAlert, min(len(all), maxListed))
	for i, al := range all[:len(out)] {
		out[i] = api.OpenAlert{ID: al.ID, Text: al.WorstCondition().Describe(), Severity: al.Severity}
		if al.IsAcknowledged() {
			out[i].AcknowledgedBy = textutil.OrUnnamedUser(al.Ack.Who.String())
		}
	}
	return out, len(all)
}

// compareOpenAlerts sorts unacknowledged alerts first, then by descending rank, and then newest
// first.
func compareOpenAlerts(x, y *alert.Alert) int {
	switch {
	case x.IsAcknowledged() && !y.IsAcknowledged():
		return 1
	case !x.IsAcknowledged() && y.IsAcknowledged():
		return -1
	case x.Rank != y.Rank:
		return y.Rank - x.Rank
	}
	return cmp.Compare(y.ID, x.ID)
}

// listPendingApprovals returns the plan steps and the requests that wait for approval, as far as
// the caller may read them. Line breaks and other control characters in their texts are escaped, so
// that a requester cannot mislead the approver.
func listPendingApprovals(
	ctx context.Context, v witness.View, canRead func(cluster, host string) bool,
) []api.PendingApproval {
	out := []api.PendingApproval{}
	for _, e := range v.State.OpenExecutions() {
		for _, id := range e.PendingApprovalSteps() {
			// The step AlertAckStepID is approved by acknowledging an alert instead.
			if id != recovery.AlertAckStepID && canReadAllClusters(canRead, e.Clusters()) {
				out = append(out, viewStepApproval(ctx, v, e, id))
			}
		}
	}
	for id, r := range v.State.Requests() {
		if r.Status == cluster.StatusAwaitingApproval && canRead(r.Cluster, r.Host) {
			out = append(out, viewRequestApproval(ctx, v, id, r, canRead))
		}
	}
	return out
}

// viewStepApproval describes a pending approval step of an execution, with its remaining time and
// whether the caller could approve it.
func viewStepApproval(ctx context.Context, v witness.View, e *recovery.Execution, id string) api.PendingApproval {
	step := e.Step(id)
	note := ""
	if step.Message != "" {
		note = " (" + step.Message + ")"
	}
	text := fmt.Sprintf("%s is waiting for approval at step %q%s%s",
		executionName(e), id, note, requestReason(e.Who.Reason))
	// The start of the step includes the periods without a Raft leader, and v.Now does not, so they
	// are subtracted.
	remaining := step.Started.Add(step.EffectiveTimeout()).Sub(v.Now) - v.State.Leaderless
	return api.PendingApproval{
		Execution:   e.ID,
		Step:        id,
		Text:        escape.Line(text),
		By:          escape.Line(e.Who.String()),
		Clusters:    cloneNonNil(e.Clusters()),
		SecondsLeft: roundedSeconds(max(remaining, 0)),
		CanApprove:  canApproveStep(ctx, v.State, e, step),
	}
}

// viewRequestApproval describes a request that waits for approval from a second user, with the
// affected clusters that the caller may read. The caller can approve it if the caller has the
// approve permission and is not the requester.
func viewRequestApproval(
	ctx context.Context, v witness.View, id uint64, r *cluster.Request, canRead func(cluster, host string) bool,
) api.PendingApproval {
	s := v.State
	who := callerOf(ctx).identity
	text := fmt.Sprintf("%s of %s is waiting for approval from a second user%s",
		message.ActionName(cluster.FencingKind(r.Kind, r.AllowStorage)), r.Host+r.Cluster, requestReason(r.Reason))
	out := api.PendingApproval{
		Request:     id,
		Text:        escape.Line(text),
		By:          escape.Line(r.By),
		Clusters:    []string{},
		SecondsLeft: roundedSeconds(max(r.ApprovalExpiresAt.Sub(v.Now), 0)),
	}
	for name := range s.AffectedClusterNames(r.Cluster, r.Host) {
		if canRead(name, "") {
			out.Clusters = append(out.Clusters, name)
		}
	}
	if who.AuthDisabled {
		out.CanApprove = true
	} else if s.Authorize(who, access.PermissionApprove, requestAccessTarget(s, fmt.Sprint(id))).Allowed {
		out.CanApprove = !s.IsSelfApproval(r, &cluster.Approve{
			By:        who.Name,
			Principal: who.Name,
			Accounts:  who.Accounts,
		})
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

// executionName returns "drill NAME" for the execution of a drill, and otherwise "plan NAME".
func executionName(e *recovery.Execution) string {
	if e.Drill == "" {
		return "plan " + e.Plan
	}
	return "drill " + e.Drill
}

// listRunningActivities describes up to maxListed of the running executions, failovers and
// switchovers that the caller may read, and returns their total number. changing lists the clusters
// that have a failover or switchover in progress.
func listRunningActivities(
	s *witness.State, changing []*cluster.Cluster, canRead func(cluster, host string) bool,
) (out []api.Activity, total int) {
	out = []api.Activity{}
	for _, e := range s.OpenExecutions() {
		if !canReadAllClusters(canRead, e.Clusters()) {
			continue
		}
		if total++; total <= maxListed {
			state := e.State
			if e.Paused != nil {
				state = "paused"
			} else if e.State == recovery.Undoing {
				state = "undoing its changes"
			}
			finished := filterSlice(e.Steps, (*recovery.Step).HasEnded)
			steps := textutil.FormatCount(len(e.Steps), "step")
			text := fmt.Sprintf("%s is %s: %d of %s finished", executionName(e), state, len(finished), steps)
			out = append(out, api.Activity{Execution: e.ID, Paused: e.Paused != nil, Text: text})
		}
	}
	for _, c := range changing {
		if !canRead("", "") && !canRead(c.Name, "") {
			continue
		}
		if total++; total <= maxListed {
			run := c.CurrentTransition()
			text := fmt.Sprintf("%s of %s is %s", run.Kind, c.Name, run.State)
			if n := len(run.Phases); n > 0 {
				phase := run.Phases[n-1].Text.String()
				// The text for unconfirmed fencing already names the cluster and the state of the
				// failover.
				if strings.HasPrefix(phase, c.Name+" is down") {
					text = phase
				} else {
					text += ": " + phase
				}
			}
			out = append(out, api.Activity{Cluster: c.Name, Transition: run.ID, Text: text})
		}
	}
	return out, total
}
