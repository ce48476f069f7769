package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/baseline/learner"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/alert/condition"
	"github.com/quorate/quorate/witness/alert/notify"
	"github.com/quorate/quorate/witness/alert/watch"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/metrics"
)

// openAlerts connects what finds conditions with what tells of them.
func (p *parts) openAlerts() error {
	p.reports = &condition.Collector{Node: p.node, LocalStatus: p.own}
	p.node.Handle(condition.RPCMethod, p.reports.HandleRPC)
	p.table = &condition.Evaluator{Observe: func() condition.Observed {
		n := httpBackend{p.node}.NodeInfo()
		return condition.Observed{Witnesses: n.Witnesses, HeartbeatTimeout: n.HeartbeatTimeout, SupportsAuth: true, Drift: p.drift.LastDifferences(), Reports: p.reports.Reports()}
	}}
	p.table.Sources = append(p.table.Sources, condition.AlertingConditions)
	p.openChecks()
	p.watcher = &watch.Watcher{Node: p.node, Conditions: p.table.Conditions}
	p.courier = &notify.Notifier{
		Node: p.node, ReplicatedOutbox: p.watcher.ReplicatedOutbox(), LocalOutbox: p.watcher.LocalOutbox(), WitnessCluster: p.cfg.Cluster, APIURL: p.cfg.HTTP.Advertise,
		Dial: dialProviders(p.cfg.Fencing.AllowLocal), DecryptSettings: p.secrets.DecryptSettings, Metrics: notify.NewMetrics(p.reg), Log: p.log,
	}
	p.node.Handle(notify.RPCMethod, p.courier.HandleRPC)
	p.table.Sources = append(p.table.Sources, p.courier.Conditions)
	return nil
}

// openChecks adds what the witnesses find by trying services themselves, and by measuring.
func (p *parts) openChecks() {
	p.checks = &check.Checker{Env: p.plans.Env, DialResolver: dialHosts, DecryptSettings: p.secrets.DecryptSettings}
	p.node.Handle(check.RPCMethod, p.checks.HandleRPC)
	p.learner = &learner.Learner{Node: p.node, Checker: p.checks, RoundTripTimes: p.trips, File: filepath.Join(p.cfg.DataDir, "baselines"), Log: p.log}
	p.node.Handle(learner.RPCMethod, p.learner.HandleRPC)
	p.table.Sources = append(p.table.Sources, p.checks.Conditions, p.learner.Conditions)
	p.reg.MustRegister(metrics.NewCheckCollector(p.node, p.checks))
}

// panicAlertTime is how long the alert about a panic stays open.
const panicAlertTime = 10 * time.Minute

func (p *parts) own() condition.LocalStatus {
	backups := p.backups.Status()
	own := condition.LocalStatus{
		Self: p.self(), QuotaUsage: p.uses(), AuditProblems: p.trail.Warnings(), BackupOverdue: backups.Overdue, BackupError: backups.LastError,
	}
	for _, record := range panics.Recent(time.Now().Add(-panicAlertTime)) {
		own.Panics = append(own.Panics, record.Function)
	}
	return own
}

// conditions is for people who ask: what this witness knows of itself is of this moment too.
func (p *parts) conditions(ctx context.Context, v witness.View, healths map[string]health.Health) []alert.Condition {
	p.reports.Refresh(ctx, p.cfg.Name)
	all := p.table.Evaluate(v, healths)
	p.watcher.Annotate(v.State, all)
	return all
}

// survey is for those who look on.
func (p *parts) survey(v witness.View) ([]health.Health, []alert.Condition) {
	healths, all := p.table.EvaluateChanged(v)
	p.watcher.Annotate(v.State, all)
	return healths, all
}

// lastConditions is for the metrics: a scrape judges nothing.
func (p *parts) lastConditions() []alert.Condition {
	all := p.table.LastConditions()
	p.watcher.Annotate(p.node.State(), all)
	return all
}

// trips returns the round trips from this witness to those that answer.
func (p *parts) trips() (out map[string]time.Duration) {
	members := p.node.Witnesses()
	for _, m := range members {
		if m.Name == p.cfg.Name {
			out = m.RTT
		}
	}
	for _, m := range members {
		if !m.IsAlive() {
			delete(out, m.Name)
		}
	}
	return out
}
