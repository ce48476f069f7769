package mariadb

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// noTimeout is 49 days in milliseconds, and serves as rpl_semi_sync_master_timeout. By default
// MariaDB silently stops waiting for a replica after 10 s.
const noTimeout = "4294967295"

// SetAlone implements [driver.Synchronous]. If alone is true, it switches semi-synchronous
// replication off, which releases all waiting commits. Otherwise it makes every commit wait for a
// replica without a timeout.
func (s *server) SetAlone(ctx context.Context, alone bool) error {
	st, err := s.queryLocalState(ctx)
	if err != nil {
		return err
	}
	if alone && !st.isSemiSyncEnabled() {
		return nil
	}
	if !alone && st.isSemiSyncStrict() {
		return nil
	}
	s.mu.Lock()
	s.syncTracker = syncTracker{}
	s.mu.Unlock()
	if alone {
		return s.execStatements(ctx, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
	}
	return s.execStatements(ctx,
		"SET GLOBAL rpl_semi_sync_master_timeout = "+noTimeout,
		"SET GLOBAL rpl_semi_sync_master_wait_no_slave = ON",
		"SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC",
		"SET GLOBAL rpl_semi_sync_master_enabled = ON")
}

// isSemiSyncEnabled reports whether the server, as a primary, is set to wait for a replica.
func (st serverState) isSemiSyncEnabled() bool {
	return st.vars["rpl_semi_sync_master_enabled"] == "ON"
}

// isSemiSyncStrict reports whether no commit can become visible before a replica has acknowledged
// it.
func (st serverState) isSemiSyncStrict() bool {
	neverGivesUp := st.vars["rpl_semi_sync_master_timeout"] == noTimeout &&
		st.vars["rpl_semi_sync_master_wait_no_slave"] == "ON"
	return st.isSemiSyncEnabled() && neverGivesUp && st.vars["rpl_semi_sync_master_wait_point"] == "AFTER_SYNC"
}

// querySemiSyncCounters returns the primary's semi-synchronous status variables, and the number of
// connection attempts by replicas.
func (s *server) querySemiSyncCounters(ctx context.Context) (row, error) {
	return queryNameValues(ctx, s.db, "SHOW GLOBAL STATUS WHERE Variable_name LIKE 'Rpl_semi_sync_master%' "+
		"OR Variable_name = 'Slave_connections'")
}

// syncTracker is the state that one status check of a primary passes on to the next.
type syncTracker struct {
	// verifiedFingerprint is the result of [syncFingerprint], and the number of semi-synchronous
	// replicas, at the time when a member had all commits and only members acknowledged. While both
	// stay the same, every later commit has waited for a member.
	verifiedFingerprint string
	// lastFingerprint is the result of [syncFingerprint] at the previous check.
	lastFingerprint string
	// acks counts the acknowledged commits. lastProgress is when acks last rose, or when no commit
	// was waiting.
	acks         string
	lastProgress time.Time
}

// syncFingerprint returns a value that changes whenever a commit may have been acknowledged without
// a member: a commit did not wait, waiting was switched off for a moment, or a replica connected,
// however briefly.
func syncFingerprint(st serverState, counters row, members []api.Endpoint) string {
	return fmt.Sprint(st.instance, members, []string{
		counters["Rpl_semi_sync_master_no_tx"], counters["Rpl_semi_sync_master_no_times"],
		counters["Slave_connections"],
	})
}

// reportSync adds the state of synchronous replication on a primary to its status, together with
// any warnings about it.
func (s *server) reportSync(ctx context.Context, st serverState, saved savedState, counters row, out *driver.Status) {
	s.mu.Lock()
	previousFingerprint := s.syncTracker.lastFingerprint
	s.mu.Unlock()
	state, warnings := s.checkSync(ctx, st, saved, counters, out.Unreplicated == "")
	out.Sync = state
	out.Warnings = append(out.Warnings, warnings...)

	alwaysWaits := st.isSemiSyncStrict() && !hasStoppedWaiting(counters)
	isUnchanged := syncFingerprint(st, counters, s.clusterConfig().Peers) == previousFingerprint
	out.SyncBypassed = state == driver.SyncStalled && !(alwaysWaits && isUnchanged)
}

// hasStoppedWaiting reports whether a primary's counters show that its commits do not wait for a
// replica. That is also the case after a timeout, although the setting is still on.
func hasStoppedWaiting(counters row) bool { return counters["Rpl_semi_sync_master_status"] != "ON" }

// checkSync returns the state of synchronous replication on a primary, and any warnings about it.
// complete is false if the replicas may lack writes that their positions do not show, because the
// primary's binary log has a gap.
//
// The result is [driver.InSync] only if commits wait without a timeout, only cluster members
// acknowledge them, and one member has every commit. Otherwise a failover could lose acknowledged
// commits. The members are not queried again while the fingerprint is unchanged. The other results
// are:
//
//   - SyncStalled: commits wait, but no replica acknowledges them. The agent then calls
//     SetAlone(true), once the witnesses agree.
//   - SyncAlone: commits do not wait, and no member is ready to acknowledge them.
//   - SyncRejoined: a member has caught up while commits do not wait, or the settings are not
//     strict. The agent then calls SetAlone(false).
//   - SyncCatchingUp: commits wait, but the conditions of InSync are not all met.
func (s *server) checkSync(
	ctx context.Context, st serverState, saved savedState, counters row, complete bool,
) (driver.SyncState, []string) {
	cluster := s.clusterConfig()
	s.mu.Lock()
	tracker := s.syncTracker
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.syncTracker = tracker
		s.mu.Unlock()
	}()
	acks := counters["Rpl_semi_sync_master_yes_tx"]
	idle := counters["Rpl_semi_sync_master_wait_sessions"] == "0"
	if tracker.acks != acks || idle {
		tracker.acks = acks
		tracker.lastProgress = time.Now()
	}
	clients, _ := strconv.Atoi(counters["Rpl_semi_sync_master_clients"]) // The server wrote the number.
	stuck := clients == 0 || hasStoppedWaiting(counters) || time.Since(tracker.lastProgress) >= s.SynchronousTimeout
	tracker.lastFingerprint = syncFingerprint(st, counters, cluster.Peers)
	// A replica that has disconnected may be the only one that had all commits.
	fingerprint := fmt.Sprint(tracker.lastFingerprint, clients)
	verifiedFingerprint := tracker.verifiedFingerprint
	tracker.verifiedFingerprint = ""
	switch {
	case st.isSemiSyncEnabled() && stuck:
		return driver.SyncStalled, nil
	case clients == 0:
		return driver.SyncAlone, nil
	case st.isSemiSyncStrict() && complete && fingerprint == verifiedFingerprint:
		tracker.verifiedFingerprint = fingerprint
		return driver.InSync, nil
	}
	survey := s.surveyReplicas(ctx, st, saved, cluster.Peers)
	warnings := survey.buildWarnings(clients)
	switch {
	case !st.isSemiSyncEnabled() && survey.caughtUp && complete:
		return driver.SyncRejoined, warnings
	case !st.isSemiSyncEnabled():
		return driver.SyncAlone, warnings
	case !st.isSemiSyncStrict() && cluster.Maintenance:
		return driver.SyncCatchingUp, append(warnings, "Replication is not synchronous because an "+
			"rpl_semi_sync_master_* setting was changed. The agent restores the setting when maintenance mode ends")
	case !st.isSemiSyncStrict():
		return driver.SyncRejoined, warnings // SetAlone restores the settings.
	case survey.caughtUp && survey.acknowledging >= clients && complete:
		tracker.verifiedFingerprint = fingerprint
		return driver.InSync, nil
	}
	return driver.SyncCatchingUp, warnings
}

