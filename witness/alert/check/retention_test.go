package check

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/drill"
)

// The cluster has no check, so the witnesses must share the reports because of the tier alone.
func TestBackupRetention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		tr := newCheckerCluster(t, parseCheck("backup max_age=1h"))
		status := func() api.ClusterBackups { return tr.checkers["w1"].Backups(tr.State())["demo"] }
		conditions := func() []alert.Condition { return tr.checkers["w1"].Conditions(tr.View()) }
		report := func(host, oldest string, age time.Duration, history string) string {
			tr.checkers["w2"].RecordBackupReport("demo", api.BackupReport{
				Host: host, Label: "newest", Age: 60, OldestLabel: oldest, OldestAge: age.Seconds(), History: history,
			})
			time.Sleep(3 * time.Second)
			return status().Retention
		}
		must.Equal(t, status().Retention, api.RetentionNotRequired)
		cfg := *tr.State().Config
		cfg.Checks = nil
		cfg.Tiers = []witness.Tier{{Name: "gold", BackupRetention: entry.Duration(35 * day)}}
		cfg.Clusters = slices.Clone(cfg.Clusters)
		cfg.Clusters[0].Tier = "gold"
		tr.Must(t, witness.Configure{Config: cfg, BaseVersion: tr.State().ConfigVersion})
		must.Equal(t, status().Retention, api.RetentionUnknown)
		must.Equal(t, status().NewestAt.IsZero() && status().OldestAt.IsZero(), true)

		must.Equal(t, report("h1", "a", 7*day, api.HistoryComplete), api.RetentionYoung)
		must.Equal(t, time.Since(status().NewestAt).Round(time.Minute), time.Minute)
		must.Equal(t, report("h1", "a", 7*day, ""), api.RetentionShort)
		must.Equal(t, len(conditions()), 0)
		must.Equal(t, report("h1", "b", 6*day, ""), api.RetentionExpiresEarly, "the backup a has expired")
		must.Equal(t, report("h1", "b", 6*day, ""), api.RetentionExpiresEarly, "the expiry is remembered")
		raised := conditions()
		must.Equal(t, raised[0].Kind+" "+raised[0].Tier, "backup-retention-short gold")
		tr.Must(t, alert.Revision{
			NotificationType: alert.NotificationRaised,
			Assessment: alert.Assessment{
				RootCause:  raised[0].Subject,
				Severity:   alert.Warning,
				Conditions: raised,
			},
		})

		time.Sleep(agentReportTimeout)
		must.Equal(t, status().Retention, api.RetentionUnknown)
		must.Equal(t, len(conditions()), 1, "missing reports must not resolve the alert")
		must.Equal(t, report("h2", "z", 36*day, api.HistoryExpired), api.RetentionMet)
		must.Equal(t, report("h1", "b", 6*day, ""), api.RetentionMet, "another repository reaches back far enough")
		must.Equal(t, len(conditions()), 0)
	})
}

func TestExpiryIsNoticedAcrossFailedQueries(t *testing.T) {
	for oldest, want := range map[string]string{"a": api.RetentionShort, "b": api.RetentionExpiresEarly} {
		synctest.Test(t, func(t *testing.T) {
			var c Checker
			finishedAt := map[string]time.Time{"a": time.Now(), "b": time.Now().Add(time.Minute)}
			report := func(label string) string {
				time.Sleep(5 * time.Minute)
				r := api.BackupReport{Error: "the query failed"}
				if label != "" {
					age := time.Since(finishedAt[label]).Seconds()
					r = api.BackupReport{Label: "newest", OldestLabel: label, OldestAge: age}
				}
				c.RecordBackupReport("demo", r)
				return evaluateRetention(c.backupReports["demo"], time.Hour, time.Now()).status
			}
			must.Equal(t, report("a"), api.RetentionShort)
			for range 2 {
				must.Equal(t, report(""), api.RetentionUnknown)
				must.Equal(t, report(""), api.RetentionUnknown)
				must.Equal(t, report(oldest), want)
			}
		})
	}
}

func TestLastRestoreTests(t *testing.T) {
	s := witness.New()
	var results []*drill.Result
	for i, text := range []string{
		"restore passed a", "restore not-measured a", "restore failed a", "switchover passed b",
	} {
		fields := strings.Fields(text)
		results = append(results, &drill.Result{
			ID: uint64(i + 1), Wall: int64(i+1) * 1000, Kind: fields[0], Outcome: fields[1], Clusters: fields[2:],
		})
	}
	must.NoError(t, s.Drills.Load(&drill.Snapshot{Results: results}))
	tested := lastRestoreTests(s)
	must.Equal(t, len(tested), 1)
	must.Equal(t, tested["a"].Unix(), 2)
}
