package valkey

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// upstream is the source that Follow last set or accepted.
type upstream struct {
	run     string // The run_id of the local server at that time.
	target  string // Host and port, as given to REPLICAOF.
	history string // The replication ID that the replica last had from that source.
	// parkedByAgent means that the agent has ended the replication from that source.
	parkedByAgent bool
}

// divergence records that a replica's data may differ from the primary's although its offset does
// not show it. Only a full synchronization repairs that.
type divergence struct {
	reason    string // Empty if the replica has not diverged.
	ownWrites bool   // The replica may have writes that no other member has.
	resyncing bool   // Follow has requested a full synchronization.
}

// observe compares a state with the previous one, and records what an administrator has changed.
// It reports whether the server was restarted as a primary.
func (s *server) observe(st state) (restartedAsPrimary bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.isPrimary() && s.knownRun != "" && s.knownRun != st.run() {
		return true
	}
	var before state
	if s.last != nil && s.last.run() == st.run() {
		before = *s.last
	}
	s.knownRun = st.run()
	s.last = &st

	if st.isPrimary() {
		s.observePrimary(before, st)
	} else {
		s.observeReplica(before, st)
	}
	if now := st.live(); now.history == s.strayHistory && now.offset > max(st.previous().offset, 1) {
		s.divergence = divergence{reason: "the server accepted writes after a manual REPLICAOF NO ONE", ownWrites: true}
	}
	if !st.isApplyBlocked() {
		s.blockedSince = time.Time{}
	} else if s.blockedSince.IsZero() {
		s.blockedSince = time.Now()
	}
	return false
}

// observePrimary requires s.mu. The state before is empty at the first observation of a process.
func (s *server) observePrimary(before, st state) {
	if before.info["role"] == "slave" && !s.promoted {
		s.strayHistory = st.live().history
	}
	// After DEBUG CHANGE-REPL-ID, connected replicas keep counting under the old ID.
	sameReplicas := before.hasOnlineReplica() && before.syncCount() == st.syncCount()
	if before.isPrimary() && sameReplicas && before.live().history != st.live().history {
		s.staleReplicas = true
	}
}

// observeReplica requires s.mu. The state before is empty at the first observation of a process.
func (s *server) observeReplica(before, st state) {
	s.staleReplicas = false
	if st.isLinkUp() && s.upstream.target == st.target() {
		s.upstream.history = st.live().history
		if s.divergence.resyncing {
			s.divergence = divergence{}
		}
	}
	const failures = "unexpected_error_replies"
	switch {
	case st.isLoading():
	case mayHaveAcceptedWrites(before, st):
		s.divergence = divergence{reason: "the server may have accepted writes while replica-read-only was no", ownWrites: true}
	case before.info != nil && st.info.number(failures) > before.info.number(failures):
		s.divergence = divergence{reason: "the server failed to execute a replicated command (see the server's log)"}
	case s.hasForeignSource(st) && s.upstream.history != "" && s.upstream.history != st.live().history:
		s.divergence = divergence{reason: fmt.Sprintf("the server has replicated from %s, which is not a member of the cluster", st.target()), ownWrites: true}
	}
}

// mayHaveAcceptedWrites reports whether a replica was writable while its data changed. The server
// counts replicated and direct writes together, so any change is suspect.
func mayHaveAcceptedWrites(before, st state) bool {
	wasWritable := !before.isPrimary() && before.isWritable()
	if !st.isWritable() && !wasWritable {
		return false
	}
	if st.hasLostData() {
		return false
	}
	const changes, saves = "rdb_changes_since_last_save", "rdb_saves"
	return st.info.number(changes) != before.info.number(changes) || st.info.number(saves) != before.info.number(saves)
}

// hasForeignSource reports whether a replica is connected to a server that is not a member.
// It requires s.mu.
func (s *server) hasForeignSource(st state) bool {
	return st.isLinkUp() && s.hasForeignTarget(st)
}

// hasForeignTarget is like hasForeignSource, whether or not the link is up. It requires s.mu.
func (s *server) hasForeignTarget(st state) bool {
	if s.cluster == nil || len(s.cluster.Peers) == 0 {
		return false
	}
	if st.isParked() || s.upstream.target == st.target() {
		return false
	}
	return !slices.ContainsFunc(s.cluster.Peers, func(e api.Endpoint) bool { return s.targetsMember(st, e) })
}

// targetsMember reports whether a replica is configured to replicate from a member. It requires s.mu.
func (s *server) targetsMember(st state, e api.Endpoint) bool {
	return s.isMemberAt(st, e, st.sourceAddress(), uint16(st.info.number("master_port")))
}

// wasRedirected reports whether an administrator has changed the source of a replica.
// It requires s.mu.
func (s *server) wasRedirected(st state) bool {
	if s.upstream.run == st.run() {
		return s.upstream.target != st.target()
	}
	return s.hasForeignTarget(st)
}

// wasStoppedByAdministrator reports whether somebody other than the agent has parked a healthy
// replica. It requires s.mu.
func (s *server) wasStoppedByAdministrator(st state) bool {
	needsRepair := s.upstream.parkedByAgent || s.divergence.reason != ""
	return st.isParked() && s.wasRedirected(st) && !needsRepair
}

// recordParking is called before the agent parks the server.
func (s *server) recordParking() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream.parkedByAgent = true
}

// disconnectStaleReplicas makes replicas adopt the primary's new replication ID. Until they do,
// their positions cannot be compared with the primary's, and a switchover cannot complete.
func (s *server) disconnectStaleReplicas(ctx context.Context, st state) {
	s.mu.Lock()
	stale := s.staleReplicas
	s.mu.Unlock()
	if !stale || s.members().Maintenance {
		return
	}
	if err := s.control.do(ctx, st.run(), command{"CLIENT", "KILL", "TYPE", "replica"}); err != nil {
		return // The next Status tries again.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staleReplicas = false
}
