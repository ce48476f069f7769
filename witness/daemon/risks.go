package daemon

import (
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/metrics"
	"github.com/quorate/quorate/witness/service/risk"
)

// openRisks creates the runner of the risk analysis, and connects it to the observations of the
// other components. Those components must be open.
func (p *components) openRisks() error {
	p.risks = risk.NewRunner(risk.Sources{
		StandbyLags:  p.plans.StandbyLags,
		Witnesses:    func() []membership.WitnessInfo { return httpBackend{p.node}.NodeInfo().Witnesses },
		Backups:      p.serviceChecker.Backups,
		LogicalSlots: p.memberReports.LogicalSlots,
		Drift:        p.currentMemberDrift,
		Hardware:     p.hardwareMonitor.Host,
		Routers:      p.routingMonitor.Routers,

		StorageStatus: p.serviceChecker.StorageStatus,
	})
	p.registry.MustRegister(metrics.NewRiskCollector(p.node.IsLeader, p.risks.Latest))
	return nil
}

// currentMemberDrift compares the members of a cluster under the applied configuration. The store
// must not see the configuration of a dry run, because it would drop the reports of removed members.
func (p *components) currentMemberDrift(name string) api.ClusterDrift {
	s := p.node.State()
	spec := s.Config.Cluster(name)
	if spec == nil {
		return api.ClusterDrift{Cluster: name, Status: api.DriftUnknown}
	}
	return p.memberReports.Drift(s, spec)
}