// replicaSurvey is the result of querying the replicas that are connected to a primary.
type replicaSurvey struct {
	acknowledging int      // acknowledging counts the members that are connected as semi-synchronous replicas.
	caughtUp      bool     // caughtUp reports that one of those members has received every commit.
	unknown       []string // unknown has a warning for each connected member that could not be queried.
	nonMembers    []string // nonMembers lists the connected replicas that are not members.
}

// buildWarnings returns the warnings about members that could not be queried. clients is the
// primary's count of semi-synchronous replicas. If the members cannot account for that count, a
// further warning names the replicas outside the cluster.
func (f replicaSurvey) buildWarnings(clients int) []string {
	if clients <= f.acknowledging+len(f.unknown) || len(f.nonMembers) == 0 {
		return f.unknown
	}
	return append(f.unknown, "A replica outside the cluster can acknowledge commits in place of the cluster's own "+
		"replica. A failover could lose those commits. On each outside replica, set rpl_semi_sync_slave_enabled=OFF "+
		"and restart replication. Outside replicas: "+strings.Join(f.nonMembers, ", "))
}

// surveyReplicas finds out which connected replicas are members, acknowledge commits and have
// caught up. It queries the members themselves, because the primary knows only what it has sent,
// even to a replica that is frozen or cut off, and does not report which replicas acknowledge.
func (s *server) surveyReplicas(
	ctx context.Context, st serverState, saved savedState, peers []api.Endpoint,
) (survey replicaSurvey) {
	ctx, cancel := withPartialTimeout(ctx, time.Second)
	defer cancel()
	connected, _ := queryRows(ctx, s.db, "SHOW SLAVE HOSTS") // Without the list, no member is counted.
	// This position is newer than the counters, so it includes every commit that they count.
	now, err := queryState(ctx, s.db)
	if err != nil {
		return survey
	}
	want := parsePosition(formatLastGTIDs(now.appliedPosition()))
	states := make([]serverState, len(peers))
	errs := make([]error, len(peers))
	var queries sync.WaitGroup
	for i, peer := range peers {
		queries.Go(func() { states[i], errs[i] = s.awaitMember(ctx, peer, st, saved, want) })
	}
	queries.Wait()
	for _, replica := range connected {
		member := slices.IndexFunc(states, func(m serverState) bool {
			return m.vars["server_id"] == replica["Server_id"]
		})
		host := slices.IndexFunc(peers, func(p api.Endpoint) bool {
			return slices.Contains(p.Addresses, replica["Host"])
		})
		switch {
		case member >= 0 && states[member].isSemiSyncReplicaOf(st):
			survey.acknowledging++
			survey.caughtUp = survey.caughtUp || states[member].receivedPosition().Covers(want)
		case member >= 0: // This member replicates asynchronously, so it does not count.
		case host >= 0 && errs[host] != nil:
			survey.unknown = append(survey.unknown, fmt.Sprintf("Synchronous replication cannot be verified. The "+
				"agent cannot query the member %s with the account %s: %s",
				peers[host].Member, s.Replication.User, stableErrorText(errs[host])))
		default:
			survey.nonMembers = append(survey.nonMembers,
				fmt.Sprintf("%s (server_id %s)", replica["Host"], replica["Server_id"]))
		}
	}
	slices.Sort(survey.nonMembers)
	return survey
}

