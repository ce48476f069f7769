package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
)

// agentReportTimeout is the time without a backup report after which an agent counts as
// unreachable. It is three reporting intervals.
const agentReportTimeout = 15 * time.Minute

// defaultMaxBackupAge applies if neither a backup check nor the tier of its cluster sets a limit.
const defaultMaxBackupAge = 26 * time.Hour

// agentReport is the latest backup report of one agent.
type agentReport struct {
	api.BackupReport
	firstReceivedAt time.Time // firstReceivedAt is when any witness received the report from the agent.
	storedAt        time.Time // storedAt is when this witness stored the report.
}

// RecordBackupReport stores an agent's report on the backups of a cluster. The other witnesses
// fetch the report from this witness.
func (c *Checker) RecordBackupReport(cluster string, r api.BackupReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Label = textutil.TruncateDetail(r.Label)
	r.Error = textutil.TruncateDetail(r.Error)
	r.OldestLabel = textutil.TruncateDetail(r.OldestLabel)
	now := time.Now()
	for _, previous := range c.backupReports[cluster] {
		if previous.Host == r.Host {
			r = withObservedExpiry(r, previous, now)
		}
	}
	c.storeBackupReport(cluster, r, now)
}

// storeBackupReport stores a report if it is newer than the stored one from the same host, and then
// triggers the backup checks of the cluster. The caller must hold c.mu.
func (c *Checker) storeBackupReport(cluster string, r api.BackupReport, receivedAt time.Time) {
	all := c.backupReports[cluster]
	i := slices.IndexFunc(all, func(o agentReport) bool { return o.Host == r.Host })
	if i < 0 {
		i = len(all)
		all = append(all, agentReport{})
	}
	if !receivedAt.After(all[i].firstReceivedAt) {
		return
	}
	if c.backupReports == nil {
		c.backupReports = map[string][]agentReport{}
	}
	all[i] = agentReport{r, receivedAt, time.Now()}
	c.backupReports[cluster] = all
	for _, w := range c.running {
		if w.spec.Driver == alert.CheckBackup && w.spec.Cluster == cluster {
			w.triggerAttempt()
		}
	}
}

// newBackupProbe returns a probe that fails if the newest reported backup of the cluster is older
// than the setting max_age, which defaults to max_backup_age of the cluster's tier. Without any
// report, the probe has no verdict until the agents have had time to send one.
func (c *Checker) newBackupProbe(s *settingsParser) probe {
	var maxAge time.Duration
	s.Parse(s.values, options.Fields{"max_age": &maxAge})
	return func(_ context.Context, r *alert.CheckResult) error {
		limit := cmp.Or(maxAge, c.tierMaxBackupAge(s.spec.Cluster), defaultMaxBackupAge)
		c.mu.Lock()
		defer c.mu.Unlock()
		reports := c.backupReports[s.spec.Cluster]
		check := c.running[s.spec.Name]
		justStarted := check == nil || time.Since(check.started) < agentReportTimeout
		if len(reports) == 0 && justStarted {
			return errNoVerdict
		}
		return evaluateBackups(reports, limit, time.Now(), r)
	}
}

// tierMaxBackupAge returns max_backup_age of the named cluster's tier, or 0 if it is not set.
func (c *Checker) tierMaxBackupAge(cluster string) time.Duration {
	cfg := c.Node.State().Config
	if spec := cfg.Cluster(cluster); spec != nil {
		return time.Duration(cfg.ClusterTier(spec).MaxBackupAge)
	}
	return 0
}

// evaluateBackups finds the newest backup in the agents' reports, and describes it in result. It
// returns an error if there is no backup, or if the newest one is older than maxAge. A report
// without a Label names no backup, and Age is the age of the backup in seconds at the time of the
// report.
//
// An agent that stops reporting is not an error in itself, because its last backup simply ages. But
// if an agent that still reports finds no backup, the reports of unreachable agents are ignored.
func evaluateBackups(reports []agentReport, maxAge time.Duration, now time.Time, result *alert.CheckResult) error {
	noBackupErr := errors.New("no agent has reported a backup. " +
		"In agent.yaml on the backup host, add `pgbackrest` or `barman` to the cluster's entry under `tasks`")
	hasRecentFailure := false
	for _, report := range reports {
		if report.Label != "" {
			continue
		}
		noBackupErr = fmt.Errorf("the agent on %s reports: %s", report.Host, report.Error)
		if now.Sub(report.firstReceivedAt) < agentReportTimeout {
			hasRecentFailure = true
		}
	}
	var newestAge time.Duration
	for _, report := range reports {
		reportAge := now.Sub(report.firstReceivedAt)
		isStale := reportAge >= agentReportTimeout
		if report.Label == "" || isStale && hasRecentFailure {
			continue
		}
		backupAge := reportAge + secondsToDuration(report.Age)
		if result.LastBackupAt == 0 || backupAge < newestAge {
			newestAge = backupAge
			result.LastBackupAt = now.Add(-backupAge).Unix()
			result.Text = fmt.Sprintf("the newest backup (%s) finished %s ago",
				report.Label, textutil.FormatAge(backupAge))
			if isStale {
				result.Text += fmt.Sprintf(", and the agent on %s has not reported for %s",
					report.Host, textutil.FormatAge(reportAge))
			}
		}
	}
	switch {
	case result.LastBackupAt == 0:
		return noBackupErr
	case newestAge > maxAge:
		return fmt.Errorf("%s. A backup must be at most %s old (`max_age`)", result.Text, textutil.FormatAge(maxAge))
	}
	return nil
}

func secondsToDuration(seconds float64) time.Duration {
	return time.Duration(seconds * float64(time.Second))
}
