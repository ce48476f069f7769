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

// openAlerts creates the components that detect problem conditions and turn them into alerts, and
// connects them to the notifier.
func (p *components) openAlerts() error {
	p.statusCollector = &condition.Collector{Node: p.node, LocalStatus: p.localStatus}
	p.node.Handle(condition.RPCMethod, p.statusCollector.HandleRPC)
	p.evaluator = &condition.Evaluator{Observe: func() condition.Observed {
		n := httpBackend{p.node}.NodeInfo()
		return condition.Observed{
			Witnesses:        n.Witnesses,
			HeartbeatTimeout: n.HeartbeatTimeout,
			SupportsAuth:     true,
			Drift:            p.drift.LastDifferences(),
			Reports:          p.statusCollector.Reports(),
		}
	}}
	p.evaluator.Sources = append(p.evaluator.Sources, condition.AlertingConditions)
	p.openChecks()
	p.openMemberReports()
	p.openHardwareMonitor()
	p.openRoutingMonitor()
	p.watcher = &watch.Watcher{Node: p.node, Conditions: p.evaluator.Conditions}
	p.notifier = &notify.Notifier{
		Node:             p.node,
		ReplicatedOutbox: p.watcher.ReplicatedOutbox(),
		LocalOutbox:      p.watcher.LocalOutbox(),
		WitnessCluster:   p.cfg.Cluster,
		APIURL:           p.cfg.HTTP.Advertise,
		Dial:             newProviderDialer(p.cfg.Fencing.AllowLocal),
		DecryptSettings:  p.secrets.DecryptSettings,
		Metrics:          notify.NewMetrics(p.registry),
		Log:              p.log,
	}
	p.node.Handle(notify.RPCMethod, p.notifier.HandleRPC)
	p.evaluator.Sources = append(p.evaluator.Sources, p.notifier.Conditions)
	return nil
}

// openChecks creates the service checker and the learner of latency baselines, and adds both as
// sources of alert conditions.
func (p *components) openChecks() {
	p.serviceChecker = &check.Checker{
		Env:             p.plans.Env,
		DialResolver:    dialHosts,
		DialHost:        dialHosts,
		DecryptSettings: p.secrets.DecryptSettings,
	}
	p.plans.StorageStatus = p.serviceChecker.StorageStatus
	p.node.Handle(check.RPCMethod, p.serviceChecker.HandleRPC)
	p.learner = &learner.Learner{
		Node:           p.node,
		Checker:        p.serviceChecker,
		RoundTripTimes: p.roundTripTimes,
		File:           filepath.Join(p.cfg.DataDir, "baselines"),
		Log:            p.log,
	}
	p.node.Handle(learner.RPCMethod, p.learner.HandleRPC)
	p.evaluator.Sources = append(p.evaluator.Sources, p.serviceChecker.Conditions, p.learner.Conditions)
	p.registry.MustRegister(metrics.NewClusterBackupCollector(p.node.State, p.serviceChecker.Backups))
	p.registry.MustRegister(metrics.NewCheckCollector(p.node, p.serviceChecker))
	p.registry.MustRegister(metrics.NewServiceCollector(p.node.View, p.serviceChecker))
}

// panicAlertDuration is how long the alert about a panic stays open.
const panicAlertDuration = 10 * time.Minute

// localStatus returns the facts that only this witness knows and from which alert conditions are
// derived, such as its quota usage, backup errors and recent panics.
func (p *components) localStatus() condition.LocalStatus {
	backups := p.backups.Status()
	status := condition.LocalStatus{
		Self:          p.selfReport(),
		QuotaUsage:    p.quotaUsage(),
		AuditProblems: p.auditTrail.Warnings(),
		BackupOverdue: backups.Overdue,
		BackupError:   backups.LastError,
	}
	for _, record := range panics.Recent(time.Now().Add(-panicAlertDuration)) {
		status.Panics = append(status.Panics, record.Function)
	}
	return status
}

// evaluateConditions returns all current alert conditions for an API request. It first refreshes
// the local status, so that the conditions of this witness are up to date too.
func (p *components) evaluateConditions(
	ctx context.Context, v witness.View, healths map[string]health.Health,
) []alert.Condition {
	p.statusCollector.Refresh(ctx, p.cfg.Name)
	all := p.evaluator.Evaluate(v, healths)
	p.watcher.Annotate(v.State, all)
	return all
}

// evaluateHealth returns the health of all clusters and all alert conditions. It evaluates only
// what has changed, so it is cheap enough for clients that watch the status.
func (p *components) evaluateHealth(v witness.View) ([]health.Health, []alert.Condition) {
	healths, all := p.evaluator.EvaluateChanged(v)
	p.watcher.Annotate(v.State, all)
	return healths, all
}

// lastConditions returns the conditions from the most recent evaluation. The metrics use it, so
// that a scrape does not cause an evaluation.
func (p *components) lastConditions() []alert.Condition {
	all := p.evaluator.LastConditions()
	p.watcher.Annotate(p.node.State(), all)
	return all
}

// roundTripTimes returns the round-trip times from this witness to the witnesses that are alive, by
// name.
func (p *components) roundTripTimes() (out map[string]time.Duration) {
	witnesses := p.node.Witnesses()
	for _, m := range witnesses {
		if m.Name == p.cfg.Name {
			out = m.RTT
		}
	}
	for _, m := range witnesses {
		if !m.IsAlive() {
			delete(out, m.Name)
		}
	}
	return out
}
