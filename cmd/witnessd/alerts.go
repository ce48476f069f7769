package main

import (
	"quorate/witness/alert/check"
	"quorate/witness/alert/condition"
	"quorate/witness/alert/send"
	"quorate/witness/alert/watch"
	"quorate/witness/metrics"
)

// openAlerts connects what finds conditions with what tells of them.
func (p *parts) openAlerts() error {
	p.table = &condition.Table{}
	p.table.Sources = append(p.table.Sources, condition.Pager)
	p.openChecks()
	p.watcher = &watch.Watcher{Node: p.node, Conditions: p.table.Conditions}
	p.courier = &send.Courier{
		Node: p.node, Logged: p.watcher.Log(), Lone: p.watcher.Lone(), Trio: p.cfg.Cluster, API: p.cfg.HTTP.Advertise,
		Dial: dialProviders(p.cfg.Fencing.AllowLocal), Reveal: p.secrets.Reveal, Metrics: send.NewMetrics(p.reg), Log: p.log,
	}
	p.node.Handle(send.Method, p.courier.Answer)
	p.table.Sources = append(p.table.Sources, p.courier.Conditions)
	return nil
}

// openChecks adds what the witnesses find by trying services themselves.
func (p *parts) openChecks() {
	p.checks = &check.Checker{Env: p.plans.Env, DialOwn: dialHosts, Reveal: p.secrets.Reveal}
	p.node.Handle(check.Method, p.checks.Answer)
	p.table.Sources = append(p.table.Sources, p.checks.Conditions)
	p.reg.MustRegister(metrics.Checks(p.node, p.checks))
}
