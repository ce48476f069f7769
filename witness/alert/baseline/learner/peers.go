package learner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/api"
)

// RPCMethod names the call with which one witness asks another for its anomalies, and for the
// renewal delays of the clusters that the request lists.
const RPCMethod = "baseline.report"

const (
	callTimeout = 2 * time.Second
	// findingsMaxAge is how long the anomalies that a witness reported remain valid.
	findingsMaxAge = 5 * time.Minute
	// maxListed limits the anomalies of one witness, and the series and the clusters in a report.
	maxListed = 200
)

// rpcResponse is the response to [RPCMethod].
type rpcResponse struct {
	Findings      []anomaly                         `json:"findings,omitempty"`
	RenewalDelays map[string]baseline.RenewalDelays `json:"silences,omitempty"`
}

// anomaly describes a series whose values are far above its baseline.
type anomaly struct {
	Metric int    `json:"measure"`
	Name   string `json:"name"`
	Text   string `json:"text"`
}

// witnessAnomalies holds the anomalies that one witness last reported.
type witnessAnomalies struct {
	anomalies  []anomaly
	recordedAt time.Time
}

// findAnomalies returns up to maxListed anomalies in the series of this witness, sorted by metric
// and name.
func (l *Learner) findAnomalies(now time.Time) (out []anomaly) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for metric, all := range l.series {
		for name, s := range all {
			if s.IsAbnormalAt(now) {
				out = append(out, anomaly{Metric: metric, Name: name})
			}
		}
	}
	slices.SortFunc(out, func(a, b anomaly) int { return cmp.Or(a.Metric-b.Metric, cmp.Compare(a.Name, b.Name)) })
	out = out[:min(len(out), maxListed)]
	for i, f := range out {
		m := &baseline.Metrics[f.Metric]
		summary := l.series[f.Metric][f.Name].Summarize(m, now)
		latest := baseline.FormatValue(m.Unit, summary.Latest)
		usual := baseline.FormatValue(m.Unit, summary.Median)
		out[i].Text = fmt.Sprintf("%s %s is %s, as measured by witness %s. The usual value at this hour is %s",
			m.Description, f.Name, latest, l.Node.Name(), usual)
	}
	return out
}

// recordAnomalies replaces the stored anomalies of a witness.
func (l *Learner) recordAnomalies(witnessName string, anomalies []anomaly) {
	l.quickMu.Lock()
	defer l.quickMu.Unlock()
	if l.anomalies == nil {
		l.anomalies = map[string]witnessAnomalies{}
	}
	l.anomalies[witnessName] = witnessAnomalies{anomalies, time.Now()}
}

// HandleRPC serves [RPCMethod]. The request is a JSON list of cluster names. The response holds the
// anomalies of this witness, and its renewal delays for those clusters.
func (l *Learner) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	var clusters []string
	if err := json.Unmarshal(req, &clusters); err != nil {
		return nil, err
	}
	l.quickMu.Lock()
	out := rpcResponse{l.anomalies[l.Node.Name()].anomalies, map[string]baseline.RenewalDelays{}}
	l.quickMu.Unlock()
	l.mu.Lock()
	for _, name := range clusters {
		if s := l.renewalDelays[name]; s != nil {
			out.RenewalDelays[name] = *s
		}
	}
	l.mu.Unlock()
	return json.Marshal(out)
}

// queryWitnesses calls [RPCMethod] on the witnesses in parallel, and returns their responses in the
// same order. The response is nil for a witness whose call failed.
func (l *Learner) queryWitnesses(ctx context.Context, witnesses, clusters []string) []*rpcResponse {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	req, _ := json.Marshal(clusters) // Encoding a list of strings cannot fail.
	out := make([]*rpcResponse, len(witnesses))
	var calls panics.Group
	for i, name := range witnesses {
		calls.Go(func() {
			if raw, err := l.Node.Call(ctx, name, RPCMethod, req); err != nil || json.Unmarshal(raw, &out[i]) != nil {
				out[i] = nil
			}
		})
	}
	calls.Wait()
	return out
}

// fetchAnomalies queries the voters for their anomalies and stores them. Every witness does this,
// so that the next Raft leader knows the same anomalies as the current one.
func (l *Learner) fetchAnomalies(ctx context.Context, voters []string) {
	for i, response := range l.queryWitnesses(ctx, voters, nil) {
		if response != nil {
			l.recordAnomalies(voters[i], response.Findings)
		}
	}
}

