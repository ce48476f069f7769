package learner

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/api"
)

// RPCMethod is the call by which a witness asks another what it finds abnormal, and for the silences of the clusters that it names.
const RPCMethod = "baseline.report"

const (
	callTime    = 2 * time.Second
	findingTime = 5 * time.Minute // for which the word of a witness holds
	maxListed   = 200             // findings of one witness; series, and clusters, of a report
)

type answer struct {
	Findings      []finding                         `json:"findings,omitempty"`
	RenewalDelays map[string]baseline.RenewalDelays `json:"silences,omitempty"`
}

// finding is a series that is abnormal.
type finding struct {
	Metric int    `json:"measure"`
	Name   string `json:"name"`
	Text   string `json:"text"`
}

type findings struct {
	all []finding
	at  time.Time
}

// abnormal returns the findings of this witness, always in the same order.
func (l *Learner) abnormal(now time.Time) (out []finding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for measure, all := range l.series {
		for name, s := range all {
			if s.IsAbnormalAt(now) {
				out = append(out, finding{Metric: measure, Name: name})
			}
		}
	}
	slices.SortFunc(out, func(a, b finding) int { return cmp.Or(a.Metric-b.Metric, cmp.Compare(a.Name, b.Name)) })
	out = out[:min(len(out), maxListed)]
	for i, f := range out {
		m := &baseline.Metrics[f.Metric]
		p := l.series[f.Metric][f.Name].Summarize(m, now)
		out[i].Text = fmt.Sprintf("%s %s is %s, measured from %s. The usual value at this hour is %s", m.Description, f.Name, baseline.FormatValue(m.Unit, p.Latest), l.Node.Name(), baseline.FormatValue(m.Unit, p.Median))
	}
	return out
}

func (l *Learner) note(name string, all []finding) {
	l.quick.Lock()
	defer l.quick.Unlock()
	if l.findings == nil {
		l.findings = map[string]findings{}
	}
	l.findings[name] = findings{all, time.Now()}
}

// HandleRPC answers [Method].
func (l *Learner) HandleRPC(_ context.Context, _ string, req []byte) ([]byte, error) {
	var clusters []string
	if err := json.Unmarshal(req, &clusters); err != nil {
		return nil, err
	}
	l.quick.Lock()
	out := answer{l.findings[l.Node.Name()].all, map[string]baseline.RenewalDelays{}}
	l.quick.Unlock()
	l.mu.Lock()
	for _, name := range clusters {
		if s := l.silences[name]; s != nil {
			out.RenewalDelays[name] = *s
		}
	}
	l.mu.Unlock()
	return json.Marshal(out)
}

// ask returns what each of some witnesses answers; nil for one that does not.
func (l *Learner) ask(ctx context.Context, witnesses, clusters []string) []*answer {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	req, _ := json.Marshal(clusters) // texts
	out := make([]*answer, len(witnesses))
	var all panics.Group
	for i, name := range witnesses {
		all.Go(func() {
			if raw, err := l.Node.Call(ctx, name, RPCMethod, req); err != nil || json.Unmarshal(raw, &out[i]) != nil {
				out[i] = nil
			}
		})
	}
	all.Wait()
	return out
}

// fetchFindings is done by every witness, so that the next leader knows what this one does.
func (l *Learner) fetchFindings(ctx context.Context, voters []string) {
	for i, a := range l.ask(ctx, voters, nil) {
		if a != nil {
			l.note(voters[i], a.Findings)
		}
	}
}

// Conditions is a source of the table of conditions: one for each thing that is abnormal for any witness.
func (l *Learner) Conditions(v witness.View) (out []alert.Condition) {
	l.quick.Lock()
	defer l.quick.Unlock()
	said := map[string]bool{}
	for _, from := range slices.Sorted(slices.Values(v.Voters)) {
		if time.Since(l.findings[from].at) > findingTime {
			continue
		}
		for _, f := range l.findings[from].all {
			if f.Metric < 0 || f.Metric >= len(baseline.Metrics) { // of a newer version
				continue
			}
			c := alert.NewCondition(alert.BaselineAnomaly, baseline.Metrics[f.Metric].Name+"/"+f.Name, "%s", f.Text)
			cluster, declared := clusterOf(v.State.Config, f.Metric, f.Name)
			if !declared || said[c.Subject] {
				continue
			}
			said[c.Subject], c.Witness, c.NextSteps = true, from, []api.Remedy{{Text: "compare the value with its baseline on witness " + from + ":", Command: "witnessctl check baselines " + f.Name}}
			switch c = check.AddClusterContext(v.State, cluster, c); f.Metric {
			case baseline.MetricConnect:
				c.Host = f.Name
			case baseline.MetricCheck:
				c.Causes = append(c.Causes, alert.Subject(alert.CheckFailing, f.Name))
			}
			out = append(out, c)
		}
	}
	return out
}

// Report describes all that has a name or belongs to that cluster; everything without one. sees says whether its reader may see a
// cluster or a host; what is of neither is asked for as "", "".
func (l *Learner) Report(ctx context.Context, name string, sees func(cluster, host string) bool) baseline.Report {
	v, now := l.Node.View(), time.Now()
	out := baseline.Report{TTLAnalyses: []baseline.TTLAnalysis{}}
	out.Series, out.Omitted = l.pictures(v.State.Config, now, func(measure int, of, cluster string) bool {
		return (name == "" || name == of || name == cluster) && sees(cluster, textutil.Either(measure == baseline.MetricConnect, of, ""))
	})
	var clusters []string
	for of, c := range v.State.Clusters() {
		if (name == "" || name == of) && c.Traits().SinglePrimary && len(clusters) < maxListed && sees(of, "") {
			clusters = append(clusters, of)
		}
	}
	seen := map[string][]baseline.RenewalDelays{}
	for i, a := range l.ask(ctx, v.Voters, clusters) {
		if a == nil {
			out.UnreachableWitnesses = append(out.UnreachableWitnesses, v.Voters[i])
			continue
		}
		for of, s := range a.RenewalDelays {
			seen[of] = append(seen[of], s)
		}
	}
	for _, of := range clusters {
		c := v.State.Cluster(of)
		t := baseline.AnalyzeTTLs(now, seen[of], timing(c), candidates(c))
		t.Cluster = of
		out.TTLAnalyses = append(out.TTLAnalyses, t)
	}
	return out
}

func (l *Learner) pictures(cfg *witness.Config, now time.Time, wanted func(measure int, name, cluster string) bool) (out []baseline.SeriesSummary, omitted int) {
	type one struct {
		calm, measure int
		name, cluster string
	}
	var all []one
	l.mu.Lock()
	defer l.mu.Unlock()
	for measure := range l.series {
		for name, s := range l.series[measure] {
			if cluster, declared := clusterOf(cfg, measure, name); declared && wanted(measure, name, cluster) {
				all = append(all, one{textutil.Either(s.IsAbnormalAt(now), 0, 1), measure, name, cluster})
			}
		}
	}
	slices.SortFunc(all, func(a, b one) int { return cmp.Or(a.calm-b.calm, a.measure-b.measure, cmp.Compare(a.name, b.name)) })
	out = make([]baseline.SeriesSummary, min(len(all), maxListed))
	for i, o := range all[:len(out)] {
		out[i] = l.series[o.measure][o.name].Summarize(&baseline.Metrics[o.measure], now)
		out[i].Name, out[i].Cluster = o.name, o.cluster
	}
	return out, len(all) - len(out)
}
