package risk

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/service"
)

// assessHardware reports failed power supplies and disks in the hosts of a cluster.
func (a *analyzer) assessHardware(c *usedCluster) {
	for _, m := range c.Spec.Members {
		var hardware api.HostHardware
		if a.sources.Hardware != nil {
			hardware = a.sources.Hardware(a.view.State, m.Host)
		}
		a.assessHardwareArea(c, m.Host, KindPowerSupply, &hardware.Power)
		a.assessHardwareArea(c, m.Host, KindStorage, &hardware.Storage)
	}
}

// assessHardwareArea assesses either the power supplies or the storage of a host.
func (a *analyzer) assessHardwareArea(c *usedCluster, hostName, kind string, area *api.HardwareArea) {
	problem := "a power supply problem"
	unknown := "The health of the power supplies is unknown for some hosts of {clusters}."
	if kind == KindStorage {
		problem = "degraded storage"
		unknown = "The health of the disks is unknown for some hosts of {clusters}."
	}
	f := finding{kind: kind, component: service.KindHost.Named(hostName), cluster: c.Name, services: c.services}
	switch area.Health {
	case api.HardwareOK:
	case api.HardwareDegraded:
		f.text = "Host " + hostName + " has " + problem + ", which makes an outage of {services} more likely."
		f.detail = area.Reason
		f.remedy = "Repair or replace the part that the BMC reports as faulty."
		f.command = "witnessctl hardware health " + hostName
		a.addRisk(f)
	default:
		a.markUndecided(f.component, kind)
		f.subject = "not-read"
		f.text = unknown
		f.remedy = "Let the witnesses read the BMCs through Redfish, as described in docs/guides/hardware.md."
		f.command = "witnessctl hardware health"
		a.addUnknown(f)
	}
}

// assessContracts reports expired warranties, licenses and support contracts for anything that a
// service depends on.
func (a *analyzer) assessContracts() {
	for i := 0; i < len(a.config.Contracts) && a.pacer.mayContinue(); i++ {
		contract := &a.config.Contracts[i]
		if _, status := contract.TimeLeft(a.StartedAt); status != api.ContractExpired {
			continue
		}
		covered := slices.Clone(contract.Covers)
		sites := service.NamesOf(service.KindSite, covered)
		for j := range a.config.Hosts {
			if h := &a.config.Hosts[j]; slices.Contains(sites, h.Site) {
				covered = append(covered, service.KindHost.Named(h.Name))
			}
		}
		a.addRisk(finding{
			kind:    KindContract,
			subject: contract.Name,
			text: fmt.Sprintf("Contract %s (%s) ended on %s, which may delay repairs for {services}.",
				contract.Name, contract.Kind, contract.Ends),
			remedy:          "Renew the contract and update its `ends` date, or replace the equipment that it covered.",
			command:         "witnessctl hardware lifecycle",
			services:        service.NamesOf(service.KindService, append(covered, a.graph.Dependents(covered...)...)),
			needsFullAccess: true,
		})
	}
}
