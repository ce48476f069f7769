package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"quorate/witness/cluster/lease"
	"quorate/witness/cluster/lease/driver"
	"quorate/witness/words"
)

// Follow compares this copy with the holder's, and only then lets it replicate. While the holder cannot be reached it changes
// nothing: the relay log may have the only copy of acknowledged commits.
func (s *server) Follow(ctx context.Context, h driver.Holder) (lost string, err error) {
	s.linking.Lock()
	defer s.linking.Unlock()
	st, err := look(ctx, s.db)
	n, noteErr := s.readNote()
	if err := cmp.Or(err, noteErr); err != nil {
		return "", err
	}
	port := cmp.Or(h.Port, 3306)
	if st.primary() {
		return "", errors.New("it takes writes, and has to be demoted before it follows")
	}
	if n.Epoch == h.Epoch && n.Broken == "" && st.fetching() && st.applying() && st.link["Master_Host"] == h.Address && st.link["Master_Port"] == fmt.Sprint(port) {
		return "", nil
	}
	if _, err := s.ask(ctx, h.Address, port); err != nil {
		return "", err
	}
	if st, err = s.halt(ctx, st, n); err != nil {
		return "", err
	}
	holder, err := s.ask(ctx, h.Address, port) // anew: this copy may have fetched on meanwhile
	if err != nil {
		return "", err
	}
	if n.Inherited, err = s.withUnlogged(ctx, st, n.Inherited); err != nil {
		return "", err
	}
	if heads(st.applied()) == "" && (heads(h.Base) != "" || h.Base[unlogged] != n.Inherited[unlogged]) {
		n.Broken = "it has no GTID, and nothing shows that it has what " + h.Member + " began with" + rebuild
		return "", errors.Join(errors.New(n.Broken), s.writeNote(n))
	}
	mine, theirs := merge(st.applied(), n.Inherited), merge(holder.applied(), h.Base)
	if beyond(mine, theirs) != "" {
		return s.forked(st, n, h, theirs)
	}
	// First the note: the relay log goes with the next step.
	next := note{Epoch: h.Epoch, Owes: position(heads(holder.applied())), Inherited: n.Inherited, Broken: n.Broken}
	if err := s.writeNote(next); err != nil {
		return "", err
	}
	now, err := s.connect(ctx, h.Address, port, next.Owes)
	refusal := cmp.Or(now.link["Last_IO_Error"], now.link["Last_SQL_Error"])
	switch {
	case err != nil:
		return "", err
	case strings.Contains(refusal, "is missing the GTID") && beyond(mine, h.Base) != "": // see skipNumbers
		return s.forked(st, n, h, h.Base)
	case now.link["Last_IO_Errno"] == notInBinlog:
		n.Broken = "the holder refuses it" + rebuild + ": " + refusal
		return "", errors.Join(errors.New(n.Broken), s.writeNote(n))
	case refusal != "":
		return "", fmt.Errorf("it cannot follow %s: %s", h.Member, refusal)
	}
	next.Inherited, next.Broken = merge(n.Inherited, inherited(mine, theirs)), ""
	return "", s.writeNote(next)
}

// ask looks at the holder's server.
func (s *server) ask(ctx context.Context, host string, port uint16) (state, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	address := net.JoinHostPort(host, strconv.Itoa(int(port)))
	db := s.openPeer(host, address)
	defer db.Close()
	st, err := look(ctx, db)
	switch {
	case err != nil:
		return st, fmt.Errorf("the holder at %s cannot be asked as %s, so nothing is changed: %w", address, s.Replication.User, err)
	case !st.primary():
		return st, fmt.Errorf("the holder at %s takes no writes, so nothing is changed", address)
	}
	return st, nil
}

// halt ends replication, and returns a state that stands still.
func (s *server) halt(ctx context.Context, st state, n note) (state, error) {
	if err := s.forgetSource(ctx, st, n); err != nil {
		return st, err
	}
	if st.link != nil && !n.Led && !st.halted() {
		if err := s.drain(ctx); err != nil && !errors.Is(err, errHalted) { // the holder has it still
			return st, err
		}
		if err := s.run(ctx, "STOP SLAVE"); err != nil {
			return st, err
		}
	}
	// A restored copy has no binary log, and the gtid_slave_pos of the server from which it was taken.
	if at := s.backupPosition(); at != "" && st.link == nil && st.vars["gtid_binlog_state"] == "" {
		if err := s.run(ctx, "SET GLOBAL gtid_slave_pos = '"+at+"'"); err != nil {
			return st, err
		}
	}
	return look(ctx, s.db)
}

// forked says what this copy alone has, and keeps it from being promoted, also while no holder can be asked.
func (s *server) forked(st state, n note, h driver.Holder, theirs lease.Position) (lost string, err error) {
	mine := merge(st.applied(), n.Inherited)
	lost = "transactions " + beyond(mine, theirs)
	from := heads(shared(mine, theirs))
	read := fmt.Sprintf("mariadb-binlog -v %s%s.*[0-9]", words.Either(from == "", "", "--start-position="+from+" "), st.vars["log_bin_basename"])
	n.Broken = fmt.Sprintf("it has %s, which %s has not. Save them with `%s`%s", lost, h.Member, read, rebuild)
	return clip(fmt.Sprintf("%s (`%s`)", lost, read)), errors.Join(errors.New(n.Broken), s.writeNote(n))
}

// connect starts replication, and returns when it has brought all that is owed, or anything at all, or has failed.
func (s *server) connect(ctx context.Context, host string, port uint16, owes lease.Position) (st state, err error) {
	r := s.Replication
	secret, err := password(r.PasswordFile)
	if err != nil {
		return st, err
	}
	// As a replica it must not wait for one. It has to be a semi-synchronous one even in an asynchronous pair: only those take
	// back transactions of their own that a crash or an older backup has cost them.
	if err := s.run(ctx, "SET GLOBAL event_scheduler = OFF", "SET GLOBAL rpl_semi_sync_master_enabled = OFF",
		"SET GLOBAL rpl_semi_sync_slave_enabled = ON, GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1"); err != nil {
		return st, err
	}
	// Without master_demote_to_slave a former primary begins where it last was a replica. TLS is named each time, since its
	// default differs between releases.
	secure := words.Either(r.CA == "", "0", "1")
	_, err = s.db.ExecContext(ctx, `CHANGE MASTER TO master_host = ?, master_port = ?, master_user = ?, master_password = ?,
		master_use_gtid = slave_pos, master_demote_to_slave = 1, master_connect_retry = 1, master_heartbeat_period = 1, master_delay = 0,
		master_ssl = `+secure+`, master_ssl_verify_server_cert = `+secure+`, master_ssl_ca = ?, master_ssl_cert = ?, master_ssl_key = ?`,
		host, port, r.User, secret, r.CA, r.Cert, r.Key)
	if err != nil {
		return st, fmt.Errorf("CHANGE MASTER: %w", err)
	}
	if err := s.run(ctx, "START SLAVE"); err != nil {
		return st, err
	}
	err = until(ctx, func() (bool, error) {
		st, err = look(ctx, s.db)
		flows := st.fetching() && (st.received().Covers(owes) && st.link["Master_Log_File"] != "" || !st.applied().Covers(st.received()))
		return flows || st.link["Last_IO_Error"]+st.link["Last_SQL_Error"] != "", err
	})
	return st, err
}
