package valkey

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
)

const (
	// defaultMaxLag replaces `min-replicas-max-lag 0`, which would disable min-replicas-to-write.
	defaultMaxLag = 2
	// maxReplicaSilence is the number of seconds after which a silent replica no longer counts,
	// whatever min-replicas-max-lag allows.
	maxReplicaSilence = 10
	// ackDelay is the time within which a healthy replica acknowledges an offset.
	ackDelay = 2 * time.Second
)

// replica is a connection that receives the replication stream, as its primary sees it.
type replica struct {
	host       string // The real source address if it is known, or else the announced one.
	port       uint16 // The port that the replica announces.
	connection string // The source address and port, if CLIENT LIST shows them.
	online     bool   // The full synchronization has finished.
	offset     uint64 // What the replica has acknowledged.
	lag        uint64 // Seconds since the last acknowledgement.
}

// replicas combines INFO, which has the offsets, with CLIENT LIST, which has the real addresses.
// INFO shows replica-announce-ip instead, and any server can announce a member's address.
func (st state) replicas() []replica {
	replicas := make([]replica, st.info.number("connected_slaves"))
	unmatched := slices.Clone(st.clients)
	match := func(r *replica, i int) {
		r.connection = unmatched[i]["addr"]
		r.host = cmp.Or(hostOf(r.connection), r.host)
		unmatched = slices.Delete(unmatched, i, i+1)
	}
	for i := range replicas {
		f := parseFields(st.info[fmt.Sprint("slave", i)], ",", "=")
		replicas[i] = replica{
			host:   f["ip"],
			port:   uint16(f.number("port")),
			online: f["state"] == "online",
			offset: f.number("offset"),
			lag:    f.number("lag"),
		}
		if at := slices.IndexFunc(unmatched, func(c fields) bool { return sameHost(hostOf(c["addr"]), f["ip"]) }); at >= 0 {
			match(&replicas[i], at)
		}
	}
	for i := range replicas { // Both lists are in the order in which the replicas connected.
		if replicas[i].connection == "" && len(unmatched) > 0 {
			match(&replicas[i], 0)
		}
	}
	return replicas
}

func (st state) hasOnlineReplica() bool {
	return slices.ContainsFunc(st.replicas(), func(r replica) bool { return r.online })
}

// splitReplicas returns the replicas that are members, and the others that WAIT or
// min-replicas-to-write can count. A backup with `redis-cli --rdb` is in neither list, because it
// never comes online. It requires s.mu.
func (s *server) splitReplicas(st state) (members, others []replica) {
	for _, r := range st.replicas() {
		switch {
		case !r.online:
		case s.isMember(st, r):
			members = append(members, r)
		case r.offset > 0 || r.lag <= st.settings.number("min-replicas-max-lag"):
			others = append(others, r)
		}
	}
	return members, others
}

// isMember requires s.mu.
func (s *server) isMember(st state, r replica) bool {
	if s.cluster == nil {
		return false
	}
	for _, e := range s.cluster.Peers {
		// A member may connect from another address or announce another port. Its own server then
		// confirms the connection.
		if p := s.peers[e.Member]; p != nil && r.connection != "" && p.state.source["laddr"] == r.connection {
			return true
		}
		if s.isMemberAt(st, e, r.host, r.port) {
			return true
		}
	}
	return false
}

func (s *server) warnOfOtherReplicas(st state, r *report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.Synchronous || s.cluster == nil || len(s.cluster.Peers) == 0 {
		return
	}
	_, others := s.splitReplicas(st)
	for _, other := range others {
		r.warn("replication is not synchronous, because the replica at %s is not a member of the cluster. "+
			"That replica can acknowledge writes but cannot be promoted. Add it to the cluster or disconnect it", net.JoinHostPort(other.host, fmt.Sprint(other.port)))
	}
}

// syncTracker decides whether a member has every acknowledged write. While the primary waits for a
// replica and all replicas are members, that holds for each new write. The tracker records the
// offset at which those conditions began, and requires a member to reach it.
type syncTracker struct {
	generation uint64 // Changes with SetAlone, which invalidates observations from before.
	required   point  // Empty unless the conditions held at the last observation.

	// The conditions may also have been interrupted between two observations, by CONFIG SET or by a
	// replica that has left again. A member must then reach the offset suspect within ackDelay.
	events       [2]uint64
	suspect      uint64
	suspectSince time.Time
}

func (s *server) syncGeneration() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sync.generation
}

// updateSync returns the state of synchronous replication. The generation is from before st was read.
func (s *server) updateSync(st state, generation uint64) driver.SyncState {
	s.mu.Lock()
	defer s.mu.Unlock()
	members, others := s.splitReplicas(st)
	hasMember := func(matches func(replica) bool) bool { return slices.ContainsFunc(members, matches) }
	_, waits := st.info["min_slaves_good_slaves"]
	verifiable := waits && len(others) == 0 && generation == s.sync.generation
	s.sync.update(st, verifiable, time.Now())

	maxLag := min(st.settings.number("min-replicas-max-lag"), maxReplicaSilence)
	rejectsWrites := st.info.number("min_slaves_good_slaves") < st.settings.number("min-replicas-to-write")
	switch {
	case !waits && hasMember(func(r replica) bool { return r.lag <= 1 && r.offset > 0 }):
		return driver.SyncRejoined
	case !waits:
		return driver.SyncAlone
	case rejectsWrites, !hasMember(func(r replica) bool { return r.lag <= maxLag }):
		return driver.SyncStalled
	case verifiable && hasMember(func(r replica) bool { return r.offset >= s.sync.required.offset }):
		return driver.InSync
	}
	return driver.SyncCatchingUp
}

func (t *syncTracker) update(st state, verifiable bool, now time.Time) {
	live := st.live()
	events := [2]uint64{st.calls("config|set"), st.syncCount()}
	if !verifiable {
		*t = syncTracker{generation: t.generation}
		return
	}
	if t.required.history != live.history {
		*t = syncTracker{generation: t.generation, required: live, events: events}
		return
	}
	if t.suspect != 0 && now.Sub(t.suspectSince) >= ackDelay {
		t.required.offset = t.suspect
		t.suspect = 0
	}
	if t.suspect == 0 && t.events != events {
		t.events = events
		t.suspect = live.offset
		t.suspectSince = now
	}
}

func (s *server) resetSync() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sync = syncTracker{generation: s.sync.generation + 1}
}

// SetAlone sets min-replicas-to-write. Clients see in INFO whether it is set, and so know whether
// they have to WAIT.
func (s synchronous) SetAlone(ctx context.Context, alone bool) error {
	s.resetSync()
	defer s.resetSync()
	if alone {
		return s.control.do(ctx, anyRun, command{"CONFIG", "SET", "min-replicas-to-write", 0})
	}
	st, err := s.readState(ctx)
	if err != nil {
		return err
	}
	maxLag := cmp.Or(st.settings.number("min-replicas-max-lag"), defaultMaxLag)
	return s.control.do(ctx, anyRun, command{"CONFIG", "SET", "min-replicas-to-write", 1, "min-replicas-max-lag", maxLag})
}