// Conditions returns one alert condition for each configured object for which any voter has
// recently reported an anomaly.
func (l *Learner) Conditions(v witness.View) (out []alert.Condition) {
	l.quickMu.Lock()
	defer l.quickMu.Unlock()
	reported := map[string]bool{}
	for _, from := range slices.Sorted(slices.Values(v.Voters)) {
		if time.Since(l.anomalies[from].recordedAt) > findingsMaxAge {
			continue
		}
		for _, found := range l.anomalies[from].anomalies {
			// Skip a metric that only a newer version knows.
			if found.Metric < 0 || found.Metric >= len(baseline.Metrics) {
				continue
			}
			c := alert.NewCondition(alert.BaselineAnomaly, baseline.Metrics[found.Metric].Name+"/"+found.Name, "%s",
				found.Text)
			cluster, configured := clusterOfSeries(v.State.Config, found.Metric, found.Name)
			if !configured || reported[c.Subject] {
				continue
			}
			reported[c.Subject] = true
			c.Witness = from
			c.NextSteps = []api.Remedy{
				{
					Text:    "see whether the value is still abnormal on witness " + from + ":",
					Command: "witnessctl check baselines " + found.Name,
				},
			}
			c = check.AddClusterContext(v.State, cluster, c)
			switch found.Metric {
			case baseline.MetricConnect:
				c.Host = found.Name
			case baseline.MetricCheck:
				c.Causes = append(c.Causes, alert.Subject(alert.CheckFailing, found.Name))
			}
			out = append(out, c)
		}
	}
	return out
}

// Report returns the baselines of this witness, and a TTL analysis that uses the renewal delays of
// all voters. If name is not empty, the report is limited to the series with that name and to the
// cluster with that name.
//
// canSee reports whether the reader may see a cluster or a host. It is called with two empty
// strings for a series that belongs to neither.
func (l *Learner) Report(ctx context.Context, name string, canSee func(cluster, host string) bool) baseline.Report {
	v, now := l.Node.View(), time.Now()
	out := baseline.Report{TTLAnalyses: []baseline.TTLAnalysis{}}
	out.Series, out.Omitted = l.summarizeSeries(v.State.Config, now, func(metric int, seriesName, cluster string) bool {
		isRequested := name == "" || name == seriesName || name == cluster
		host := ""
		if metric == baseline.MetricConnect {
			host = seriesName
		}
		return isRequested && canSee(cluster, host)
	})
	var clusters []string
	for clusterName, c := range v.State.Clusters() {
		if name != "" && name != clusterName {
			continue
		}
		if c.Traits().SinglePrimary && len(clusters) < maxListed && canSee(clusterName, "") {
			clusters = append(clusters, clusterName)
		}
	}
	delaysByCluster := map[string][]baseline.RenewalDelays{}
	for i, response := range l.queryWitnesses(ctx, v.Voters, clusters) {
		if response == nil {
			out.UnreachableWitnesses = append(out.UnreachableWitnesses, v.Voters[i])
			continue
		}
		for clusterName, delays := range response.RenewalDelays {
			delaysByCluster[clusterName] = append(delaysByCluster[clusterName], delays)
		}
	}
	for _, clusterName := range clusters {
		c := v.State.Cluster(clusterName)
		analysis := baseline.AnalyzeTTLs(now, delaysByCluster[clusterName], currentLeaseTiming(c),
			candidateLeaseTimings(c))
		analysis.Cluster = clusterName
		out.TTLAnalyses = append(out.TTLAnalyses, analysis)
	}
	return out
}

// summarizeSeries describes up to maxListed series that are wanted and whose object is still
// configured, with abnormal series first. It also returns how many more were left out.
func (l *Learner) summarizeSeries(
	cfg *witness.Config, now time.Time, wanted func(metric int, name, cluster string) bool,
) (out []baseline.SeriesSummary, omitted int) {
	type seriesRef struct {
		priority      int // Abnormal series have 0, and all others 1.
		metric        int
		name, cluster string
	}
	var all []seriesRef
	l.mu.Lock()
	defer l.mu.Unlock()
	for metric := range l.series {
		for name, s := range l.series[metric] {
			if cluster, configured := clusterOfSeries(cfg, metric, name); configured && wanted(metric, name, cluster) {
				priority := 1
				if s.IsAbnormalAt(now) {
					priority = 0
				}
				all = append(all, seriesRef{priority, metric, name, cluster})
			}
		}
	}
	slices.SortFunc(all, func(a, b seriesRef) int {
		return cmp.Or(a.priority-b.priority, a.metric-b.metric, cmp.Compare(a.name, b.name))
	})
	out = make([]baseline.SeriesSummary, min(len(all), maxListed))
	for i, ref := range all[:len(out)] {
		out[i] = l.series[ref.metric][ref.name].Summarize(&baseline.Metrics[ref.metric], now)
		out[i].Name = ref.name
		out[i].Cluster = ref.cluster
	}
	return out, len(all) - len(out)
}