// isSemiSyncReplicaOf reports whether a replica is connected to the given primary in
// semi-synchronous mode.
func (st serverState) isSemiSyncReplicaOf(primary serverState) bool {
	return st.isIOThreadRunning() && st.semiSync && st.slaveStatus["Master_Server_Id"] == primary.vars["server_id"]
}

// awaitMember returns the state of another member. It waits up to 250 ms for that member to receive
// want, because commits may be in transit. It returns an error only if it obtained no state at all.
func (s *server) awaitMember(
	ctx context.Context, peer api.Endpoint, local serverState, saved savedState, want api.Position,
) (serverState, error) {
	db, err := s.cachedPeerConn(ctx, endpointAddress(peer), local, saved)
	if err != nil {
		return serverState{}, err
	}
	var last serverState
	waitCtx, cancel := withPartialTimeout(ctx, 250*time.Millisecond)
	defer cancel()
	err = pollUntil(waitCtx, func() (bool, error) {
		st, err := queryState(ctx, db)
		if err != nil {
			return false, err
		}
		status, err := queryNameValues(ctx, db, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_slave_status'")
		st.semiSync = status["Rpl_semi_sync_slave_status"] == "ON"
		last = st
		return !st.isIOThreadRunning() || st.receivedPosition().Covers(want), err
	})
	if last.vars != nil {
		return last, nil
	}
	return last, err
}

// positionTracker keeps unfinished commits out of a primary's reported position. Crash recovery
// rolls them back, and the witnesses do not promote a member that has less than it once reported.
// The server does not report the last GTID that its engine has committed, so the tracker holds a
// position back until its commits must have finished.
type positionTracker struct {
	committed api.Position // committed is the position that is safe to report.
	candidate api.Position // candidate is a later position whose commits may be unfinished.
	since     time.Time    // since is the time at which candidate was read.
	// acks is the last count of acknowledged commits.
	acks string
	// groups counts the commit groups that have finished since then. Two can be in progress at
	// once.
	groups int
}

// withSample returns the tracker after the server has reported the position current. The candidate
// becomes committed after 250 ms if two commit groups have finished or no commit is waiting. The
// first sample is committed at once, and so is any sample for which mayRollBack is false.
func (s positionTracker) withSample(
	current api.Position, counters row, now time.Time, mayRollBack bool,
) positionTracker {
	acks := counters["Rpl_semi_sync_master_yes_tx"]
	if acks != s.acks {
		s.acks = acks
		s.groups++
	}
	idle := counters["Rpl_semi_sync_master_wait_sessions"] == "0"
	switch {
	case s.committed == nil || !mayRollBack:
		return positionTracker{committed: current, candidate: current, since: now, acks: acks}
	case now.Sub(s.since) >= 250*time.Millisecond && (s.groups >= 2 || idle):
		return positionTracker{committed: s.candidate, candidate: current, since: now, acks: acks}
	}
	return s
}
