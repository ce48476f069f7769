package valkey

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/api"
)

// upstream is the replication source that Follow last set or accepted.
type upstream struct {
	runID   string // runID is the run_id of the local server at that time.
	target  string // target is the host and port, as given to REPLICAOF.
	history string // history is the replication ID that the replica last had from that source.
	// parkedByAgent means that the agent has ended the replication from that source. A server is
	// parked when it is a replica of an address at which nothing can listen.
	parkedByAgent bool
}

// divergence records that a replica's data may differ from the primary's although its offset does
// not show it. Only a full synchronization repairs that.
type divergence struct {
	reason    string // reason is empty if the replica has not diverged.
	ownWrites bool   // ownWrites means that the replica may have writes that no other member has.
	resyncing bool   // resyncing means that Follow has requested a full synchronization.
}

// recordObservation compares a state with the previous one, and records changes that the agent did
// not make, such as a manual promotion or writes on a replica. If the server was restarted as a
// primary, it records nothing and returns true.
func (s *server) recordObservation(st serverState) (restartedAsPrimary bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.isPrimary() && s.knownRunID != "" && s.knownRunID != st.runID() {
		return true
	}
	var before serverState
	if s.last != nil && s.last.runID() == st.runID() {
		before = *s.last
	}
	s.knownRunID = st.runID()
	s.last = &st

	if st.isPrimary() {
		s.observePrimary(before, st)
	} else {
		s.observeReplica(before, st)
	}
	current := st.currentPoint()
	// manualPromotionID is the replication ID that a manual promotion has created. An offset beyond
	// the point of that promotion means that the server has accepted writes since.
	if current.history == s.manualPromotionID && current.offset > max(st.previousHistoryEnd().offset, 1) {
		s.divergence = divergence{reason: "the member accepted writes after a manual REPLICAOF NO ONE", ownWrites: true}
	}
	// blockedSince is when a paused replica was first seen not to apply the commands that it
	// receives.
	if !st.isApplyBlocked() {
		s.blockedSince = time.Time{}
	} else if s.blockedSince.IsZero() {
		s.blockedSince = time.Now()
	}
	return false
}

// observePrimary records a promotion that did not come from the agent, and a change of the
// replication ID that the replicas have missed. before is empty at the first observation of a
// process. The caller holds s.mu.
func (s *server) observePrimary(before, st serverState) {
	if before.info["role"] == "slave" && !s.promoted {
		s.manualPromotionID = st.currentPoint().history
	}
	// After DEBUG CHANGE-REPL-ID, connected replicas keep counting under the old ID.
	sameReplicas := before.hasOnlineReplica() && before.syncCount() == st.syncCount()
	if before.isPrimary() && sameReplicas && before.currentPoint().history != st.currentPoint().history {
		s.staleReplicas = true
	}
}

// observeReplica records when a replica's data may have diverged from the primary's, and clears the
// divergence after a full synchronization. before is empty at the first observation of a process.
// The caller holds s.mu.
func (s *server) observeReplica(before, st serverState) {
	s.staleReplicas = false
	if st.isLinkUp() && s.upstream.target == st.configuredSource() {
		s.upstream.history = st.currentPoint().history
		if s.divergence.resyncing {
			s.divergence = divergence{}
		}
	}
	const failures = "unexpected_error_replies"
	switch {
	case st.isLoading():
	case mayHaveAcceptedWrites(before, st):
		s.divergence = divergence{
			reason:    "the member was writable, because replica-read-only was set to `no`",
			ownWrites: true,
		}
	case before.info != nil && st.info.number(failures) > before.info.number(failures):
		s.divergence = divergence{reason: "the server failed to execute a replicated command (see the server's log)"}
	case s.hasForeignSource(st) && s.upstream.history != "" && s.upstream.history != st.currentPoint().history:
		s.divergence = divergence{
			reason: fmt.Sprintf("the server has replicated from %s, which is not a member of the cluster",
				st.configuredSource()),
			ownWrites: true,
		}
	}
}

// mayHaveAcceptedWrites reports whether a replica was writable while its data changed. The server
// counts replicated and direct writes together, so any change is suspect.
func mayHaveAcceptedWrites(before, st serverState) bool {
	wasWritable := !before.isPrimary() && before.isWritable()
	if !st.isWritable() && !wasWritable {
		return false
	}
	if st.hasLostData() {
		return false
	}
	const changes = "rdb_changes_since_last_save"
	const saves = "rdb_saves"
	hasChanged := st.info.number(changes) != before.info.number(changes)
	hasSaved := st.info.number(saves) != before.info.number(saves) // A save resets the count of changes.
	return hasChanged || hasSaved
}

// hasForeignSource reports whether a replica is connected to a server that is not a member. The
// caller holds s.mu.
func (s *server) hasForeignSource(st serverState) bool {
	return st.isLinkUp() && s.hasForeignTarget(st)
}

// hasForeignTarget reports whether a replica is configured to replicate from a server that is not a
// member, whether or not the link is up. It returns false while no other member is known. The
// caller holds s.mu.
func (s *server) hasForeignTarget(st serverState) bool {
	if s.cluster == nil || len(s.cluster.Peers) == 0 {
		return false
	}
	if st.isParked() || s.upstream.target == st.configuredSource() {
		return false
	}
	return !slices.ContainsFunc(s.cluster.Peers, func(e api.Endpoint) bool { return s.targetsMember(st, e) })
}

// targetsMember reports whether a replica is configured to replicate from the member e. The caller
// holds s.mu.
func (s *server) targetsMember(st serverState, e api.Endpoint) bool {
	return s.isMemberAt(st, e, st.sourceAddress(), uint16(st.info.number("master_port")))
}

// wasRedirected reports whether an operator has changed the source of a replica. If Follow has not
// run for this server process, any source outside the cluster counts. The caller holds s.mu.
func (s *server) wasRedirected(st serverState) bool {
	if s.upstream.runID == st.runID() {
		return s.upstream.target != st.configuredSource()
	}
	return s.hasForeignTarget(st)
}

// wasStoppedByOperator reports whether an operator, and not the agent, has parked a healthy
// replica. The caller holds s.mu.
func (s *server) wasStoppedByOperator(st serverState) bool {
	needsRepair := s.upstream.parkedByAgent || s.divergence.reason != ""
	return st.isParked() && s.wasRedirected(st) && !needsRepair
}

// recordParking is called before the agent parks the server, so that the stopped replication is not
// attributed to an operator.
func (s *server) recordParking() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.upstream.parkedByAgent = true
}

// disconnectStaleReplicas makes replicas adopt the primary's new replication ID. Until they do,
// their positions cannot be compared with the primary's, and a switchover cannot complete.
func (s *server) disconnectStaleReplicas(ctx context.Context, st serverState) {
	s.mu.Lock()
	stale := s.staleReplicas
	s.mu.Unlock()
	if !stale || s.clusterConfig().Maintenance {
		return
	}
	if err := s.control.execAll(ctx, st.runID(), command{"CLIENT", "KILL", "TYPE", "replica"}); err != nil {
		return // The next Status tries again.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.staleReplicas = false
}
