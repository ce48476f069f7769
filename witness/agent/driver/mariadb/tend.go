package mariadb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
)

const allEvents = "SELECT db, name, definer, status FROM mysql.event"

// Reconcile does the periodic work that is not part of a role change. Status changes nothing, so Tend also
// records what must not be forgotten. In maintenance mode it makes no repairs.
func (s *server) Reconcile(ctx context.Context) error {
	st, err := s.lookLocal(ctx)
	if err != nil {
		return nil // Status reports the error.
	}
	s.reserveConnections(ctx)
	s.closeUnlessPrimary(ctx)
	s.startCommitProbe(st)
	s.startUnloggedCheck(st)
	n, err := s.readNote()
	if err != nil {
		return err
	}
	if st.primary() {
		defer s.connectToPeers(ctx, st, n) // It comes last, because it waits for members that are down.
	}
	if n.WasPromoted {
		err = s.tendHistory(ctx, st, n)
	} else if !st.primary() {
		err = errors.Join(s.trackSkips(ctx), s.rememberEarlierPrimaries(st), s.compareWithSource(ctx, st, n))
	}
	if s.cluster().Maintenance {
		return err
	}
	return errors.Join(err, s.finishPromotion(ctx), s.allowPurge(ctx, st))
}

// connectToPeers records which members accept no connection at their configured address.
func (s *server) connectToPeers(ctx context.Context, st state, n note) {
	for _, peer := range s.cluster().Peers {
		attempt, cancel := share(ctx, time.Second)
		_, err := s.peer(attempt, endpointAddress(peer), st, n)
		cancel()
		s.reachability.Record(peer.Member, isDialError(err))
	}
}

// rememberEarlierPrimaries records the last GTIDs of former primaries. They are only in the binary log
// state, so RESET MASTER on a replica would otherwise make it appear to be behind forever.
func (s *server) rememberEarlierPrimaries(st state) error {
	earlier := st.applied()
	maps.DeleteFunc(earlier, func(history string, number uint64) bool {
		return number == head(st.applied(), history)
	})
	return s.updateNote(func(n *note) {
		if n.Epoch != 0 && n.FollowError == "" {
			n.Inherited = merge(n.Inherited, earlier)
		}
	})
}

// finishPromotion removes the replication connection of a promoted server.
func (s *server) finishPromotion(ctx context.Context) error {
	if !s.linking.TryLock() {
		return nil
	}
	defer s.linking.Unlock()
	st, n, err := s.lookWithNote(ctx)
	if err != nil || !n.WasPromoted {
		return err
	}
	return s.removeLink(ctx, st)
}

// compareWithSource checks that a replica still shares the history of its source, and copies the
// states of the source's events.
func (s *server) compareWithSource(ctx context.Context, st state, n note) error {
	if st.link == nil || n.FollowError != "" {
		return nil
	}
	ctx, cancel := share(ctx, 2*time.Second)
	defer cancel()
	source, err := s.peer(ctx, st.sourceEndpoint(), st, n)
	if err != nil {
		return nil // LinkError reports a source that cannot be reached.
	}
	problem, err := s.compareMarkers(ctx, source)
	if problem != "" {
		return s.updateNote(func(now *note) {
			if now.Epoch == n.Epoch && !now.WasPromoted {
				now.FollowError = problem
			}
		})
	}
	if err == nil {
		err = s.findOwnWrite(ctx, st, n, source)
	}
	if err != nil || s.cluster().Maintenance {
		return err
	}
	return s.copyEventStates(ctx, st, source)
}

// findOwnWrite records a transaction that was written on the replica and has since been overtaken by
// the source's GTIDs, which is possible without gtid_strict_mode. Status reports a more recent one.
func (s *server) findOwnWrite(ctx context.Context, st state, n note, source *sql.DB) error {
	own := st.ownHistory()
	last := st.applied()[own]
	overtaken := last <= head(position(st.vars["gtid_slave_pos"]), own)
	if n.Epoch == 0 || last <= n.LastOwnSeq || !overtaken {
		return nil
	}
	theirs, err := look(ctx, source)
	if err != nil {
		return err
	}
	return s.updateNote(func(now *note) {
		switch {
		case now.Epoch != n.Epoch:
		case theirs.applied()[own] >= last: // The replica has fetched its own transactions again.
			now.LastOwnSeq = last
		case now.SkipReason == "":
			now.SkipReason = fmt.Sprintf("Transaction %s-%d was written directly on this replica", own, last)
		}
	})
}

// allowPurge lets binary logs expire while no replica is connected. Since 11.4 they are kept by default,
// which fills the disk of every replica, and that of a primary that has lost its replica.
func (s *server) allowPurge(ctx context.Context, st state) error {
	is, known := st.vars["slave_connections_needed_for_purge"]
	if !known {
		return nil
	}
	replicas, err := query(ctx, s.db, "SHOW SLAVE HOSTS")
	if want := fmt.Sprint(min(len(replicas), 1)); err == nil && is != want {
		return s.run(ctx, "SET GLOBAL slave_connections_needed_for_purge = "+want)
	}
	return err
}

// copyEventStates marks the events that are disabled on the source as DISABLED, so that a promotion does
// not enable them. Replication stores every event as SLAVESIDE_DISABLED.
func (s *server) copyEventStates(ctx context.Context, st state, source *sql.DB) error {
	if !s.EventScheduler || !st.fetching() {
		return nil
	}
	theirs, err := query(ctx, source, allEvents)
	if err != nil {
		return fmt.Errorf("promoting this member may enable scheduled events that are disabled on the primary. "+
			"The agent cannot read the primary's events: %w", err)
	}
	for _, e := range theirs {
		want := "SLAVESIDE_DISABLED"
		if e["status"] == "DISABLED" {
			want = "DISABLED"
		}
		// Updating the table is enough, because the scheduler does not queue disabled events. An event is
		// ENABLED here only if this server was the primary.
		if _, err := s.db.ExecContext(ctx, "UPDATE mysql.event SET status = ?, modified = modified "+
			"WHERE db = ? AND name = ? AND status NOT IN (?, 'ENABLED')",
			want, e["db"], e["name"], want); err != nil {
			return err
		}
	}
	return nil
}

func (c Config) runsEvents(st state) bool {
	return c.EventScheduler && st.vars["event_scheduler"] != "DISABLED"
}

// enableEvents enables the replicated events. It names each definer, because ALTER EVENT would otherwise
// make the agent's privileged account the definer.
func (s *server) enableEvents(ctx context.Context, st state) error {
	if !s.runsEvents(st) {
		return nil
	}
	events, err := query(ctx, s.db, allEvents+" WHERE status = 'SLAVESIDE_DISABLED'")
	for _, e := range events {
		at := strings.LastIndexByte(e["definer"], '@')
		definer := quote(e["definer"][:max(at, 0)])
		if host := e["definer"][at+1:]; host != "" { // a role has none
			definer += "@" + quote(host)
		}
		enable := fmt.Sprintf("ALTER DEFINER = %s EVENT %s.%s ENABLE", definer, quote(e["db"]), quote(e["name"]))
		if err := s.run(ctx, enable); err != nil {
			return err
		}
	}
	return err
}
