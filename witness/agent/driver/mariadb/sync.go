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

// noTimeout is 49 days in milliseconds. By default MariaDB silently stops waiting after 10 s.
const noTimeout = "4294967295"

// SetAlone switches semi-synchronous replication off, which ends all waits, or on.
func (s *server) SetAlone(ctx context.Context, alone bool) error {
	st, err := s.lookLocal(ctx)
	if err != nil {
		return err
	}
	if alone && !st.waits() || !alone && st.waitsStrictly() {
		return nil
	}
	s.mu.Lock()
	s.watch = watch{}
	s.mu.Unlock()
	if alone {
		return s.run(ctx, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
	}
	return s.run(ctx,
		"SET GLOBAL rpl_semi_sync_master_timeout = "+noTimeout,
		"SET GLOBAL rpl_semi_sync_master_wait_no_slave = ON",
		"SET GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC",
		"SET GLOBAL rpl_semi_sync_master_enabled = ON")
}

func (st state) waits() bool { return st.vars["rpl_semi_sync_master_enabled"] == "ON" }

// waitsStrictly reports whether no commit can become visible before a replica has acknowledged it.
func (st state) waitsStrictly() bool {
	neverGivesUp := st.vars["rpl_semi_sync_master_timeout"] == noTimeout &&
		st.vars["rpl_semi_sync_master_wait_no_slave"] == "ON"
	return st.waits() && neverGivesUp && st.vars["rpl_semi_sync_master_wait_point"] == "AFTER_SYNC"
}

func (s *server) counters(ctx context.Context) (row, error) {
	return show(ctx, s.db, "SHOW GLOBAL STATUS WHERE Variable_name LIKE 'Rpl_semi_sync_master%' "+
		"OR Variable_name = 'Slave_connections'")
}

// watch is what one status check of a primary passes on to the next.
type watch struct {
	// proof is the value of [evidence] at the time when a member had all commits and only members
	// acknowledged. While that value stays the same, every later commit has waited for a member.
	proof string
	// acks counts the acknowledged commits. moved is when it last rose, or when no commit was waiting.
	acks  string
	moved time.Time
}

// evidence changes whenever a commit may have been acknowledged without a member: a commit did not
// wait, waiting was switched off for a moment, or a replica connected, however briefly.
func evidence(st state, counters row, members []api.Endpoint) string {
	return fmt.Sprint(st.instance, members, []string{
		counters["Rpl_semi_sync_master_no_tx"], counters["Rpl_semi_sync_master_no_times"],
		counters["Rpl_semi_sync_master_clients"], counters["Slave_connections"],
	})
}

// checkSync determines the state of synchronous replication on a primary. complete is false if the
// replicas may lack writes that their positions do not show.
func (s *server) checkSync(ctx context.Context, st state, n note, counters row, complete bool) (driver.SyncState, []string) {
	cluster := s.cluster()
	s.mu.Lock()
	w := s.watch
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.watch = w
		s.mu.Unlock()
	}()
	acks, idle := counters["Rpl_semi_sync_master_yes_tx"], counters["Rpl_semi_sync_master_wait_sessions"] == "0"
	if w.acks != acks || idle {
		w.acks, w.moved = acks, time.Now()
	}
	clients, _ := strconv.Atoi(counters["Rpl_semi_sync_master_clients"]) // The server wrote the number.
	gaveUp := counters["Rpl_semi_sync_master_status"] != "ON"
	stuck := clients == 0 || gaveUp || time.Since(w.moved) >= s.SynchronousTimeout
	proof, proven := evidence(st, counters, cluster.Peers), w.proof
	w.proof = ""
	switch {
	case st.waits() && stuck:
		return driver.SyncStalled, nil
	case clients == 0:
		return driver.SyncAlone, nil
	case st.waitsStrictly() && complete && proof == proven:
		w.proof = proof
		return driver.InSync, nil
	}
	found := s.surveyReplicas(ctx, st, n, cluster.Peers)
	warnings := found.warnings(clients)
	switch {
	case !st.waits() && found.caughtUp && complete:
		return driver.SyncRejoined, warnings
	case !st.waits():
		return driver.SyncAlone, warnings
	case !st.waitsStrictly() && cluster.Maintenance:
		return driver.SyncCatchingUp, append(warnings, "Replication is not synchronous because an "+
			"rpl_semi_sync_master_* setting was changed. The agent restores the setting when maintenance mode ends")
	case !st.waitsStrictly():
		return driver.SyncRejoined, warnings // SetAlone restores the settings.
	case found.caughtUp && found.acknowledging >= clients && complete:
		w.proof = proof
		return driver.InSync, nil
	}
	return driver.SyncCatchingUp, warnings
}

