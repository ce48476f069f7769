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

// These are the values of [alert.CheckStatus.Verdict]. The verdict "path" means that the check
// fails on a minority of the witnesses, which points to their network path and not to the service.
const (
	verdictPassing  = "passing"
	verdictExpiring = "expiring"
	verdictDegraded = "degraded"
	verdictPath     = "path"
	verdictFailing  = "failing"
	verdictUnknown  = "unknown"
)

// combineResults returns the verdict for a check from the available results of the voters. The
// check is failing if it fails on a majority of all voters.
//
// A failure on fewer witnesses is blamed on their network path only if another witness has passed
// since the failure began. Until then, the other witnesses may simply not have run the check yet.
func combineResults(results []alert.CheckResult, voters int) string {
	var failed, expiring int
	var longestFailure float64
	for _, r := range results {
		if !r.OK {
			failed++
			longestFailure = max(longestFailure, r.FailingFor)
		} else if r.Expiring {
			expiring++
		}
	}
	passedSinceFailure := func(r alert.CheckResult) bool { return r.OK && r.Age < longestFailure }
	switch {
	case failed > voters/2:
		return verdictFailing
	case failed > 0 && slices.ContainsFunc(results, passedSinceFailure):
		return verdictPath
	case failed > 0 || len(results) <= voters/2:
		return verdictUnknown
	case expiring > 0:
		return verdictExpiring
	}
	return verdictPassing
}

// buildConditions returns the alert conditions for the given check statuses and lag findings. A lag
// finding describes a standby that is too far behind or soon will be. Its kind is "" if that is not
// known yet.
//
// If a check or a lag cannot be evaluated, its condition is copied from the open alert, if there is
// one. A witness that has just started, or that reaches too few others, therefore resolves no
// alert.
func buildConditions(s *witness.State, statuses []alert.CheckStatus, lags []lagFinding) (out []alert.Condition) {
	undecided := map[string]bool{} // undecided holds the subjects that cannot be evaluated.
	for _, status := range statuses {
		var failingWitnesses []string
		var failureText, expiryText string
		for _, r := range status.Results {
			if !r.OK {
				failingWitnesses = append(failingWitnesses, r.Witness)
				failureText = r.Text
			} else if r.Expiring {
				expiryText = r.Text
			}
		}
		nextSteps := []api.Remedy{{Command: "witnessctl check list " + status.Name}}
		add := func(kind, format string, args ...any) *alert.Condition {
			c := alert.NewCondition(kind, status.Name, "check %s%s", status.Name, fmt.Sprintf(format, args...))
			c.NextSteps = nextSteps
			out = append(out, AddClusterContext(s, status.Cluster, c))
			return &out[len(out)-1]
		}
		switch {
		case status.Driver == alert.CheckLag: // A lag check only configures limits.
			continue
		case status.Storage != nil:
			out = append(out, storageConditions(s, status)...)
		case status.Verdict == verdictUnknown:
			for _, kind := range []string{alert.CheckFailing, alert.TLSExpiring, alert.ClusterBackupStale} {
				undecided[alert.Subject(kind, status.Name)] = true
			}
			continue
		case status.Verdict == verdictFailing && status.Driver == alert.CheckBackup:
			add(alert.ClusterBackupStale, " is failing. Cause: %s", failureText)
		case status.Verdict == verdictFailing:
			add(alert.CheckFailing, " is failing on most witnesses. It fails when run from %s. Cause: %s",
				strings.Join(failingWitnesses, ", "), failureText).Severe = true
			// Unless a witness has seen the certificate, its expiry is unknown: a failure does not
			// show that it was renewed.
			undecided[alert.Subject(alert.TLSExpiring, status.Name)] = expiryText == ""
		case status.Verdict == verdictPath && status.Driver != alert.CheckBackup:
			// Backup checks are excluded, because all witnesses get the same reports a moment
			// later.
			add(alert.CheckPartlyFailing, " is failing on only some witnesses. It fails when run from %s. Cause: %s",
				strings.Join(failingWitnesses, ", "), failureText).Witness = failingWitnesses[0]
		}
		if expiryText != "" {
			add(alert.TLSExpiring, " found a certificate that expires soon. Details: %s", expiryText)
		}
	}
	for _, finding := range lags {
		if name := finding.cluster + "/" + finding.member; finding.kind == "" {
			undecided[alert.Subject(alert.LagHigh, name)] = true
		} else {
			c := alert.NewCondition(finding.kind, name, "%s", finding.text)
			c.Host = finding.host
			c.NextSteps = []api.Remedy{{Command: "witnessctl cluster show " + finding.cluster}}
			out = append(out, AddClusterContext(s, finding.cluster, c))
		}
	}
	if len(undecided) == 0 {
		return out
	}
	for _, c := range s.Alerts.OpenConditions(func(c *alert.Condition) bool { return undecided[c.Subject] }) {
		out = append(out, AddClusterContext(s, c.Cluster, c))
	}
	return out
}

// AddClusterContext returns the condition c with the context of the named cluster: its tier, the
// site failures and the failover that could cause the condition, and any running plan or switchover
// that suppresses it. If there is no such cluster, c is returned unchanged.
//
// The causes are only candidates. If one of them is a current problem, c is grouped into the alert
// of that problem instead of raising its own.
func AddClusterContext(s *witness.State, name string, c alert.Condition) alert.Condition {
	cl := s.Cluster(name)
	if cl == nil {
		return c
	}
	c.Cluster = name
	c.Tier = s.Config.ClusterTier(cl.Spec).Name
	// Neither a failover nor a plan explains an expiring certificate or a missing backup.
	if c.Kind == alert.TLSExpiring || c.Kind == alert.ClusterBackupStale || c.Kind == alert.BackupRetentionShort {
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
	if e := s.OpenExecutionFor(name); e != nil && executionExplains(e, name, c.Kind) {
		c.SuppressedBy = fmt.Sprintf("recovery plan %[2]s is running (execution %[1]d)", e.ID, e.Plan)
	} else if run := cl.CurrentTransition(); run != nil && run.Kind == cluster.TransitionSwitchover {
		c.SuppressedBy = "a switchover is in progress"
	}
	return c
}

// executionExplains reports whether an open plan execution is expected to cause a condition of the
// given kind in a cluster.
//
// An execution explains nothing until it has started a disruptive step, because it may wait for
// hours at an approval step. Once it only waits for standbys, the service must be up again, so it
// explains only replication lag.
func executionExplains(e *recovery.Execution, clusterName, kind string) bool {
	disruptsCluster := func(step *recovery.Step) bool {
		affectsCluster := step.Cluster == "" || step.Cluster == clusterName
		return step.Dispatched && step.IsDisruptive() && affectsCluster
	}
	if e.Mode == recovery.ModeAfterFailover || !slices.ContainsFunc(e.Steps, disruptsCluster) {
		return false
	}
	isLag := kind == alert.LagHigh || kind == alert.LagRising
	return isLag || !e.IsFinalizing()
}
