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
	// maxReplicaSilence is the number of seconds without an acknowledgment after which a replica no
	// longer counts, whatever min-replicas-max-lag allows.
	maxReplicaSilence = 10
	// ackDelay is the time within which a healthy replica acknowledges an offset.
	ackDelay = 2 * time.Second
)

// replica is a connection that receives the replication stream, as its primary sees it.
type replica struct {
	host       string // host is the real source address if it is known, or else the announced one.
	port       uint16 // port is the port that the replica announces.
	connection string // connection is the source address and port, if CLIENT LIST shows them.
	online     bool   // online means that the full synchronization has finished.
	offset     uint64 // offset is the last offset that the replica has acknowledged.
	lag        uint64 // lag is the number of seconds since the last acknowledgment.
}

// connectedReplicas returns the replicas of a primary. It combines INFO, which has the offsets,
// with CLIENT LIST, which has the real addresses. INFO shows replica-announce-ip instead, and any
// server can announce a member's address. Entries are paired by address first, and the rest by
// their order.
func (st serverState) connectedReplicas() []replica {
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
		hasAnnouncedAddress := func(c fields) bool { return sameHost(hostOf(c["addr"]), f["ip"]) }
		if at := slices.IndexFunc(unmatched, hasAnnouncedAddress); at >= 0 {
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

func (st serverState) hasOnlineReplica() bool {
	return slices.ContainsFunc(st.connectedReplicas(), func(r replica) bool { return r.online })
}

// splitReplicas returns the online replicas that are members, and the others that WAIT or
// min-replicas-to-write can count. A backup with `redis-cli --rdb` is in neither list, because it
// never comes online. The caller holds s.mu.
func (s *server) splitReplicas(st serverState) (members, others []replica) {
	for _, r := range st.connectedReplicas() {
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

// isMember reports whether a connected replica is a member of the cluster. The caller holds s.mu.
func (s *server) isMember(st serverState, r replica) bool {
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

// warnOfOtherReplicas adds a warning for each replica outside the cluster that could acknowledge
// the writes of a synchronous primary.
func (s *server) warnOfOtherReplicas(st serverState, r *report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.Synchronous || s.cluster == nil || len(s.cluster.Peers) == 0 {
		return
	}
	_, others := s.splitReplicas(st)
	for _, other := range others {
		r.addWarning("replica %s is outside the cluster, so replication is not synchronous. That replica can "+
			"acknowledge writes but cannot be promoted. A failover could lose those writes. Add the replica to the "+
			"cluster or disconnect it",
			net.JoinHostPort(other.host, fmt.Sprint(other.port)))
	}
}

// syncTracker decides whether a member has every acknowledged write. While the primary waits for a
// replica and all replicas are members, that holds for each new write. The tracker records the
// offset at which those conditions began, and requires a member to reach it.
type syncTracker struct {
	generation uint64 // generation changes with SetAlone, which invalidates earlier observations.
	// required is the point that a member must reach. It is empty unless the conditions held at the
	// last observation.
	required streamPoint
	// isReached is true once a member has been seen at required.
	isReached bool

	// The conditions may also have been interrupted between two observations, by CONFIG SET or by a
	// replica that has left again. events counts both causes. When it changes, suspect is set to
	// the current offset, which a member must then reach within ackDelay.
	events       [2]uint64
	suspect      uint64
	suspectSince time.Time
}

// syncGeneration returns the current generation. Status reads it before it queries the server, so
// that updateSync can detect a concurrent SetAlone.
func (s *server) syncGeneration() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sync.generation
}

// updateSync returns the state of synchronous replication on a primary, and the value of
// [driver.Status.SyncBypassed]. generation is the result of syncGeneration from before st was read.
//
// The result is [driver.InSync] only if the primary requires a replica, all replicas are members,
// and a member has reached the tracker's required offset. Otherwise a failover could lose
// acknowledged writes. The other results are:
//
//   - SyncRejoined: the primary requires no replica, but a member is keeping up. The agent then
//     calls SetAlone(false).
//   - SyncAlone: the primary requires no replica, and no member is keeping up.
//   - SyncStalled: the primary requires a replica, but too few respond. The agent then calls
//     SetAlone(true), once the witnesses agree.
//   - SyncCatchingUp: the primary requires a replica, but the conditions of InSync are not all met.
func (s *server) updateSync(st serverState, generation uint64) (state driver.SyncState, bypassed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	members, others := s.splitReplicas(st)
	hasMember := func(matches func(replica) bool) bool { return slices.ContainsFunc(members, matches) }
	// INFO has this field only while the primary requires a replica for writes.
	_, waits := st.info["min_slaves_good_slaves"]
	verifiable := waits && len(others) == 0 && generation == s.sync.generation
	s.sync.update(st, verifiable, time.Now())

	maxLag := min(st.settings.number("min-replicas-max-lag"), maxReplicaSilence)
	rejectsWrites := st.info.number("min_slaves_good_slaves") < st.settings.number("min-replicas-to-write")
	switch {
	case !waits && hasMember(func(r replica) bool { return r.lag <= 1 && r.offset > 0 }):
		return driver.SyncRejoined, false
	case !waits:
		return driver.SyncAlone, false
	case rejectsWrites, !hasMember(func(r replica) bool { return r.lag <= maxLag }):
		return driver.SyncStalled, !s.sync.isReached || s.sync.suspect != 0
	case verifiable && hasMember(func(r replica) bool { return r.offset >= s.sync.required.offset }):
		s.sync.isReached = true
		return driver.InSync, false
	}
	return driver.SyncCatchingUp, false
}

// update advances the offset that a member must reach. verifiable reports that the primary waits
// for a replica and that all replicas are members. The tracker starts over if that is not the case,
// or if the replication ID has changed.
func (t *syncTracker) update(st serverState, verifiable bool, now time.Time) {
	live := st.currentPoint()
	events := [2]uint64{st.commandCalls("config|set"), st.syncCount()}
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
		t.isReached = false
		t.suspect = 0
	}
	if t.suspect == 0 && t.events != events {
		t.events = events
		t.suspect = live.offset
		t.suspectSince = now
	}
}

// resetSync discards the tracker's state, and invalidates observations that are in progress.
func (s *server) resetSync() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sync = syncTracker{generation: s.sync.generation + 1}
}

// SetAlone implements [driver.Synchronous]. It sets min-replicas-to-write to 0 if alone is true, so
// that the primary accepts writes without a replica, and to 1 otherwise. Clients see in INFO
// whether the setting is on, and so know whether they have to WAIT.
func (s synchronous) SetAlone(ctx context.Context, alone bool) error {
	s.resetSync()
	defer s.resetSync()
	if alone {
		return s.control.execAll(ctx, anyRunID, command{"CONFIG", "SET", "min-replicas-to-write", 0})
	}
	st, err := s.readState(ctx)
	if err != nil {
		return err
	}
	maxLag := cmp.Or(st.settings.number("min-replicas-max-lag"), defaultMaxLag)
	return s.control.execAll(ctx, anyRunID, command{
		"CONFIG", "SET", "min-replicas-to-write", 1, "min-replicas-max-lag", maxLag,
	})
}
