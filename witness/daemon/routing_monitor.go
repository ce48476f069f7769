package daemon

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/metrics"
	routingmonitor "github.com/quorate/quorate/witness/routing/monitor"
)

// openRoutingMonitor creates the monitor of the BGP sessions and the service addresses, and adds it
// as a source of alert conditions and metrics. The service checker must exist.
func (p *components) openRoutingMonitor() {
	p.routingMonitor = &routingmonitor.Monitor{
		Node:         p.node,
		Speaker:      func() api.SpeakerStatus { return p.announcer.Status() },
		CheckAddress: p.serviceChecker.CheckAddress,
	}
	p.node.Handle(routingmonitor.RPCMethod, p.routingMonitor.HandleRPC)
	p.evaluator.Sources = append(p.evaluator.Sources, p.routingConditions)
	p.registry.MustRegister(metrics.NewRoutingCollector(p.cfg.Name, func() api.Routing {
		return p.routingMonitor.Status(p.node.View(), func(string) bool { return true })
	}))
}

// routingConditions returns the conditions about the routing, with the context of their clusters.
func (p *components) routingConditions(v witness.View) []alert.Condition {
	conditions := p.routingMonitor.Conditions(v)
	for i, c := range conditions {
		conditions[i] = check.AddClusterContext(v.State, c.Cluster, c)
		// An address fails only while its primary is running, so no problem of the cluster is the
		// cause.
		conditions[i].Causes = c.Causes
	}
	return conditions
}
