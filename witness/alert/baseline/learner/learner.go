// Package learner measures for the baselines of one witness, keeps them on its disk, and tells what is abnormal.
//
// Start at [Learner]. renewals.go watches the holders on the leader, peers.go asks the other witnesses, file.go is the disk.
package learner

import (
	"context"
	"encoding/json"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/entry"
)

// saveEvery is long for the sake of SD cards: a loss of power loses that much of what was learned.
const saveEvery = 6 * time.Hour

// Checker knows of the synthetic checks, and how far standbys are behind.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
	ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration))
}

// Learner is that part of one witness. The exported fields are set before it is used.
type Learner struct {
	Node           witness.Node
	Checker        Checker
	RoundTripTimes func() map[string]time.Duration // to the other witnesses that answer
	File           string
	Log            *slog.Logger

	// Probes and the table of conditions have a lock of their own, and never wait for the work of a minute.
	quick    sync.Mutex
	connects map[string]time.Duration // of this minute, by host
	findings map[string]findings      // by witness

	mu       sync.Mutex
	series   [len(baseline.Metrics)]map[string]*baseline.Series // by measure and name
	silences map[string]*baseline.RenewalDelays                 // by cluster

	holders map[string]*holder // by cluster; of Run alone, as is polled
	polled  time.Time
}

// RecordConnectTime notes how long a host took to accept a probe.
func (l *Learner) RecordConnectTime(host string, took time.Duration) {
	l.quick.Lock()
	defer l.quick.Unlock()
	if l.connects == nil {
		l.connects = map[string]time.Duration{}
	}
	l.connects[host] = took
}

// Run learns until ctx ends, and saves then.
func (l *Learner) Run(ctx context.Context) error {
	l.load()
	defer l.save()
	var asking panics.Jobs
	defer asking.Wait()
	started := time.Now()
	sampled, saved := started, started
	l.note(l.Node.Name(), l.abnormal(started)) // a new start ends no alert
	return panics.Restart(ctx, func() error {
		for retry.Sleep(ctx, time.Second) {
			v, now := l.Node.View(), time.Now()
			l.watchRenewals(v.State, now)
			if now.Unix()/60 != sampled.Unix()/60 {
				sampled = now
				l.sample(v, now)
				l.note(l.Node.Name(), l.abnormal(now))
			}
			if sampled.Equal(now) || now.Sub(started) < time.Minute { // at first the others may not be reached yet
				asking.Go(func() { l.fetchFindings(ctx, v.Voters) })
			}
			if now.Sub(saved) >= saveEvery {
				saved = now
				l.forget(v)
				l.save()
			}
		}
		return nil
	})
}

// sample gives each series its value of this minute.
func (l *Learner) sample(v witness.View, now time.Time) {
	l.quick.Lock()
	connects := l.connects
	l.connects = nil
	l.quick.Unlock()
	trips, checks, lags := l.RoundTripTimes(), l.Checker.Statuses(v), map[string]int64{}
	l.Checker.ForEachLag(func(cluster, _ string, bytes int64, _ time.Duration) { lags[cluster] = max(lags[cluster], bytes) })

	l.mu.Lock()
	defer l.mu.Unlock()
	add := func(measure int, name string, setup uint32, value float64) {
		m, s := &baseline.Metrics[measure], l.series[measure][name]
		if s == nil && len(l.series[measure]) < m.MaxSeries {
			s = new(baseline.Series)
			l.series[measure][name] = s
		}
		if s != nil {
			s.Add(m, now, setup, value)
		}
	}
	for name, took := range trips {
		add(baseline.MetricRoundTrip, name, 0, took.Seconds())
	}
	for name, took := range connects {
		add(baseline.MetricConnect, name, 0, took.Seconds())
	}
	for i, c := range checks {
		for _, r := range c.Results {
			if r.Witness == l.Node.Name() && r.OK && r.Age < 60+r.Duration && c.Driver != alert.CheckLag && c.Driver != alert.CheckBackup {
				add(baseline.MetricCheck, c.Name, setupOf(v.State.Config.Checks[i]), r.Duration)
			}
		}
	}
	for name, bytes := range lags {
		add(baseline.MetricLag, name, 0, float64(bytes))
	}
	for name, h := range l.holders {
		if h.longest > 0 {
			add(baseline.MetricRenewal, name, uint32(h.pause.Milliseconds()), h.longest.Seconds())
			h.longest = 0
		}
	}
}

// setupOf changes with what a check does, and not with its secrets.
func setupOf(c alert.Check) uint32 {
	c.Settings, c.Interval = maps.Clone(c.Settings), 0
	maps.DeleteFunc(c.Settings, func(name, _ string) bool { return entry.IsSecretSetting(name) })
	raw, _ := json.Marshal(c) // of texts
	return crc32.ChecksumIEEE(raw)
}

// clusterOf says whether what a series is of is declared, and to which cluster it belongs.
func clusterOf(cfg *witness.Config, measure int, name string) (cluster string, declared bool) {
	switch measure {
	case baseline.MetricConnect:
		return "", cfg.Host(name) != nil
	case baseline.MetricCheck:
		if i := slices.IndexFunc(cfg.Checks, func(c alert.Check) bool { return c.Name == name }); i >= 0 {
			return cfg.Checks[i].Cluster, true
		}
		return "", false
	case baseline.MetricLag, baseline.MetricRenewal:
		return name, cfg.Cluster(name) != nil
	}
	return "", true
}

// forget makes room: it drops what is declared no more, and witnesses that have left.
func (l *Learner) forget(v witness.View) {
	cfg := v.State.Config
	l.mu.Lock()
	defer l.mu.Unlock()
	for measure, all := range l.series {
		maps.DeleteFunc(all, func(name string, _ *baseline.Series) bool {
			_, declared := clusterOf(cfg, measure, name)
			return !declared || measure == baseline.MetricRoundTrip && !slices.Contains(v.Voters, name) && !slices.Contains(v.NonVoters, name)
		})
	}
	maps.DeleteFunc(l.silences, func(name string, _ *baseline.RenewalDelays) bool { return cfg.Cluster(name) == nil })
}
