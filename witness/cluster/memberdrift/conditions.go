package memberdrift

import (
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// maxNamedItems is the number of differences that a condition names.
const maxNamedItems = 3

// Conditions returns the alert conditions of the clusters that enable drift detection. They name
// items but no values, because alerts are sent to outside systems. Of the context of a cluster,
// they have only its name.
//
// An open alert about drift stays open while the cluster cannot be fully compared. Otherwise,
// stopping an agent or restarting a witness would resolve the alert.
func (s *Store) Conditions(v witness.View) (out []alert.Condition) {
	s.mu.Lock()
	s.applyConfig(v.State.Config)
	s.mu.Unlock()
	awaitsFirstReports := time.Since(s.startedAt) < maxReportAge
	undecided := map[string]bool{} // undecided has the subjects that cannot be evaluated now.
	for _, spec := range v.State.Config.ClusterFeatures().Drift {
		drift := s.Drift(v.State, spec)
		switch drift.Status {
		case api.DriftFound:
			var items []string
			for _, d := range drift.Differences {
				items = append(items, d.Item)
			}
			out = append(out, newCondition(alert.MemberDrift, spec.Name,
				"%s may behave differently after a failover. Its members differ in %s",
				textutil.JoinFirst(items, maxNamedItems)))
		case api.DriftUnknown:
			undecided[alert.Subject(alert.MemberDrift, spec.Name)] = true
		}
		switch {
		case len(drift.Unknown) == 0:
		case awaitsFirstReports:
			undecided[alert.Subject(alert.MemberDriftUnknown, spec.Name)] = true
		default:
			out = append(out, newCondition(alert.MemberDriftUnknown, spec.Name,
				"%s may have undetected configuration drift. Cause: %s", drift.Unknown[0]))
		}
	}
	if len(undecided) == 0 {
		return out
	}
	for _, open := range v.State.Alerts.OpenAlerts() {
		for _, c := range open.Conditions {
			if undecided[c.Subject] {
				// Clear the fields that are derived again from the current state.
				c.Severity = ""
				c.SuppressedBy = ""
				c.Causes = nil
				out = append(out, c)
			}
		}
	}
	return out
}

// newCondition returns a condition about a cluster. The arguments of format are the name of the
// cluster and detail.
func newCondition(kind, clusterName, format, detail string) alert.Condition {
	c := alert.NewCondition(kind, clusterName, format, clusterName, textutil.TruncateDetail(detail))
	c.Cluster = clusterName
	c.NextSteps = []api.Remedy{{Command: "witnessctl cluster drift " + clusterName}}
	return c
}
