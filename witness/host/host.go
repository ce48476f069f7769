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

// Site is a place that can fail as a whole.
type Site struct {
	Name         string `json:"name" yaml:"name"`
	Region       string `json:"region,omitempty" yaml:"region,omitempty"`
	Jurisdiction string `json:"jurisdiction,omitempty" yaml:"jurisdiction,omitempty"`
	// Networks are those of the clients there. Pools with the choice "network" send them to targets near by.
	Networks []string `json:"networks,omitempty" yaml:"networks,omitempty"`
}

// Device is something that can switch a host's power: a BMC, an outlet.
type Device struct {
	Name      string            `json:"name" yaml:"name"`
	Driver    string            `json:"driver" yaml:"driver"`
	PowerFeed string            `json:"power_feed,omitempty" yaml:"power_feed,omitempty"` // that the device itself is powered by; for warnings
	Site      string            `json:"site,omitempty" yaml:"site,omitempty"`             // through which it is reached; see SiteFor
	Settings  map[string]string `json:"settings,omitempty" yaml:"settings,omitempty"`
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

// Host is a machine that members of clusters run on.
type Host struct {
	Name      string      `json:"name" yaml:"name"`
	Site      string      `json:"site,omitempty" yaml:"site,omitempty"`
	Addresses []string    `json:"addresses" yaml:"addresses"`
	Fence     []FenceStep `json:"fence,omitempty" yaml:"fence,omitempty"`

	// NATAddresses lists the NAT gateways and proxies through which the host calls the witnesses, as addresses
	// or networks. They are never probed or published in DNS, and several hosts may share them.
	NATAddresses []string `json:"nat_addresses,omitempty" yaml:"nat_addresses,omitempty"`

	// For the map. One of each list is enough for the host.
	PowerFeeds []string `json:"power_feeds,omitempty" yaml:"power_feeds,omitempty"` // of power
	Uplinks    []string `json:"uplinks,omitempty" yaml:"uplinks,omitempty"`         // switches, lines or providers through which it is reached
}

// FenceStep puts a device into a fencing level. Levels are tried in ascending
// order; all devices of a level must succeed for the level to succeed.
type FenceStep struct {
	Level  int    `json:"level" yaml:"level"`
	Device string `json:"device" yaml:"device"`
}

// FenceLevels returns the numbers of the fencing levels of a host, ascending.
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

// HostState is what the witnesses know of one host.
type HostState struct {
	Name          string       `json:"name"`
	Fenced        bool         `json:"fenced,omitempty"`    // proven or confirmed off, and not seen on since
	FencedAt      entry.Time   `json:"fenced_at,omitempty"` // cluster time of the proof
	FencedIndex   uint64       `json:"proof,omitempty"`     // entry of the proof
	Evidence      Evidence     `json:"grade,omitempty"`
	Signals       []Signal     `json:"signals,omitempty"` // by kind and witness
	PowerOffTimes []entry.Time `json:"offs,omitempty"`    // when power-offs of it began, the latest ones

	FencePaths        []FencePath     `json:"paths,omitempty"` // by device and witness
	PowerOffDurations []time.Duration `json:"took,omitempty"`  // how long the latest proven power-offs took

	Trust []DeviceTrust `json:"trust,omitempty"` // by device

	// SignOfLife describes the first sign of life since the proof that a power-on by Quorate does
	// not explain. It outlasts Fenced, and only the next proof clears it.
	SignOfLife message.Message `json:"running,omitzero"`
	// SignOfLifeIndex is the entry that recorded Running. Evidence from before it is out of date.
	SignOfLifeIndex uint64 `json:"running_index,omitempty"`

	PowerOn AutoPowerOn `json:"power_on,omitzero"`
}

// IsOff reports whether the host was reported off and nothing has contradicted that since.
func (h *HostState) IsOff() bool { return h.Fenced && h.SignOfLife == message.None }

// Evidence says how a holder is known to be gone.
type Evidence string

// The grades. All but EvidenceUnknown may end an epoch; which of the others do is
// policy.
const (
	EvidenceUnknown         Evidence = "unknown"
	EvidenceClean           Evidence = "clean"                 // the holder gave the key up itself
	EvidenceObservedOff     Evidence = "observed-off"          // its power state was read back as off
	EvidenceFeedsOff        Evidence = "feeds-off"             // all its power feeds were read back as off
	EvidenceSelfFenced      Evidence = "self-fenced"           // its watchdog was known to be armed and has had time to reset it
	EvidenceSyncReplication Evidence = "sync-replication"      // it cannot acknowledge a commit without the standby that succeeds it
	EvidenceAssumed         Evidence = "assumed"               // it is assumed, not known, to have stopped when its lease expired
	EvidenceOperator        Evidence = "confirmed-by-operator" // a named person said so
	EvidenceUnfenced        Evidence = "unfenced"              // fencing: none, as in etcd
	EvidenceRestored        Evidence = "restored"              // the witnesses were restored: who held it is not known
	EvidenceWithdrawn       Evidence = "withdrawn"             // a corosync vote: every loser has answered its NACK or is surely gone
)

// ConfirmsPowerOff says whether a fence result of this grade is a proof.
func (g Evidence) ConfirmsPowerOff() bool { return g == EvidenceObservedOff || g == EvidenceFeedsOff }

// Inventory is what the witnesses know of all hosts. Everything that is powered off, or named in DNS, stands on it.
type Inventory struct {
	*entry.Log
	Config Config

	// Placements has the member of a cluster that runs on each host: the first, where leases share it. Else a power-off for one cluster would hit
	// another. The room of the clusters replaces it with each configuration; it is never changed.
	Placements map[string]Placement

	hosts          kv.Map[string, *HostState] // only those of which anything is known
	declared       []Host
	hostSpec       map[string]*Host  // replaced, never changed
	HostsByAddress map[string]string // address → host; replaced, never changed

	awaitingPowerOn kv.Map[string, struct{}] // index of hosts; not part of a snapshot
}

// Config finds what is declared, or returns nil.
type Config interface {
	Host(name string) *Host
	Device(name string) *Device
}

// Placement names a member of a cluster.
type Placement struct{ Cluster, Member string }

// Tx is an entry that changes hosts.
type Tx struct {
	*entry.Tx
	State *Inventory
}

// IndexHosts makes the look-up tables for the hosts of a configuration.
func (s *Inventory) IndexHosts(hosts []Host) {
	s.declared, s.HostsByAddress, s.hostSpec = hosts, make(map[string]string, len(hosts)), make(map[string]*Host, len(hosts))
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

// Load takes the hosts of a snapshot.
func (s *Inventory) Load(hosts []*HostState) error {
	if err := entry.LoadMap(&s.hosts, "host", hosts, func(h *HostState) string { return h.Name }); err != nil {
		return err
	}
	for _, h := range hosts {
		s.indexPowerOn(h)
	}
	return nil
}

// HostStates returns the hosts of which anything is known, by name.
func (s *Inventory) HostStates() kv.Map[string, *HostState] { return s.hosts }

// SetHost publishes a changed copy of a host.
func (tx Tx) SetHost(h *HostState) {
	tx.State.hosts = tx.State.hosts.Set(h.Name, h)
	tx.State.indexPowerOn(h)
}

// Configure forgets what a new configuration makes void.
func (tx Tx) Configure(before Config) {
	for name := range tx.State.hosts.All() {
		if tx.State.hostSpec[name] == nil {
			tx.State.hosts = tx.State.hosts.Delete(name)
			tx.State.indexPowerOn(&HostState{Name: name})
		}
	}
	tx.dropPaths(before)
	tx.dropTrust(before)
}

// Restore forgets what the witnesses of before have seen. "Fenced" stays until the host is seen on.
func (tx Tx) Restore() {
	for _, h := range tx.State.hosts.All() {
		next := *h
		next.Signals, next.FencePaths, next.Trust = nil, nil, nil
		next.PowerOn = AutoPowerOn{} // An operator may have requested a power-off after the backup.
		tx.SetHost(&next)
	}
}

// Host returns what is known of the host called name; never nil.
func (s *Inventory) Host(name string) *HostState {
	if h, ok := s.hosts.Get(name); ok {
		return h
	}
	return &HostState{Name: name}
}

// HostSpec returns the declared host called name, or nil.
func (s *Inventory) HostSpec(name string) *Host { return s.hostSpec[name] }

// HostByAddress returns the name of the declared host with this IP address.
func (s *Inventory) HostByAddress(ip string) (string, bool) {
	h, ok := s.HostsByAddress[ip]
	return h, ok
}

// MemberOn returns the cluster and the member that run on a host.
func (s *Inventory) MemberOn(host string) (cluster, member string, ok bool) {
	m, ok := s.Placements[host]
	return m.Cluster, m.Member, ok
}

// HostAddresses returns the declared addresses of a host; they must not be changed.
func (s *Inventory) HostAddresses(name string) []string {
	if h := s.hostSpec[name]; h != nil {
		return h.Addresses
	}
	return nil
}

// FencedAddresses returns the addresses of all hosts that are proven off. DNS gives none of them.
func (s *Inventory) FencedAddresses() []netip.Addr {
	var out []netip.Addr
	for i := range s.declared {
		if h := &s.declared[i]; s.Host(h.Name).Fenced {
			for _, text := range h.Addresses {
				if addr, err := netip.ParseAddr(text); err == nil {
					out = append(out, addr.Unmap())
				}
			}
		}
	}
	return out
}

// MarkPoweredOn ends the mark "fenced": the host may be named and granted again.
func (tx Tx) MarkPoweredOn(host string) {
	h := *tx.State.Host(host)
	if !h.Fenced {
		return
	}
	h.Fenced = false
	tx.SetHost(&h)
	tx.State.DNSIndex = tx.Entry.Index
}
