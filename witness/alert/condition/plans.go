package condition

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/message"
	"github.com/quorate/quorate/witness/recovery"
)

// requestConditions returns a condition for each request, such as a power action or a switchover,
// that waits for approval by a second user.
func requestConditions(s *witness.State) (out []alert.Condition) {
	for id, r := range s.Requests() {
		if r.Status != cluster.StatusAwaitingApproval {
			continue
		}
		name := r.Cluster
		if r.Host != "" {
			name, _, _ = s.MemberOn(r.Host)
		}
		c := withCluster(s, name, alert.NewCondition(alert.ApprovalPending, fmt.Sprint("request/", id),
			"request %d (%s of %s) is waiting for approval from a second user. Reason given by %s: %s",
			id, message.ActionName(cluster.FencingKind(r.Kind, r.AllowStorage)), r.Host+r.Cluster, r.By, r.Reason))
		c.Host = r.Host
		c.NextSteps = health.ApprovalSteps(id)
		// While the cluster has no primary, group the pending approval into the alert about that
		// outage.
		if name != "" && s.Cluster(name) != nil && s.Cluster(name).LacksLivePrimary() {
			c.Causes = []string{alert.Subject(alert.ClusterDown, name)}
		}
		out = append(out, c)
	}
	return out
}

// executionConditions returns a condition for each plan execution that waits at an approval step,
// and for each plan whose last execution left work undone within the last day.
func executionConditions(v witness.View) (out []alert.Condition) {
	s, hasNewerExecution := v.State, map[string]bool{}
	for _, e := range slices.Backward(textutil.CollectValues(s.Executions())) {
		showCommand := func() string { return fmt.Sprint("witnessctl execution show ", e.ID) }
		switch approvalSteps := e.PendingApprovalSteps(); {
		case e.AwaitsAlertAck():
			// The approval step of this execution is the acknowledgment of its test alert.
		case len(approvalSteps) > 0:
			c := withSteps(alert.NewCondition(alert.ApprovalPending, fmt.Sprint("execution/", e.ID),
				"recovery plan %[2]s is waiting for approval at step %[3]q (execution %[1]d)",
				e.ID, e.Plan, approvalSteps[0]),
				api.Remedy{Text: "review the execution:", Command: showCommand()},
				api.Remedy{
					Text:    "approve the step (to deny it, replace `approve` with `deny`):",
					Command: fmt.Sprintf("witnessctl execution approve %d --reason 'reviewed'", e.ID),
				})
			out = append(out, withClusters(s, e.Clusters(), c))
		case !hasNewerExecution[e.Plan] && e.Drill == "" && endedRecentlyWithProblem(v, e):
			result := e.State
			if e.State == recovery.Completed {
				result = "completed with a problem"
			}
			c := alert.NewCondition(alert.ExecutionStopped, e.Plan,
				"recovery plan %s has %s (execution %d). Reason: %s", e.Plan, result, e.ID, e.Reason)
			c = withSteps(c, api.Remedy{Command: showCommand()})
			c.Causes = clusterSubjects(e.Clusters())
			out = append(out, withClusters(s, e.Clusters(), c))
		}
		hasNewerExecution[e.Plan] = true
	}
	return out
}

// endedRecentlyWithProblem reports whether an execution stopped, or completed with a problem,
// within the last 24 hours.
func endedRecentlyWithProblem(v witness.View, e *recovery.Execution) bool {
	hasEnded := e.State == recovery.Stopped || e.State == recovery.Completed
	return hasEnded && e.Reason != message.None && elapsedTime(v).Sub(e.Ended) < 24*time.Hour
}

// drillConditions returns a condition for each drill whose last result is a failure that no
// operator has accepted. It also returns one for each drill whose scheduled time has passed without
// a Raft leader recording a result.
func drillConditions(s *witness.State, wall time.Time) (out []alert.Condition) {
	for _, r := range s.Drills.UnacceptedFailures() {
		c := withSteps(alert.NewCondition(alert.DrillFailed, r.Drill, "drill %s %s", r.Drill, r.Describe()),
			api.Remedy{
				Text:    "fix the cause, and run the drill again:",
				Command: "witnessctl drill run " + r.Drill + " --reason 'cause fixed'",
			},
			api.Remedy{
				Text:    "or accept the drill's result, which clears this alert:",
				Command: fmt.Sprintf("witnessctl report accept %d --reason 'known issue'", r.ID),
			})
		c.Causes = clusterSubjects(r.Clusters)
		out = append(out, withCluster(s, s.Config.Drill(r.Drill).Cluster, c))
	}
	for i := range s.Config.Drills {
		spec := &s.Config.Drills[i]
		next := s.Drills.NextOccurrence(spec.Name)
		// From and Until are the earliest and the latest start time of the next run. From is 0 if
		// no start time has been chosen.
		isScheduled := next != nil && next.From != 0
		if isScheduled && wall.Sub(time.UnixMilli(next.Until)) > time.Minute {
			out = append(out, withCluster(s, spec.Cluster, alert.NewCondition(alert.DrillOverdue, spec.Name,
				"drill %s is overdue. Its scheduled time has passed, but no result has been recorded", spec.Name)))
		}
	}
	return out
}

// clusterSubjects returns the subjects (identifiers) of the clusters' own conditions. With them as
// its causes, a failed plan is notified in the same alert as the problems that it left in those
// clusters. The kind Degraded stands for any of these problems, because a degraded cluster, a
// failover and an outage all have the same subject.
func clusterSubjects(clusters []string) (causes []string) {
	for _, name := range clusters {
		causes = append(causes, alert.Subject(alert.Degraded, name))
	}
	return causes
}

// withClusters is like withCluster for any number of clusters. Unless there is exactly one, it
// lists the clusters and their tiers as affected.
func withClusters(s *witness.State, clusters []string, c alert.Condition) alert.Condition {
	if len(clusters) == 1 {
		return withCluster(s, clusters[0], c)
	}
	for _, name := range clusters {
		c.AffectsTiers = append(c.AffectsTiers, withCluster(s, name, c).Tier)
	}
	c.Affects = clusters
	c.AffectsTiers = sortedUnique(c.AffectsTiers)
	return c
}
