package host

import (
	"net/netip"
	"slices"
	"sort"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// Site is a location that can fail as a whole, such as a data center.
type Site struct {
	Name         string `json:"name" yaml:"name"`
	Region       string `json:"region,omitempty" yaml:"region,omitempty"`
	Jurisdiction string `json:"jurisdiction,omitempty" yaml:"jurisdiction,omitempty"`
	// Networks lists the networks of the clients at this site. Pools with the choice "network"
	// direct these clients to nearby targets.
	Networks []string `json:"networks,omitempty" yaml:"networks,omitempty"`
	// EgressPrice is nil if the price of the data that leaves the site is unknown.
	EgressPrice *EgressPrice `json:"egress_price,omitempty" yaml:"egress_price,omitempty"`
}

// Device is the configuration of a fence device, which switches the power of a host. Examples are a
// BMC and a PDU outlet.
type Device struct {
	Name   string `json:"name" yaml:"name"`
	Driver string `json:"driver" yaml:"driver"`
	// PowerFeed is the feed that powers the device itself. It is used for warnings.
	PowerFeed string `json:"power_feed,omitempty" yaml:"power_feed,omitempty"`
	// Hypervisor is set if the device switches a whole hypervisor. It is the platform's name for
	// that hypervisor. All VMs that can run there may share the device.
	Hypervisor string `json:"hypervisor,omitempty" yaml:"hypervisor,omitempty"`
	// Site is the site through which the device is reached. See SiteFor.
	Site     string            `json:"site,omitempty" yaml:"site,omitempty"`
	Settings map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
}

// SiteFor returns the site whose loss makes the device unreachable when it is used to fence h.
// A device is at the site of its host unless it is configured otherwise. The result is "" if
// neither has a site.
func (d *Device) SiteFor(h *Host) string {
	if d.Site != "" {
		return d.Site
	}
	return h.Site
}

// Host is the configuration of a machine on which cluster members run.
type Host struct {
	Name      string      `json:"name" yaml:"name"`
	Site      string      `json:"site,omitempty" yaml:"site,omitempty"`
	Addresses []string    `json:"addresses" yaml:"addresses"`
	Fence     []FenceStep `json:"fence,omitempty" yaml:"fence,omitempty"`

	// NATAddresses lists the NAT gateways and proxies through which the host calls the witnesses,
	// as addresses or networks. They are never probed or published in DNS, and several hosts may
	// share them.
	NATAddresses []string `json:"nat_addresses,omitempty" yaml:"nat_addresses,omitempty"`

	// PowerFeeds and Uplinks are used for the topology map. The host needs only one working entry
	// of each list.
	PowerFeeds []string `json:"power_feeds,omitempty" yaml:"power_feeds,omitempty"`
	// Uplinks lists the switches, lines or providers through which the host is reached.
	Uplinks []string `json:"uplinks,omitempty" yaml:"uplinks,omitempty"`
	// Hypervisor is the machine on which the host runs, if the host is a VM. See
	// [Inventory.HostLocation], which prefers what the platform reports.
	Hypervisor string `json:"hypervisor,omitempty" yaml:"hypervisor,omitempty"`
	// DependsOn lists the third parties, services and clusters that the host needs, as KIND:NAME.
	// Package service validates the list.
	DependsOn []string `json:"depends_on,omitempty" yaml:"depends_on,omitempty"`
}

// FenceStep puts a device into a fencing level. Levels are tried in ascending
// order; all devices of a level must succeed for the level to succeed.
type FenceStep struct {
	Level  int    `json:"level" yaml:"level"`
	Device string `json:"device" yaml:"device"`
}

// FenceLevels returns the distinct numbers of the host's fencing levels in ascending order.
func (h *Host) FenceLevels() []int {
	var out []int
	for _, f := range h.Fence {
		if !slices.Contains(out, f.Level) {
			out = append(out, f.Level)
		}
	}
	sort.Ints(out)
	return out
}

// usesDevice reports whether the named fence device is in any fencing level of the host.
func (h *Host) usesDevice(name string) bool {
	return slices.ContainsFunc(h.Fence, func(step FenceStep) bool { return step.Device == name })
}

// HostState is the replicated state of one host.
type HostState struct {
	Name string `json:"name"`
	// Fenced is true if a device or an operator confirmed that the host is off, and the host has
	// not been seen powered on since. It is also true after a storage fence, until the host is
	// unblocked. Code that needs a host without power must use IsOff.
	Fenced bool `json:"fenced,omitempty"`
	// FencedAt is the cluster time of that confirmation.
	FencedAt    entry.Time `json:"fenced_at,omitempty"`
	FencedIndex uint64     `json:"proof,omitempty"` // FencedIndex is the log index of that confirmation.
	Evidence    Evidence   `json:"grade,omitempty"`
	Signals     []Signal   `json:"signals,omitempty"` // Signals is sorted by kind and witness.
	// PowerOffTimes holds the start times of the most recent power-offs.
	PowerOffTimes []entry.Time `json:"offs,omitempty"`

	FencePaths []FencePath `json:"paths,omitempty"` // FencePaths is sorted by device and witness.
	// PowerOffDurations holds how long the most recent confirmed power-offs took, without the time
	// for the first test of a device.
	PowerOffDurations []time.Duration `json:"took,omitempty"`

	Trust []DeviceTrust `json:"trust,omitempty"` // Trust is sorted by device.

	// SignOfLife describes the first sign of life since the power-off was confirmed that a power-on
	// by Quorate does not explain. It remains set after Fenced is cleared, and only the next
	// confirmed power-off clears it. For a storage fence, it describes the loss of that fence.
	SignOfLife message.Message `json:"running,omitzero"`
	// SignOfLifeIndex is the index of the log entry that recorded SignOfLife. Evidence from before
	// that entry is out of date.
	SignOfLifeIndex uint64 `json:"running_index,omitempty"`

	PowerOn AutoPowerOn `json:"power_on,omitzero"`

	// Blocklist is independent of the power state, because a power cycle leaves the entries in place.
	Blocklist BlocklistState `json:"blocklist,omitempty"`
	// BlocklistIndex is the index of the last log entry that may have changed the blocklist.
	BlocklistIndex uint64 `json:"blocklist_index,omitempty"`

	// Location is where the platform of a VM has last reported it to run.
	Location Location `json:"location,omitzero"`
}

// IsOff reports whether the host was reported off and nothing has contradicted that since.
func (h *HostState) IsOff() bool {
	return h.Fenced && !h.IsStorageFenced() && h.SignOfLife == message.None
}

// Evidence is the way in which a former primary is known to have stopped.
type Evidence string

// These constants are the kinds of evidence. Every kind except EvidenceUnknown can end an epoch,
// which is the tenure of one primary. Policy decides which kinds are accepted.
const (
	EvidenceUnknown Evidence = "unknown"
	// EvidenceClean means that the primary released the leader key itself.
	EvidenceClean Evidence = "clean"
	// EvidenceObservedOff means that the power state of the host was read back as Off.
	EvidenceObservedOff Evidence = "observed-off"
	// EvidenceFeedsOff means that all power feeds of the host were read back as Off.
	EvidenceFeedsOff Evidence = "feeds-off"
	// EvidenceStorage means that the storage with all the data rejects the I/O of the host, which
	// may still be running.
	EvidenceStorage Evidence = "storage"
	// EvidenceSelfFenced means that the watchdog was known to be armed and has had time to reset
	// the host.
	EvidenceSelfFenced Evidence = "self-fenced"
	// EvidenceSyncReplication means that the primary cannot acknowledge a commit without the
	// standby that succeeds it.
	EvidenceSyncReplication Evidence = "sync-replication"
	// EvidenceAssumed means that the primary is assumed, not known, to have stopped when its lease
	// expired.
	EvidenceAssumed Evidence = "assumed"
	// EvidenceOperator means that a named operator confirmed that the host is off.
	EvidenceOperator Evidence = "confirmed-by-operator"
	// EvidenceUnfenced means that the cluster has `fencing: none`, and behaves as it would with
	// etcd.
	EvidenceUnfenced Evidence = "unfenced"
	// EvidenceRestored means that the witnesses were restored from a backup, so the previous
	// primary is unknown.
	EvidenceRestored Evidence = "restored"
	// EvidenceWithdrawn means that every corosync node that lost the quorum vote has answered its
	// NACK or is certainly gone.
	EvidenceWithdrawn Evidence = "withdrawn"
)

// ConfirmsPowerOff reports whether the evidence shows that a fence device read the power as Off.
func (g Evidence) ConfirmsPowerOff() bool { return g == EvidenceObservedOff || g == EvidenceFeedsOff }

// IsFromDevice reports whether a fence device gives the evidence, by a power-off or a storage fence.
func (g Evidence) IsFromDevice() bool { return g.ConfirmsPowerOff() || g == EvidenceStorage }

// Inventory is the replicated state of all hosts. Fencing and the DNS names of hosts are based on
// it.
type Inventory struct {
	*entry.Log
	Config Config

	// Placements maps each host to the cluster member that runs on it. A host has only one member,
	// because a power-off for one cluster would otherwise affect another. Lease clusters may share
	// a host, in which case the map holds the first member.
	//
	// Package cluster replaces the map with each configuration. It is never modified in place.
	Placements map[string]Placement

	// WitnessLocations is sorted by witness. It is replaced, never modified.
	WitnessLocations []WitnessLocation
	// LocationIndex is the index of the last entry that reported a new location of a host or a
	// witness, or 0.
	LocationIndex uint64

	hosts           kv.Map[string, *HostState] // hosts contains only the hosts about which anything is known.
	configuredHosts []Host
	hostSpec        map[string]*Host // hostSpec is keyed by name. It is replaced, never modified.
	// HostsByAddress maps IP addresses to host names. It is replaced, never modified.
	HostsByAddress map[string]string

	// awaitingPowerOn indexes the hosts with a scheduled automatic power-on. It is not part of a
	// snapshot.
	awaitingPowerOn kv.Map[string, struct{}]
	// fenced indexes the hosts that are marked as fenced. It is not part of a snapshot either.
	fenced kv.Map[string, struct{}]
}

// Config looks up configured hosts and devices by name. Its methods return nil for an unknown name.
type Config interface {
	Host(name string) *Host
	Device(name string) *Device
}

// Placement names a member of a cluster.
type Placement struct{ Cluster, Member string }

// Tx is the transaction in which one log entry changes the Inventory.
type Tx struct {
	*entry.Tx
	State *Inventory
}

// IndexHosts builds the lookup tables by name and by address for the configured hosts.
func (s *Inventory) IndexHosts(hosts []Host) {
	s.configuredHosts = hosts
	s.HostsByAddress = make(map[string]string, len(hosts))
	s.hostSpec = make(map[string]*Host, len(hosts))
	for i := range hosts {
		h := &hosts[i]
		s.hostSpec[h.Name] = h
		for _, addr := range h.Addresses {
			s.HostsByAddress[addr] = h.Name
			if canonical := CanonicalAddress(addr); canonical != "" {
				s.HostsByAddress[canonical] = h.Name
			}
		}
	}
}

// Load fills the inventory with the host states from a snapshot.
func (s *Inventory) Load(hosts []*HostState) error {
	if err := entry.LoadMap(&s.hosts, "host", hosts, func(h *HostState) string { return h.Name }); err != nil {
		return err
	}
	for _, h := range hosts {
		s.indexHostState(h)
	}
	return nil
}

// HostStates returns the states of the hosts about which anything is known, keyed by name.
func (s *Inventory) HostStates() kv.Map[string, *HostState] { return s.hosts }

// SetHost stores the state of a host. Stored states are immutable, so h must be a modified copy.
func (tx Tx) SetHost(h *HostState) {
	tx.State.hosts = tx.State.hosts.Set(h.Name, h)
	tx.State.indexHostState(h)
}

// indexHostState updates the indexes for the new state of a host.
func (s *Inventory) indexHostState(h *HostState) {
	s.indexPowerOn(h)
	if h.Fenced {
		s.fenced = s.fenced.Set(h.Name, struct{}{})
	} else {
		s.fenced = s.fenced.Delete(h.Name)
	}
}

// IsFencedIndexValid reports whether the index behind [Inventory.FencedAddresses] has exactly the
// fenced hosts. It visits all hosts, and is meant for the simulator.
func (s *Inventory) IsFencedIndexValid() bool {
	count := 0
	for name, h := range s.hosts.All() {
		if _, isIndexed := s.fenced.Get(name); isIndexed != h.Fenced {
			return false
		} else if isIndexed {
			count++
		}
	}
	return count == s.fenced.Len()
}

// Configure drops the state that a new configuration invalidates: removed hosts, and the reports
// about removed or changed devices. before is the previous configuration.
func (tx Tx) Configure(before Config) {
	for name := range tx.State.hosts.All() {
		if tx.State.hostSpec[name] == nil {
			tx.State.hosts = tx.State.hosts.Delete(name)
			tx.State.indexHostState(&HostState{Name: name})
		}
	}
	tx.dropOutdatedPaths(before)
	tx.dropOutdatedTrust(before)
	tx.dropOutdatedLocations(before)
}

// Restore drops the observations of the old witnesses after a restore from a backup, and cancels
// automatic power-ons. A host stays marked as fenced until it is seen powered on. Unfinished
// power-offs are kept, because their devices could otherwise confirm a host that can still write.
func (tx Tx) Restore() {
	tx.State.WitnessLocations = nil
	for _, h := range tx.State.hosts.All() {
		next := *h
		next.Signals = nil
		next.FencePaths = nil
		next.Trust = h.unfinishedStops()
		next.Location = Location{}
		next.PowerOn = AutoPowerOn{} // An operator may have requested a power-off after the backup.
		if h.IsBlocklisted() {
			next.Blocklist = BlocklistUnconfirmed // The host may have been unblocked after the backup.
		}
		tx.SetHost(&next)
	}
}

// DropReportsOf discards what a removed witness has reported about the hosts. The witness would
// otherwise count forever as able to fence them, or as able to reach them. Its overload signals stay
// valid until they expire, because they protect a host from a needless power-off (safety rule 10).
func (tx Tx) DropReportsOf(witness string) {
	for _, h := range tx.State.hosts.All() {
		next := *h
		next.Signals = slices.DeleteFunc(slices.Clone(h.Signals), func(s Signal) bool {
			return s.Witness == witness && !IsOverloadSignal(s.Kind)
		})
		next.FencePaths = slices.DeleteFunc(slices.Clone(h.FencePaths), func(p FencePath) bool {
			return p.Witness == witness
		})
		if len(next.Signals) < len(h.Signals) || len(next.FencePaths) < len(h.FencePaths) {
			tx.SetHost(&next)
		}
	}
}

// Host returns the state of the named host. It returns an empty state, never nil, if nothing is
// known about the host.
func (s *Inventory) Host(name string) *HostState {
	if h, ok := s.hosts.Get(name); ok {
		return h
	}
	return &HostState{Name: name}
}

// HostSpec returns the configuration of the named host, or nil.
func (s *Inventory) HostSpec(name string) *Host { return s.hostSpec[name] }

// HostByAddress returns the name of the configured host that has this IP address.
func (s *Inventory) HostByAddress(ip string) (string, bool) {
	h, ok := s.HostsByAddress[ip]
	return h, ok
}

// MemberOn returns the cluster and the member that run on a host.
func (s *Inventory) MemberOn(host string) (cluster, member string, ok bool) {
	m, ok := s.Placements[host]
	return m.Cluster, m.Member, ok
}

// HostAddresses returns the configured addresses of a host. The caller must not modify the slice.
func (s *Inventory) HostAddresses(name string) []string {
	if h := s.hostSpec[name]; h != nil {
		return h.Addresses
	}
	return nil
}

// FencedAddresses returns the addresses of all fenced hosts. DNS must never return these addresses.
func (s *Inventory) FencedAddresses() []netip.Addr {
	var out []netip.Addr
	for name := range s.fenced.All() {
		for _, text := range s.HostAddresses(name) {
			if addr, err := netip.ParseAddr(text); err == nil {
				out = append(out, addr.Unmap())
			}
		}
	}
	return out
}

// MarkPoweredOn clears the Fenced mark, so that the host may appear in DNS and its member may be
// promoted again. A storage fence remains in place.
func (tx Tx) MarkPoweredOn(host string) {
	h := *tx.State.Host(host)
	if !h.Fenced || tx.KeepStorageFence(host) {
		return
	}
	h.Fenced = false
	tx.SetHost(&h)
	// DNSIndex is the last entry that changed a DNS answer.
	tx.State.DNSIndex = tx.Entry.Index
}
