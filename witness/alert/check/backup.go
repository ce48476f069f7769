package check

import (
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

// agentSilence is three of the times between two reports of an agent.
const agentSilence = 15 * time.Minute

// report is the last of one agent.
type report struct {
	api.BackupReport
	at  time.Time // when a witness got it
	got time.Time // when this one did
}

// RecordBackupReport takes what an agent says of the backups of a cluster. The other witnesses fetch it from here.
func (c *Checker) RecordBackupReport(cluster string, r api.BackupReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Label, r.Error = textutil.TruncateDetail(r.Label), textutil.TruncateDetail(r.Error)
	c.keep(cluster, r, time.Now())
}

// keep takes a report if it is news. The lock is held.
func (c *Checker) keep(cluster string, r api.BackupReport, at time.Time) {
	all := c.reports[cluster]
	i := slices.IndexFunc(all, func(o report) bool { return o.Host == r.Host })
	if i < 0 {
		i, all = len(all), append(all, report{})
	}
	if !at.After(all[i].at) {
		return
	}
	if c.reports == nil {
		c.reports = map[string][]report{}
	}
	all[i], c.reports[cluster] = report{r, at, time.Now()}, all
	for _, w := range c.watches {
		if w.spec.Driver == alert.CheckBackup && w.spec.Cluster == cluster {
			w.doubt()
		}
	}
}

func (c *Checker) backup(s *settings) probe {
	most := 26 * time.Hour
	s.Parse(s.given, options.Fields{"max_age": &most})
	return func(_ context.Context, r *alert.CheckResult) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if w := c.watches[s.spec.Name]; len(c.reports[s.spec.Cluster]) == 0 && (w == nil || time.Since(w.started) < agentSilence) {
			return errNoVerdict
		}
		return judgeBackups(c.reports[s.spec.Cluster], most, time.Now(), r)
	}
}

// judgeBackups goes by the newest backup that any agent knows of. An agent that falls silent is no fault by itself: its backup
// grows old. But if one that still reports finds a fault, the word of a silent one does not count against it.
func judgeBackups(reports []report, most time.Duration, now time.Time, r *alert.CheckResult) error {
	fault := errors.New("no agent has reported a backup. In agent.yaml on the backup host, add `pgbackrest` or `barman` to the cluster's task")
	faulty := false
	for _, o := range reports {
		if o.Label == "" {
			fault, faulty = fmt.Errorf("the agent on %s found no backup: %s", o.Host, o.Error), faulty || now.Sub(o.at) < agentSilence
		}
	}
	var age time.Duration
	for _, o := range reports {
		silence := now.Sub(o.at)
		if a := silence + span(o.Age); o.Label != "" && (r.LastBackupAt == 0 || a < age) && (!faulty || silence < agentSilence) {
			age, r.LastBackupAt = a, now.Add(-a).Unix()
			r.Text = fmt.Sprintf("the newest backup (%s) finished %s ago", o.Label, textutil.FormatAge(a))
			if silence >= agentSilence {
				r.Text += fmt.Sprintf(", and the agent on %s has not reported for %s", o.Host, textutil.FormatAge(silence))
			}
		}
	}
	switch {
	case r.LastBackupAt == 0:
		return fault
	case age > most:
		return fmt.Errorf("%s. The check's `max_age` is %s", r.Text, textutil.FormatAge(most))
	}
	return nil
}

func span(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }
