package host

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// SignalLocation is the kind of Observation with which a witness reports where a platform runs a
// VM. If the observation names no host, the VM is the reporting witness itself.
const SignalLocation = "location"

// Location is where a VM runs. A field is empty if it is unknown.
//
// A stored location may be outdated, because a VM can migrate between two checks. It is
// therefore never enough to confirm a power-off.
type Location struct {
	Hypervisor string `json:"hypervisor,omitempty"`
	Zone       string `json:"zone,omitempty"` // Zone is the availability zone of a cloud instance.
}

// NewLocation returns a location with names that are short enough to be stored.
func NewLocation(hypervisor, zone string) Location {
	return Location{Hypervisor: textutil.TruncateName(hypervisor), Zone: textutil.TruncateName(zone)}
}

// orConfigured returns an observed location, completed with the configured hypervisor if the
// platform has reported none.
func (l Location) orConfigured(hypervisor string) Location {
	l.Hypervisor = cmp.Or(l.Hypervisor, hypervisor)
	return l
}

// WitnessLocation is the location at which a witness has found its own VM.
type WitnessLocation struct {
	Witness string `json:"witness"`
	Location
}

// HostLocation returns where a host runs. What its platform has last reported takes precedence over
// the configuration.
func (s *Inventory) HostLocation(name string) Location {
	spec := s.hostSpec[name]
	if spec == nil {
		return Location{}
	}
	var observed Location
	if h, ok := s.hosts.Get(name); ok {
		observed = h.Location
	}
	return observed.orConfigured(spec.Hypervisor)
}

// WitnessLocation is like [Inventory.HostLocation] for a witness with the given configured
// hypervisor.
func (s *Inventory) WitnessLocation(name, configured string) Location {
	for _, w := range s.WitnessLocations {
		if w.Witness == name {
			return w.orConfigured(configured)
		}
	}
	return Location{Hypervisor: configured}
}

// ObserveLocation records where a host or the reporting witness runs, and emits an event if it has
// moved to another hypervisor. It ignores a report about a host that has no VM driver.
func (tx Tx) ObserveLocation(witness string, item Observation) {
	location := NewLocation(item.Location.Hypervisor, item.Location.Zone)
	if item.Host == "" {
		before := tx.State.WitnessLocation(witness, "")
		tx.SetWitnessLocation(witness, location)
		tx.emitMove(entry.Event{}, "witness "+witness, before, location)
		return
	}
	spec := tx.State.hostSpec[item.Host]
	h := *tx.State.Host(item.Host)
	if spec == nil || spec.VMDevice(tx.State.Config) == nil || h.Location == location {
		return
	}
	cluster, _, _ := tx.State.MemberOn(item.Host)
	tx.emitMove(entry.Event{Cluster: cluster, Host: item.Host}, item.Host, h.Location, location)
	h.Location = location
	// The trust record for the device of the VM's previous hypervisor is dropped, because no check
	// could clear it. If the VM returns, the check that finds it there compares the device with the VM
	// again.
	h.Trust = slices.DeleteFunc(slices.Clone(h.Trust), func(t DeviceTrust) bool {
		return tx.State.isOtherHypervisor(&h, t.Device)
	})
	tx.SetHost(&h)
	tx.State.LocationIndex = tx.Entry.Index
}

// emitMove completes and emits the event if a VM has moved from one known hypervisor to another.
func (tx Tx) emitMove(event entry.Event, name string, from, to Location) {
	if from.Hypervisor != "" && to.Hypervisor != "" && from.Hypervisor != to.Hypervisor {
		event.Kind = "vm-moved"
		event.Message = message.New("host.vm-moved", "name", name, "from", from.Hypervisor, "to", to.Hypervisor)
		tx.Emit(event)
	}
}

// SetWitnessLocation stores the location of a witness. The zero location removes the record.
func (tx Tx) SetWitnessLocation(name string, location Location) {
	if name == "" || tx.State.WitnessLocation(name, "") == location {
		return
	}
	var all []WitnessLocation
	for _, w := range tx.State.WitnessLocations {
		if w.Witness != name {
			all = append(all, w)
		}
	}
	if location != (Location{}) {
		all = append(all, WitnessLocation{Witness: name, Location: location})
	}
	slices.SortFunc(all, func(a, b WitnessLocation) int { return strings.Compare(a.Witness, b.Witness) })
	tx.State.WitnessLocations = all
	tx.State.LocationIndex = tx.Entry.Index
}

// dropOutdatedLocations forgets the location of each host whose VM driver was removed, or now
// controls another VM.
func (tx Tx) dropOutdatedLocations(before Config) {
	for name, h := range tx.State.hosts.All() {
		old := before.Host(name)
		if h.Location == (Location{}) || old == nil {
			continue
		}
		if !switchesSameTarget(old.VMDevice(before), tx.State.hostSpec[name].VMDevice(tx.State.Config)) {
			next := *h
			next.Location = Location{}
			tx.SetHost(&next)
		}
	}
}
