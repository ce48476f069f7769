package witness

import (
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/audit"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/secret"
	"github.com/quorate/quorate/witness/zone"
)

// State is all that the witnesses agree on after some entry: the states of all rooms. It is immutable, and must not be copied: its
// rooms point to each other.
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

	Config *Config

	changes configChanges
	digest  uint64
}

// New returns the state before the first entry.
func New() *State {
	s := &State{Config: &Config{}}
	s.KV = kv.New()
	s.wire()
	return s
}

// wire lets each room see those that it stands on, and the answers to what it asks of others. This is all that rooms know of
// each other, beside [Rooms].
func (s *State) wire() {
	hosts := &s.Inventory
	hosts.Log, hosts.Config = &s.Log, s.Config
	s.Registry.Inventory, s.Registry.Config, s.Kinds, s.AccessChecker = hosts, s.Config, AllKinds, &s.Directory
	s.Policy = &s.State
	s.Table.Inventory, s.Table.Config = hosts, s.Config
	s.Zones.Inventory, s.Zones.Config, s.Sources = hosts, s.Config, s
	s.Directory.Inventory, s.Scopes = hosts, s
	s.Roster.Access = &s.Directory
	s.Roster.Log, s.Trail.Log, s.KeyUsers = &s.Log, &s.Log, s
	s.State.SetDependencies(&s.Registry, s.Config, &s.Directory)
	s.Drills.SetDependencies(&s.State, &s.Registry, s.Config)
}

// declare makes the look-up tables for a new configuration.
func (s *State) declare(cfg *Config) {
	s.Config = cfg.Indexed()
	s.wire()
	s.Inventory.IndexHosts(s.Config.Hosts)
	s.Registry.IndexClusters(s.Config.Clusters)
}

// Digest is a rolling fingerprint of everything applied so far: equal on two
// witnesses that applied the same log, and cheap enough to compare always.
func (s *State) Digest() uint64 { return s.digest }

// ChangedClusters returns the names of the clusters that may differ from those of another state, or are in one of the two
// only. The cost follows their number. Each put of a cluster's keys changes it.
func (s *State) ChangedClusters(old *State) iter.Seq[string] {
	return kv.Diff(old.ClusterStates(), s.ClusterStates())
}

// ChangedHosts is the same for what is known of hosts. What is declared of them changes with ConfigVersion.
func (s *State) ChangedHosts(old *State) iter.Seq[string] {
	return kv.Diff(old.HostStates(), s.HostStates())
}

// SamePools says whether nothing about pools has changed from one state to another.
func (s *State) SamePools(o *State) bool { return s.Table.SamePools(&o.Table) }

// CheckInvariants checks the safety rules that can be seen in one state and in the step from prev to it. It returns one line for each
// fault; the simulator calls it after every entry.
func CheckInvariants(prev, next *State) []string {
	return cluster.CheckInvariants(&prev.Registry, &next.Registry)
}

// SealedValues returns all that is sealed with a data key, and may return more.
func (s *State) SealedValues() (texts []string) {
	for _, settings := range s.Config.Settings() {
		texts = slices.AppendSeq(texts, maps.Values(settings))
	}
	if a := s.CA(); a != nil {
		texts = append(texts, a.Key, a.GossipKey)
	}
	for _, k := range s.ZoneKeys() {
		texts = append(texts, k.Private)
	}
	return texts
}

// CertificateStatus says whether the owner of a certificate has come since it was signed, or why
// they cannot. Logins are known by principal and to the hour, not by certificate.
func (s *State) CertificateStatus(c *membership.Certificate, members []string) string {
	came := false
	switch c.Kind {
	case "witness":
		if came = slices.Contains(members, c.Name); !came && s.WitnessRemovalIndex(c.Name) != 0 {
			return "removed"
		}
	case "qdevice":
		cluster := s.QnetdCluster(c.Name)
		if cluster == nil {
			return "not configured"
		}
		came = cluster.Epoch > 0 || cluster.Kind().Status(cluster).ConnectedMembers > 0
	default:
		p := s.Principal(c.Name)
		if p == nil {
			return "not configured"
		}
		if p.Disabled {
			return "disabled"
		}
		came = p.LastUsedHour > 0 && p.LastUsedHour >= c.NotBefore/int64(time.Hour/time.Second)
	}
	if came {
		return CertificateConnected
	}
	return "not connected yet"
}

// CertificateConnected is the one standing that needs no look.
const CertificateConnected = "has connected"
