// Package learner takes the measurements for the baselines of one witness, stores the baselines on
// its disk, and reports anomalies.
//
// Start reading at [Learner]. renewals.go observes lease renewals on the Raft leader, peers.go
// queries the other witnesses, and file.go reads and writes the file.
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
	"github.com/quorate/quorate/internal/tick"
	"github.com/quorate/quorate/internal/timerqueue"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
)

// saveInterval is long in order to spare SD cards. A power failure loses at most this much data.
const saveInterval = 6 * time.Hour

// Checker provides the results of the synthetic health checks, and the replication lag of standbys.
type Checker interface {
	Statuses(witness.View) []alert.CheckStatus
	ForEachLag(each func(cluster, member string, bytes int64, delay time.Duration))
}

// Learner maintains the baselines of one witness, which are the usual values of latencies and
// replication lag. The exported fields must be set before first use.
type Learner struct {
	Node    witness.Node
	Checker Checker
	// RoundTripTimes returns the round-trip time to each other witness that responds.
	RoundTripTimes func() map[string]time.Duration
	File           string
	Log            *slog.Logger

	// quickMu guards the fields in this group. It is separate from mu, so that host probes and the
	// evaluation of conditions never wait for the sampling that runs every minute.
	quickMu sync.Mutex
	// lastHour and lastDay hold the round-trip times for the charts of the web UI.
	lastHour, lastDay roundTripHistory
	// connectTimes holds the latest connection time of the current minute, by host.
	connectTimes map[string]time.Duration
	// anomalies holds the latest anomalies, by the witness that found them.
	anomalies map[string]witnessAnomalies

	mu sync.Mutex
	// series is indexed by metric, and then by name.
	series        [len(baseline.Metrics)]map[string]*baseline.Series
	renewalDelays map[string]*baseline.RenewalDelays // renewalDelays is indexed by cluster.

	// primaries is indexed by cluster. Only the goroutine of Run uses this group of fields.
	primaries      map[string]*primaryRenewals
	lastPolledAt   time.Time
	polledClusters kv.Map[string, *cluster.Cluster] // polledClusters is from the state of the last poll.
	duePolls       timerqueue.Queue[string]
}

// RecordConnectTime records how long a host took to accept the connection of a probe. The times
// feed the host's latency baseline, so that unusually slow connections are reported as an anomaly.
func (l *Learner) RecordConnectTime(host string, took time.Duration) {
	l.quickMu.Lock()
	defer l.quickMu.Unlock()
	if l.connectTimes == nil {
		l.connectTimes = map[string]time.Duration{}
	}
	l.connectTimes[host] = took
}

// Run loads the baselines, and adds a sample to each of them every minute until ctx is canceled. It
// saves them periodically and before it returns.
func (l *Learner) Run(ctx context.Context) error {
	l.loadBaselines()
	defer l.saveBaselines()
	var fetches panics.Jobs
	defer fetches.Wait()
	started := time.Now()
	sampled, saved := started, started
	var roundTripsSampled time.Time
	// Publish the stored anomalies at once, so that a restart does not resolve their alerts.
	l.recordAnomalies(l.Node.Name(), l.findAnomalies(started))
	return panics.Restart(ctx, func() error {
		for tick.Sleep(ctx, time.Second) {
			v, now := l.Node.View(), time.Now()
			l.pollRenewals(v.State, now)
			if interval := now.Truncate(roundTripSampleInterval); !interval.Equal(roundTripsSampled) {
				roundTripsSampled = interval
				l.sampleRoundTrips(now)
			}
			if now.Unix()/60 != sampled.Unix()/60 {
				sampled = now
				l.addSamples(v, now)
				l.recordAnomalies(l.Node.Name(), l.findAnomalies(now))
			}
			// Fetch after every sample. In the first minute, fetch every second, because the other
			// witnesses may not be reachable yet.
			if sampled.Equal(now) || now.Sub(started) < time.Minute {
				fetches.Go(func() { l.fetchAnomalies(ctx, v.Voters) })
			}
			if now.Sub(saved) >= saveInterval {
				saved = now
				l.dropObsoleteSeries(v)
				l.saveBaselines()
			}
		}
		return nil
	})
}

