package witness

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/service/availability"
	"github.com/quorate/quorate/witness/service/risklog"
	"github.com/quorate/quorate/witness/service/signoff"
	"github.com/quorate/quorate/witness/zone"
)

// State is the replicated state after some Raft log entry. It combines the states of all features.
// A State is immutable. It must not be copied, because its parts point to each other.
type State struct {
	entry.Log
	host.Inventory
	cluster.Registry
	pool.Table
	zone.Zones
	access.Directory
	membership.Roster
	secret.Keyring
	audit.Trail
	recovery.State
	Drills drill.State
	Alerts alert.State
	// Changes has the changes of the configuration that were subject to review.
	Changes change.State
	Risks   risklog.State

	Availability availability.State
	SignOffs     signoff.State
	Routing      routing.State

	Config *Config

	changes configChanges
	digest  uint64
}

// New returns the state before the first entry.
func New() *State {
	s := &State{Config: &Config{}}
	s.KV = kv.New()
	s.linkFeatures()
	return s
}

// linkFeatures sets the pointers through which each feature's state reads the configuration and the
// features that it depends on. Apart from [entry.Hooks], features know each other only through
// these pointers.
//
// It must be called after a State is copied or its Config is replaced. Otherwise the pointers would
// still refer to the previous state.
func (s *State) linkFeatures() {
	hosts := &s.Inventory
	hosts.Log = &s.Log
	hosts.Config = s.Config

	s.Registry.Inventory = hosts
	s.Registry.Config = s.Config
	s.Kinds = AllKinds
	s.AccessChecker = &s.Directory
	s.Policy = &s.State

	s.Table.Inventory = hosts
	s.Table.Config = s.Config

	s.Zones.Inventory = hosts
	s.Zones.Config = s.Config
	s.Sources = s

	s.Directory.Inventory = hosts
	s.Scopes = s

	s.Roster.Access = &s.Directory
	s.Roster.Log = &s.Log
	s.Trail.Log = &s.Log
	s.KeyUsers = s
	s.State.SetDependencies(&s.Registry, s.Config, &s.Directory)
	s.Drills.SetDependencies(&s.State, &s.Registry, s.Config)
}

// installConfig sets the configuration and rebuilds the lookup tables for its hosts and clusters.
func (s *State) installConfig(cfg *Config) {
	s.Config = cfg.Indexed()
	s.linkFeatures()
	s.Inventory.IndexHosts(s.Config.Hosts)
	s.Registry.IndexClusters(s.Config.Clusters)
	s.Registry.SetResidencies(s.Config.Residencies())
}

// Digest returns a rolling fingerprint of all entries applied so far. It is equal on two witnesses
// that applied the same log, and cheap enough to compare continuously.
func (s *State) Digest() uint64 { return s.digest }

// ChangedClusters returns the names of the clusters that may differ between old and s, or that
// exist in only one of them. Every write to a cluster's etcd keys counts as a change. The cost is
// proportional to the number of changed clusters.
func (s *State) ChangedClusters(old *State) iter.Seq[string] {
	return kv.Diff(old.ClusterStates(), s.ClusterStates())
}

// ChangedHosts is like [State.ChangedClusters] for the observed state of hosts. To detect changes
// of their configuration, compare ConfigVersion.
func (s *State) ChangedHosts(old *State) iter.Seq[string] {
	return kv.Diff(old.HostStates(), s.HostStates())
}

// SamePools reports whether the DNS pools are unchanged between the two states.
func (s *State) SamePools(o *State) bool { return s.Table.SamePools(&o.Table) }

// CheckInvariants checks the safety rules that are visible in the state next and in the step from
// prev to next. It returns one line for each violation. The simulator calls it after every entry.
func CheckInvariants(prev, next *State) []string {
	violations := cluster.CheckInvariants(&prev.Registry, &next.Registry)
	return append(violations, routing.CheckInvariants(&prev.Routing, &next.Routing, &next.Registry)...)
}

// SealedValues returns every value in the state that is encrypted with a data key. The result may
// also contain values that are not encrypted. An old data key is kept as long as one of these
// values needs it, so a value that is missing here could become impossible to decrypt.
func (s *State) SealedValues() (texts []string) {
	for _, settings := range s.Config.Settings() {
		texts = slices.AppendSeq(texts, maps.Values(settings))
	}
	for _, c := range s.Changes.All() {
		for _, version := range c.KeyVersions { // Only the prefix of a value determines its key.
			texts = append(texts, fmt.Sprintf("%s%d:", entry.SealedPrefix, version))
		}
	}
	if a := s.CA(); a != nil {
		texts = append(texts, a.Key, a.GossipKey)
	}
	for _, k := range s.ZoneKeys() {
		texts = append(texts, k.Private)
	}
	return texts
}

// CertificateStatus returns a short phrase that tells whether the owner of a certificate has
// connected since the certificate was issued, or why the owner cannot connect. witnesses lists the
// names of the current witnesses.
//
// For a principal, the result is approximate. Logins are recorded per principal and to the hour,
// not per certificate.
func (s *State) CertificateStatus(cert *membership.Certificate, witnesses []string) string {
	connected := false
	switch cert.Kind {
	case "witness":
		connected = slices.Contains(witnesses, cert.Name)
		if !connected && s.WitnessRemovalIndex(cert.Name) != 0 {
			return "removed"
		}
	case "qdevice":
		cluster := s.QnetdCluster(cert.Name)
		if cluster == nil {
			return "not configured"
		}
		// A corosync cluster has connected if it has ever had the vote, which starts its first
		// epoch, or if a node is connected now.
		connected = cluster.Epoch > 0 || cluster.Kind().Status(cluster).ConnectedMembers > 0
	default:
		p := s.Principal(cert.Name)
		if p == nil {
			return "not configured"
		}
		if p.Disabled {
			return "disabled"
		}
		connected = p.LastUsedHour > 0 && p.LastUsedHour >= cert.NotBefore/int64(time.Hour/time.Second)
	}
	if connected {
		return CertificateConnected
	}
	return "not connected yet"
}

// CertificateConnected is the only result of [State.CertificateStatus] that needs no attention from
// an operator.
const CertificateConnected = "has connected"
