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

// ofRequests names the orders that wait for a second person.
func ofRequests(s *witness.State) (out []alert.Condition) {
	for id, r := range s.Requests() {
		if r.Status != cluster.StatusAwaitingApproval {
			continue
		}
		name := r.Cluster
		if r.Host != "" {
			name, _, _ = s.MemberOn(r.Host)
		}
		c := about(s, name, alert.NewCondition(alert.ApprovalPending, fmt.Sprint("request/", id), "request %d by %s (%s of %s) is waiting for approval from a second user. The requester's reason: %s", id, r.By, r.Kind, r.Host+r.Cluster, r.Reason))
		if c.Host, c.NextSteps = r.Host, health.ApprovalSteps(id); name != "" && s.Cluster(name) != nil && s.Cluster(name).LacksLivePrimary() {
			c.Causes = []string{alert.Subject(alert.ClusterDown, name)}
		}
		out = append(out, c)
	}
	return out
}

// ofExecutions names the gates that wait, and the plans whose last execution has left something to do within the last day.
func ofExecutions(v witness.View) (out []alert.Condition) {
	s, later := v.State, map[string]bool{}
	for _, e := range slices.Backward(textutil.CollectValues(s.Executions())) {
		show := func() string { return fmt.Sprint("witnessctl execution show ", e.ID) }
		switch gates := e.PendingApprovalSteps(); {
		case e.AwaitsAlertAck(): // its gate is the acknowledgement of its test alert
		case len(gates) > 0:
			c := with(alert.NewCondition(alert.ApprovalPending, fmt.Sprint("execution/", e.ID), "execution %d of plan %s is waiting for approval at step %s", e.ID, e.Plan, gates[0]),
				api.Remedy{Text: "review the execution:", Command: show()},
				api.Remedy{Text: "approve the step (or deny it instead):", Command: fmt.Sprintf("witnessctl execution approve %d --reason 'reviewed'", e.ID)})
			out = append(out, aboutAll(s, e.Clusters(), c))
		case e.Reason != message.None && (e.State == recovery.Stopped || e.State == recovery.Completed) && e.Drill == "" && !later[e.Plan] && elapsed(v).Sub(e.Ended) < 24*time.Hour:
			result := textutil.Either(e.State == recovery.Completed, "completed with a problem", e.State)
			c := alert.NewCondition(alert.ExecutionStopped, e.Plan, "execution %d of plan %s has %s: %s", e.ID, e.Plan, result, e.Reason)
			c = with(c, api.Remedy{Command: show()})
			c.Causes = troubled(e.Clusters())
			out = append(out, aboutAll(s, e.Clusters(), c))
		}
		later[e.Plan] = true
	}
	return out
}

// ofDrills names those whose last result is bad, and those whose date has passed with no leader to say so.
func ofDrills(s *witness.State, wall time.Time) (out []alert.Condition) {
	for _, r := range s.Drills.UnacceptedFailures() {
		c := with(alert.NewCondition(alert.DrillFailed, r.Drill, "drill %s %s", r.Drill, r.Describe()),
			api.Remedy{Text: "fix the cause, and run the drill again:", Command: "witnessctl drill run " + r.Drill + " --reason 'cause fixed'"},
			api.Remedy{Text: "or accept the drill's result, which clears this alert:", Command: fmt.Sprintf("witnessctl report accept %d --reason 'known issue'", r.ID)})
		c.Causes = troubled(r.Clusters)
		out = append(out, about(s, s.Config.Drill(r.Drill).Cluster, c))
	}
	for i := range s.Config.Drills {
		spec := &s.Config.Drills[i]
		if t := s.Drills.NextOccurrence(spec.Name); t != nil && t.From != 0 && wall.Sub(time.UnixMilli(t.Until)) > time.Minute {
			out = append(out, about(s, spec.Cluster, alert.NewCondition(alert.DrillOverdue, spec.Name, "drill %s is overdue according to this witness's clock, and no result has been recorded", spec.Name)))
		}
	}
	return out
}

// troubled returns the subjects of clusters: what a plan has left wrong with them is told together with the plan.
func troubled(clusters []string) (causes []string) {
	for _, name := range clusters {
		causes = append(causes, alert.Subject(alert.Degraded, name))
	}
	return causes
}

// aboutAll is [about] for any number of clusters.
func aboutAll(s *witness.State, clusters []string, c alert.Condition) alert.Condition {
	if len(clusters) == 1 {
		return about(s, clusters[0], c)
	}
	for _, name := range clusters {
		c.AffectsTiers = append(c.AffectsTiers, about(s, name, c).Tier)
	}
	c.Affects, c.AffectsTiers = clusters, distinct(c.AffectsTiers)
	return c
}
