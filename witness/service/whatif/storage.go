package whatif

import (
	"slices"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/stretch"
)

// CauseStorage means that the impact follows from the members of a GlusterFS volume or Ceph cluster.
const CauseStorage = "storage"

// Storage is a third party that a GlusterFS or Ceph check observes.
type Storage struct {
	api.StorageStatus
	// hosts has the host for the address of each member, or nil if no configured host has the address.
	hosts map[string]*host.Host
}

// Storage returns the storage of a configured third party, or nil if it has no storage check.
func (a *Analyzer) Storage(thirdParty string) *Storage {
	storage, isKnown := a.storage[thirdParty]
	if isKnown {
		return storage
	}
	if check := a.config.StorageCheck(a.config.ThirdParty(thirdParty).Check); check != nil {
		storage = &Storage{api.StorageStatus{State: api.StorageUnknown}, map[string]*host.Host{}}
		if a.options.StorageStatus != nil {
			storage.StorageStatus = a.options.StorageStatus(check.Name)
		}
		for _, name := range check.StorageHosts() {
			storage.hosts[name] = a.config.Host(name)
		}
		for _, m := range stretch.Members(storage.Layout) {
			storage.hosts[m.Address] = stretch.FindHost(a.config.Hosts, m.Address)
		}
	}
	a.storage[thirdParty] = storage
	return storage
}

// Components returns the hosts of the storage and the infrastructure that they use, sorted.
func (s *Storage) Components() (components []service.Component) {
	for _, h := range s.hosts {
		if h != nil {
			components = append(components, componentsOfHost(h)...)
		}
	}
	slices.Sort(components)
	return slices.Compact(components)
}

// UnplacedAddresses returns the sorted addresses of the members whose host or site is not configured.
func (s *Storage) UnplacedAddresses() (addresses []string) {
	for address, h := range s.hosts {
		if h == nil || h.Site == "" {
			addresses = append(addresses, address)
		}
	}
	slices.Sort(addresses)
	return addresses
}

var storageOutcomes = map[stretch.Outcome]forecast.Outcome{
	stretch.Unaffected: forecast.OutcomeUnaffected,
	stretch.Pauses:     forecast.OutcomePauses,
	stretch.Uncertain:  forecast.OutcomeUnknown,
	stretch.Stops:      forecast.OutcomeStops,
}

// addStorageImpact sets the effect of the lost hosts on a third party that is a storage system.
func (s *Scenario) addStorageImpact(impact *Impact) {
	storage := s.analyzer.Storage(impact.Component.Name())
	if storage == nil || impact.Cause == CauseLost {
		return
	}
	outcome, reason := s.predictStorage(storage)
	if outcome == forecast.OutcomeUnaffected {
		return
	}
	impact.setOwnEffect(forecast.Effect{
		Outcome:  outcome,
		Cause:    CauseStorage,
		Reason:   `storage "` + impact.Component.Name() + `" ` + reason,
		DataLoss: forecast.NoDataLoss(),
	})
	if outcome == forecast.OutcomePauses { // The length of the pause has not been measured.
		impact.outage.end = endsInUnknownTime
	} else {
		impact.DataLoss = forecast.UnknownDataLoss()
	}
}

// predictStorage returns the outcome for a storage system. The reason names no host, because users
// who may not view the storage hosts see it too.
func (s *Scenario) predictStorage(storage *Storage) (_ forecast.Outcome, reason string) {
	mayContainHosts := func(c service.Component) bool {
		return slices.Contains([]service.Kind{
			service.KindSite, service.KindHost, service.KindHypervisor, service.KindFeed, service.KindUplink,
		}, c.Kind())
	}
	switch {
	case storage.State == api.StorageDown:
		return forecast.OutcomeAlreadyDown, "is already down"
	case storage.State == api.StorageSplitBrain:
		return forecast.OutcomeAlreadyDown, "already has files in split-brain"
	case !slices.ContainsFunc(s.lost, mayContainHosts):
		return forecast.OutcomeUnaffected, ""
	case !storage.IsUp() || len(storage.Layout.Groups) == 0:
		return forecast.OutcomeUnknown, "cannot be assessed, because its current state is unknown"
	}
	lost := map[string]bool{}
	for address, h := range storage.hosts {
		lost[address] = h != nil && s.lost.hostState(h) != hostRunning
	}
	outcome, reason := stretch.Predict(storage.Layout, lost)
	if outcome != stretch.Stops && len(storage.UnplacedAddresses()) > 0 {
		return forecast.OutcomeUnknown, "cannot be assessed, because the host or site of some of its nodes is " +
			"not configured"
	}
	return storageOutcomes[outcome], reason
}
