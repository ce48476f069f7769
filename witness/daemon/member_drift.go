package daemon

import (
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/cluster/memberdrift"
	"github.com/quorate/quorate/witness/cluster/traffic"
	"github.com/quorate/quorate/witness/metrics"
)

// openMemberReports creates the store for the agents' reports about members and the meter for the
// replication traffic, and adds their alert conditions and metrics.
func (p *components) openMemberReports() {
	p.memberReports = memberdrift.NewStore()
	p.traffic = &traffic.Meter{}
	p.evaluator.Sources = append(p.evaluator.Sources, p.memberDriftConditions)
	p.registry.MustRegister(
		metrics.NewMemberDriftCollector(p.node.State, p.memberReports),
		metrics.NewTrafficCollector(p.node.State, p.traffic),
	)
}

// memberDriftConditions returns the conditions about drift, with the context of their clusters.
func (p *components) memberDriftConditions(v witness.View) []alert.Condition {
	conditions := p.memberReports.Conditions(v)
	for i, c := range conditions {
		c = check.AddClusterContext(v.State, c.Cluster, c)
		if c.Kind == alert.MemberDrift { // An outage explains a missing report, but not a difference.
			c.Causes = nil
		}
		conditions[i] = c
	}
	return conditions
}