// addSamples adds the value of the current minute to each series. It creates missing series, up to
// the limit of their metric.
func (l *Learner) addSamples(v witness.View, now time.Time) {
	l.quickMu.Lock()
	connects := l.connectTimes
	l.connectTimes = nil
	l.quickMu.Unlock()
	roundTrips := l.RoundTripTimes()
	checks := l.Checker.Statuses(v)
	lags := map[string]int64{}
	l.Checker.ForEachLag(func(cluster, _ string, bytes int64, _ time.Duration) {
		lags[cluster] = max(lags[cluster], bytes)
	})

	l.mu.Lock()
	defer l.mu.Unlock()
	add := func(metric int, name string, setup uint32, value float64) {
		definition, series := &baseline.Metrics[metric], l.series[metric][name]
		if series == nil && len(l.series[metric]) < definition.MaxSeries {
			series = new(baseline.Series)
			l.series[metric][name] = series
		}
		if series != nil {
			series.Add(definition, now, setup, value)
		}
	}
	for name, took := range roundTrips {
		add(baseline.MetricRoundTrip, name, 0, took.Seconds())
	}
	for name, took := range connects {
		add(baseline.MetricConnect, name, 0, took.Seconds())
	}
	for i, c := range checks {
		if c.Driver == alert.CheckLag || c.Driver == alert.CheckBackup {
			continue
		}
		for _, r := range c.Results {
			endedInLastMinute := r.Age < 60+r.Duration
			if r.Witness == l.Node.Name() && r.OK && endedInLastMinute {
				add(baseline.MetricCheck, c.Name, checkSetupID(v.State.Config.Checks[i]), r.Duration)
			}
		}
	}
	for name, bytes := range lags {
		add(baseline.MetricLag, name, 0, float64(bytes))
	}
	for name, primary := range l.primaries {
		if primary.longestGap > 0 {
			setupID := uint32(primary.renewInterval.Milliseconds())
			add(baseline.MetricRenewal, name, setupID, primary.longestGap.Seconds())
			primary.longestGap = 0
		}
	}
}

// checkSetupID returns a checksum of the configuration of a check, without its secrets and its
// interval. The checksum therefore changes only when the check measures something else.
func checkSetupID(c alert.Check) uint32 {
	c.Settings = maps.Clone(c.Settings)
	c.Interval = 0
	maps.DeleteFunc(c.Settings, func(name, _ string) bool { return entry.IsSecretSetting(name) })
	raw, _ := json.Marshal(c) // A Check holds only strings and numbers, so encoding cannot fail.
	return crc32.ChecksumIEEE(raw)
}

// clusterOfSeries returns the cluster that a series belongs to, if any, and whether the host, check
// or cluster that it measures is still configured. A witness always counts as configured.
func clusterOfSeries(cfg *witness.Config, metric int, name string) (cluster string, configured bool) {
	switch metric {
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

// dropObsoleteSeries deletes the data of hosts, checks and clusters that are no longer configured,
// and of witnesses that have left. This frees capacity for new series.
func (l *Learner) dropObsoleteSeries(v witness.View) {
	cfg := v.State.Config
	l.mu.Lock()
	defer l.mu.Unlock()
	for metric, all := range l.series {
		maps.DeleteFunc(all, func(name string, _ *baseline.Series) bool {
			if _, configured := clusterOfSeries(cfg, metric, name); !configured {
				return true
			}
			if metric != baseline.MetricRoundTrip {
				return false
			}
			return !slices.Contains(v.Voters, name) && !slices.Contains(v.NonVoters, name)
		})
	}
	maps.DeleteFunc(l.renewalDelays, func(name string, _ *baseline.RenewalDelays) bool {
		return cfg.Cluster(name) == nil
	})
}
