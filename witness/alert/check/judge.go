package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/recovery"
)

// The verdicts of [alert.CheckStatus].
const (
	passing  = "passing"
	expiring = "expiring"
	path     = "path"
	failing  = "failing"
	unknown  = "unknown"
)

// verdict judges the results of those of the voters that have one. A failure is blamed on its path only when another witness has
// passed after it: before that, the others may just not have looked yet.
func verdict(results []alert.CheckResult, voters int) string {
	failed, near, since := 0, 0, 0.0
	for _, r := range results {
		if !r.OK {
			failed, since = failed+1, max(since, r.FailingFor)
		} else if r.Expiring {
			near++
		}
	}
	switch {
	case failed > voters/2:
		return failing
	case failed > 0 && slices.ContainsFunc(results, func(r alert.CheckResult) bool { return r.OK && r.Age < since }):
		return path
	case failed > 0 || len(results) <= voters/2:
		return unknown
	case near > 0:
		return expiring
	}
	return passing
}

// conditions returns what is wrong by checks and by lag. What cannot be judged stays as the log has it: a witness that was just
// started, or hears too few others, ends no alert.
func conditions(s *witness.State, statuses []alert.CheckStatus, lags []lagging) (out []alert.Condition) {
	unsure := map[string]bool{} // by subject
	for _, st := range statuses {
		var from []string
		var fault, end string
		for _, r := range st.Results {
			if !r.OK {
				from, fault = append(from, r.Witness), r.Text
			} else if r.Expiring {
				end = r.Text
			}
		}
		look := []api.Remedy{{Command: "witnessctl check list " + st.Name}}
		add := func(kind, format string, args ...any) *alert.Condition {
			c := alert.NewCondition(kind, st.Name, "check %s%s", st.Name, fmt.Sprintf(format, args...))
			c.NextSteps = look
			out = append(out, AddClusterContext(s, st.Cluster, c))
			return &out[len(out)-1]
		}
		switch {
		case st.Driver == alert.CheckLag: // it only sets limits
			continue
		case st.Verdict == unknown:
			for _, kind := range []string{alert.CheckFailing, alert.TLSExpiring, alert.ClusterBackupStale} {
				unsure[alert.Subject(kind, st.Name)] = true
			}
			continue
		case st.Verdict == failing && st.Driver == alert.CheckBackup:
			add(alert.ClusterBackupStale, " is failing: %s", fault)
		case st.Verdict == failing:
			add(alert.CheckFailing, " is failing from %s. Cause: %s", strings.Join(from, ", "), fault).Severe = true
			unsure[alert.Subject(alert.TLSExpiring, st.Name)] = end == "" // nobody was shown a newer one
		case st.Verdict == path && st.Driver != alert.CheckBackup: // every witness has the same reports, a moment later
			add(alert.CheckPartlyFailing, " is failing only from %s. Cause: %s", strings.Join(from, ", "), fault).Witness = from[0]
		}
		if end != "" {
			add(alert.TLSExpiring, " found that %s", end)
		}
	}
	for _, l := range lags {
		if name := l.cluster + "/" + l.member; l.kind == "" {
			unsure[alert.Subject(alert.LagHigh, name)] = true
		} else {
			c := alert.NewCondition(l.kind, name, "%s", l.text)
			c.Host, c.NextSteps = l.host, []api.Remedy{{Command: "witnessctl cluster show " + l.cluster}}
			out = append(out, AddClusterContext(s, l.cluster, c))
		}
	}
	if len(unsure) == 0 {
		return out
	}
	for _, a := range s.Alerts.OpenAlerts() {
		for _, c := range a.Conditions {
			if unsure[c.Subject] {
				c.Severity, c.SuppressedBy, c.Causes = "", "", nil // as things are now
				out = append(out, AddClusterContext(s, c.Cluster, c))
			}
		}
	}
	return out
}

// AddClusterContext adds to a condition what follows from its cluster, if it has one: the tier, what would explain it, and what holds it back.
func AddClusterContext(s *witness.State, name string, c alert.Condition) alert.Condition {
	cl := s.Cluster(name)
	if cl == nil {
		return c
	}
	c.Cluster, c.Tier = name, cl.Spec.Tier
	if c.Kind == alert.TLSExpiring || c.Kind == alert.ClusterBackupStale { // neither a failover nor a plan explains these
		return c
	}
	for _, m := range cl.Spec.Members {
		if h := s.Config.Host(m.Host); h != nil && h.Site != "" {
			if site := alert.Subject(alert.SiteDown, h.Site); !slices.Contains(c.Causes, site) {
				c.Causes = append(c.Causes, site)
			}
		}
	}
	c.Causes = append(c.Causes, alert.Subject(alert.Failover, name))
	// Not before a plan has disturbed anything: it may wait at a gate for hours. And when it only waits for standbys, the service
	// has to be up again.
	disturbs := func(st *recovery.Step) bool {
		return st.Dispatched && st.IsDisruptive() && (st.Cluster == "" || st.Cluster == name)
	}
	lag := c.Kind == alert.LagHigh || c.Kind == alert.LagRising
	if e := s.OpenExecutionFor(name); e != nil && e.Mode != recovery.ModeAfterFailover && slices.ContainsFunc(e.Steps, disturbs) && (lag || !e.IsFinalizing()) {
		c.SuppressedBy = fmt.Sprintf("execution %d of plan %s is running", e.ID, e.Plan)
	} else if run := cl.CurrentTransition(); run != nil && run.Kind == cluster.TransitionSwitchover {
		c.SuppressedBy = "a switchover is in progress"
	}
	return c
}
