package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strings"

	"quorate/witness/words"
)

const allEvents = "SELECT db, name, definer, status FROM mysql.event"

// Tend does what belongs to no change of role.
func (s *server) Tend(ctx context.Context) error {
	if s.db.PingContext(ctx) != nil {
		return nil // Status tells
	}
	s.linking.Lock()
	st, err := look(ctx, s.db)
	n, noteErr := s.readNote()
	if err = cmp.Or(err, noteErr); err == nil {
		err = s.forgetSource(ctx, st, n)
	}
	s.linking.Unlock()
	if err != nil {
		return err
	}
	return cmp.Or(s.allowPurge(ctx, st), s.copyEventStates(ctx, st))
}

// forgetSource is the rest of a promotion.
func (s *server) forgetSource(ctx context.Context, st state, n note) error {
	if !n.Led || st.link == nil {
		return nil
	}
	return s.run(ctx, "STOP SLAVE", "RESET SLAVE ALL")
}

// allowPurge: since 11.4 no binary log expires while no replica is connected, so that the disk of a survivor fills, and that of
// every replica. With one connected, the setting keeps what it still needs.
func (s *server) allowPurge(ctx context.Context, st state) error {
	is, known := st.vars["slave_connections_needed_for_purge"]
	if !known {
		return nil
	}
	replicas, err := query(ctx, s.db, "SHOW SLAVE HOSTS")
	if want := words.Either(len(replicas) == 0, "0", "1"); err == nil && is != want {
		return s.run(ctx, "SET GLOBAL slave_connections_needed_for_purge = "+want)
	}
	return err
}

// copyEventStates: a replica stores each event as SLAVESIDE_DISABLED, also one that is disabled at its source. Here those become
// DISABLED, so that a promotion can tell them apart.
func (s *server) copyEventStates(ctx context.Context, st state) error {
	if !s.Events || !st.fetching() {
		return nil
	}
	source := s.openPeer(st.link["Master_Host"], net.JoinHostPort(st.link["Master_Host"], st.link["Master_Port"]))
	defer source.Close()
	theirs, err := query(ctx, source, allEvents)
	if err != nil {
		return fmt.Errorf("the holder does not tell which events are enabled, so a promotion may enable all: %w", err)
	}
	for _, e := range theirs {
		want := words.Either(e["status"] == "DISABLED", "DISABLED", "SLAVESIDE_DISABLED")
		// The table alone: an event that was not enabled is in no queue. One that is enabled here was so on this server as the primary.
		if _, err := s.db.ExecContext(ctx, "UPDATE mysql.event SET status = ?, modified = modified WHERE db = ? AND name = ? AND status NOT IN (?, 'ENABLED')",
			want, e["db"], e["name"], want); err != nil {
			return err
		}
	}
	return nil
}

// enableEvents names each definer: ALTER EVENT would make it the agent's account, with all its privileges.
func (s *server) enableEvents(ctx context.Context) error {
	if !s.Events {
		return nil
	}
	events, err := query(ctx, s.db, allEvents+" WHERE status = 'SLAVESIDE_DISABLED'")
	for _, e := range events {
		at := strings.LastIndexByte(e["definer"], '@')
		definer := quote(e["definer"][:max(at, 0)])
		if host := e["definer"][at+1:]; host != "" { // a role has none
			definer += "@" + quote(host)
		}
		if err := s.run(ctx, fmt.Sprintf("ALTER DEFINER = %s EVENT %s.%s ENABLE", definer, quote(e["db"]), quote(e["name"]))); err != nil {
			return err
		}
	}
	return err
}

func quote(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }
