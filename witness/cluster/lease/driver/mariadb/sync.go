package mariadb

import (
	"context"
	"net"
	"time"

	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/driver"
)

// SetAlone switches semi-synchronous replication off, which ends all waits, or on. MariaDB would stop waiting by itself after
// 10 s, and tell nobody: here that is 49 days, and the witnesses hear of it first.
func (s *server) SetAlone(ctx context.Context, alone bool) error {
	st, err := look(ctx, s.db)
	if err != nil || alone == (st.vars["rpl_semi_sync_master_enabled"] == "OFF") {
		return err
	}
	s.mu.Lock()
	s.watch = watch{}
	s.mu.Unlock()
	if alone {
		return s.run(ctx, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
	}
	return s.run(ctx,
		"SET GLOBAL rpl_semi_sync_master_timeout = 4294967295, GLOBAL rpl_semi_sync_master_wait_no_slave = ON, GLOBAL rpl_semi_sync_master_wait_point = AFTER_SYNC",
		"SET GLOBAL rpl_semi_sync_master_enabled = ON")
}

// watch is what one status of a primary leaves to the next. Without it that takes a turn longer.
type watch struct {
	waits  bool           // for a replica, as far as it is set up
	mark   lease.Position // what a replica has to have
	proven bool           // one had it, and each commit since has waited
	unsure string         // the count of commits that did not wait
	acks   string         // and of those that did
	moved  time.Time      // when no commit waited, or the count rose
}

// next judges the counters of the server. has asks whether a replica has received a position.
func (w watch) next(waits bool, counters row, at lease.Position, now time.Time, patience time.Duration, has func(lease.Position) bool) (watch, driver.Sync) {
	acks, unsure := counters["Rpl_semi_sync_master_yes_tx"], counters["Rpl_semi_sync_master_no_tx"]
	if w.mark == nil || w.waits != waits || waits && w.unsure != unsure {
		w = watch{waits: waits, mark: at, unsure: unsure, moved: now}
	}
	if w.acks != acks || counters["Rpl_semi_sync_master_wait_sessions"] == "0" {
		w.acks, w.moved = acks, now
	}
	connected := counters["Rpl_semi_sync_master_clients"] != "0"
	switch {
	case !waits:
		near := connected && has(w.mark)
		if w.mark = at; near {
			return w, driver.Joined
		}
		return w, driver.Lonely
	case !connected, counters["Rpl_semi_sync_master_status"] != "ON", now.Sub(w.moved) >= patience:
		w.proven = false
		return w, driver.Stuck
	case w.proven || has(w.mark):
		w.proven = true
		return w, driver.InSync
	}
	return w, driver.Catching
}

// settled keeps commits that are under way out of a primary's position. A crash takes them back, and the witnesses grant nothing
// to a copy that has less than it once said. The server does not tell the last GTID that its engine has committed.
type settled struct {
	sure, seen lease.Position
	since      time.Time // when that was seen
	acks       string
	groups     int // of commits that have surely ended since; two can be under way
}

func (s settled) next(at lease.Position, counters row, now time.Time, mayTakeBack bool) settled {
	acks := counters["Rpl_semi_sync_master_yes_tx"]
	if acks != s.acks {
		s.acks, s.groups = acks, s.groups+1
	}
	switch {
	case s.sure == nil || !mayTakeBack:
		return settled{sure: at, seen: at, since: now, acks: acks}
	case now.Sub(s.since) >= 250*time.Millisecond && (s.groups >= 2 || counters["Rpl_semi_sync_master_wait_sessions"] == "0"):
		return settled{sure: s.seen, seen: at, since: now, acks: acks}
	}
	return s
}

// sync relies on st having its position from after the switch that it shows: whatever did not wait is in it.
func (s *server) sync(ctx context.Context, st state, counters row) driver.Sync {
	s.mu.Lock()
	w := s.watch
	s.mu.Unlock()
	w, sync := w.next(st.vars["rpl_semi_sync_master_enabled"] == "ON", counters, position(heads(st.applied())), time.Now(), s.Patience,
		func(p lease.Position) bool { return s.replicaHas(ctx, p) })
	s.mu.Lock()
	s.watch = w
	s.mu.Unlock()
	return sync
}

func (s *server) counters(ctx context.Context) (row, error) {
	return show(ctx, s.db, "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master%'")
}

// replicaHas asks the replicas themselves. The primary knows only what it has sent, also to one that is frozen or cut off.
func (s *server) replicaHas(ctx context.Context, p lease.Position) bool {
	limit := time.Second
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	replicas, _ := query(ctx, s.db, "SHOW SLAVE HOSTS") // no answer is no replica
	answers := make(chan bool, len(replicas))
	for _, r := range replicas {
		go func() {
			db := s.openPeer(r["Host"], net.JoinHostPort(r["Host"], r["Port"]))
			defer db.Close()
			st, err := look(ctx, db)
			// Others may replicate, too, but only members confirm.
			answers <- err == nil && st.vars["rpl_semi_sync_slave_enabled"] == "ON" && st.fetching() && st.applying() && st.received().Covers(p)
		}()
	}
	for range replicas {
		if <-answers {
			return true
		}
	}
	return false
}
