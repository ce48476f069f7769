package sentinel

import (
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// endpoint is the address of a Redis server. The zero value stands for no server.
type endpoint struct {
	ip   string
	port uint16
}

func (e endpoint) isSet() bool { return e.ip != "" }

func (e endpoint) portText() string { return strconv.Itoa(int(e.port)) }

func (e endpoint) String() string { return net.JoinHostPort(e.ip, e.portText()) }

// eventText returns the address as it appears in an event.
func (e endpoint) eventText() string { return e.ip + " " + e.portText() }

// master is a cluster as Sentinel clients see it. Sentinel uses this term for a primary together
// with its replicas.
type master struct {
	name    string
	cluster *cluster.Cluster
	primary endpoint
	// replicas are healthy and follow the latest primary. downReplicas are the other members.
	// Neither list has the lease holder or a member on a fenced host.
	replicas, downReplicas []endpoint
	// linkedReplicas are those replicas that report that they replicate from the latest primary.
	linkedReplicas []endpoint
}

// describeMaster derives what clients are told about a cluster.
//
// The lease holder is named from the end of its promotion until it is released or fenced. An expired
// lease is not enough to withhold it, because it may be running in failsafe mode, and no other member
// can have been promoted.
func describeMaster(state *witness.State, c *cluster.Cluster) master {
	m := master{name: c.Spec.SentinelName, cluster: c}
	isReadable, leaseState := state.ReplicaFilter(c), lease.StateOf(c)
	for _, member := range c.Spec.Members {
		addresses := state.HostAddresses(member.Host)
		if len(addresses) == 0 || state.Host(member.Host).Fenced {
			continue
		}
		at, report := endpoint{addresses[0], member.Port}, leaseState.Replica(member.Name).Report
		switch {
		case member.Name == c.Primary:
			if member.Host == c.PrimaryHost && report.Primary {
				m.primary = at
			}
		case isReadable(member.Name):
			m.replicas = append(m.replicas, at)
			if report.Follows == leaseState.Latest.Epoch && report.LinkError == "" {
				m.linkedReplicas = append(m.linkedReplicas, at)
			}
		default:
			m.downReplicas = append(m.downReplicas, at)
		}
	}
	return m
}

func (m *master) countReplicas() int { return len(m.replicas) + len(m.downReplicas) }

// catalog lists the clusters that have a master name in one version of the configuration.
type catalog struct {
	config   *witness.Config
	names    []string          // names has the master names in sorted order.
	clusters map[string]string // clusters maps each master name to the name of its cluster.
}

// catalogOf returns the catalog of a state. It is rebuilt only when the configuration has changed.
func (s *Server) catalogOf(state *witness.State) *catalog {
	if cached := s.catalog.Load(); cached != nil && cached.config == state.Config {
		return cached
	}
	built := &catalog{config: state.Config, clusters: map[string]string{}}
	for name, c := range state.Clusters() {
		if c.Spec.Kind == lease.Name && c.Spec.SentinelName != "" {
			built.names = append(built.names, c.Spec.SentinelName)
			built.clusters[c.Spec.SentinelName] = name
		}
	}
	slices.Sort(built.names)
	s.catalog.Store(built)
	return built
}

// event is a message on one of Sentinel's channels.
type event struct{ cluster, channel, text string }

// eventSource derives events from consecutive confirmed states.
type eventSource struct {
	previous map[string]announcement // The key is the master name.
}

// announcement is what subscribers have been told about a master.
type announcement struct {
	primary  endpoint // primary is the latest primary, even if isDown is set.
	epoch    uint64   // epoch is the epoch of that primary.
	isDown   bool
	replicas []endpoint
}

// advance returns the events that lead from the previous call to the given masters.
//
// Nothing is published while a cluster has no primary. Any such event would make node-redis suspend
// all commands and poll once a second, which delays its move to the next primary.
func (source *eventSource) advance(masters []master) []event {
	var events []event
	next := make(map[string]announcement, len(masters))
	for _, m := range masters {
		before, isKnown := source.previous[m.name]
		if !m.primary.isSet() {
			before.isDown = true
			next[m.name] = before
			continue
		}
		next[m.name] = announcement{primary: m.primary, epoch: m.cluster.Epoch, replicas: m.replicas}
		if isKnown {
			events = append(events, m.eventsSince(before)...)
		}
	}
	source.previous = next
	return events
}

// eventsSince returns the events for a master that has a primary.
func (m *master) eventsSince(before announcement) []event {
	var events []event
	add := func(channel string, words ...string) {
		events = append(events, event{m.cluster.Name, channel, strings.Join(words, " ")})
	}
	// In an epoch that this witness has missed, another witness may have named another primary. The
	// clients must then be told to return, although the address looks unchanged.
	hasMoved := before.primary != m.primary || m.cluster.Epoch > before.epoch+1
	if hasMoved {
		old := before.primary
		if !old.isSet() {
			old = m.primary // This witness has seen no earlier primary. Clients use only the new address.
		}
		add("+switch-master", m.name, old.eventText(), m.primary.eventText())
	}
	if hasMoved || before.isDown {
		// node-redis does not subscribe to +switch-master, but it queries again after this event.
		add("-odown", "master", m.name, m.primary.eventText())
	}
	addForReplica := func(channel string, replica endpoint) {
		add(channel, "slave", replica.String(), replica.eventText(), "@", m.name, m.primary.eventText())
	}
	for _, replica := range m.replicas {
		if !slices.Contains(before.replicas, replica) {
			addForReplica("+slave", replica)
			addForReplica("+slave-reconf-done", replica) // go-redis reloads its replicas after this event.
		}
	}
	for _, replica := range before.replicas {
		if replica != m.primary && !slices.Contains(m.replicas, replica) {
			addForReplica("+sdown", replica)
		}
	}
	return events
}