// survey is what a primary has learned about its replicas.
type survey struct {
	acknowledging int      // The members that are connected as semi-synchronous replicas.
	caughtUp      bool     // One of those members has received every commit.
	unknown       []string // Errors of connected members that could not be queried.
	outsiders     []string // Connected replicas that are not members.
}

func (f survey) warnings(clients int) []string {
	if clients <= f.acknowledging+len(f.unknown) || len(f.outsiders) == 0 {
		return f.unknown
	}
	return append(f.unknown, "Replication is not synchronous because a replica outside the cluster acknowledges "+
		"commits. Set rpl_semi_sync_slave_enabled=OFF and restart replication on "+strings.Join(f.outsiders, ", "))
}

// surveyReplicas queries the members themselves. The primary knows only what it has sent, even to a
// replica that is frozen or cut off, and it does not report which replicas acknowledge.
func (s *server) surveyReplicas(ctx context.Context, st state, n note, peers []api.Endpoint) (found survey) {
	ctx, cancel := share(ctx, time.Second)
	defer cancel()
	connected, _ := query(ctx, s.db, "SHOW SLAVE HOSTS") // Without the list, no member is counted.
	// This position is newer than the counters, so it includes every commit that they count.
	now, err := look(ctx, s.db)
	if err != nil {
		return found
	}
	want := position(heads(now.applied()))
	states, errs := make([]state, len(peers)), make([]error, len(peers))
	var queries sync.WaitGroup
	for i, peer := range peers {
		queries.Go(func() { states[i], errs[i] = s.awaitMember(ctx, peer, st, n, want) })
	}
	queries.Wait()
	for _, replica := range connected {
		member := slices.IndexFunc(states, func(m state) bool { return m.vars["server_id"] == replica["Server_id"] })
		host := slices.IndexFunc(peers, func(p api.Endpoint) bool {
			return slices.Contains(p.Addresses, replica["Host"])
		})
		switch {
		case member >= 0 && states[member].acknowledges(st):
			found.acknowledging++
			found.caughtUp = found.caughtUp || states[member].received().Covers(want)
		case member >= 0:
		case host >= 0 && errs[host] != nil:
			found.unknown = append(found.unknown, fmt.Sprintf("Synchronous replication cannot be verified because "+
				"%s cannot be queried as the user %s: %s", peers[host].Member, s.Replication.User, stable(errs[host])))
		default:
			found.outsiders = append(found.outsiders,
				fmt.Sprintf("%s (server_id %s)", replica["Host"], replica["Server_id"]))
		}
	}
	slices.Sort(found.outsiders)
	return found
}

// acknowledges reports whether a replica is connected to the given primary in semi-synchronous mode.
func (st state) acknowledges(primary state) bool {
	return st.fetching() && st.semiSync && st.link["Master_Server_Id"] == primary.vars["server_id"]
}

// awaitMember returns the state of a member. It allows a moment for commits that are in transit.
func (s *server) awaitMember(
	ctx context.Context, peer api.Endpoint, own state, n note, want api.Position,
) (state, error) {
	db, err := s.peer(ctx, endpointAddress(peer), own, n)
	if err != nil {
		return state{}, err
	}
	var last state
	patience, cancel := share(ctx, 250*time.Millisecond)
	defer cancel()
	err = until(patience, func() (bool, error) {
		st, err := look(ctx, db)
		if err != nil {
			return false, err
		}
		status, err := show(ctx, db, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_slave_status'")
		st.semiSync = status["Rpl_semi_sync_slave_status"] == "ON"
		last = st
		return !st.fetching() || st.received().Covers(want), err
	})
	if last.vars != nil {
		return last, nil
	}
	return last, err
}

// settled keeps unfinished commits out of a primary's position. Crash recovery rolls them back, and the
// witnesses do not promote a member that has less than it once reported. The server does not report
// the last GTID that its engine has committed.
type settled struct {
	sure, seen api.Position
	since      time.Time // The time at which seen was read.
	acks       string
	groups     int // The commit groups that have finished since. Two can be in progress.
}

func (s settled) next(at api.Position, counters row, now time.Time, mayTakeBack bool) settled {
	acks := counters["Rpl_semi_sync_master_yes_tx"]
	if acks != s.acks {
		s.acks, s.groups = acks, s.groups+1
	}
	idle := counters["Rpl_semi_sync_master_wait_sessions"] == "0"
	switch {
	case s.sure == nil || !mayTakeBack:
		return settled{sure: at, seen: at, since: now, acks: acks}
	case now.Sub(s.since) >= 250*time.Millisecond && (s.groups >= 2 || idle):
		return settled{sure: s.seen, seen: at, since: now, acks: acks}
	}
	return s
}
