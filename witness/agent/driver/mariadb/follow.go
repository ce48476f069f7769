package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// Follow compares this member's data with the primary's, and then starts replication. It changes
// nothing while the primary is unreachable, because the relay log may hold the only copy of
// acknowledged commits.
func (s *server) Follow(ctx context.Context, h driver.Holder) (lost string, err error) {
	s.linking.Lock()
	defer s.linking.Unlock()
	h.Port = cmp.Or(h.Port, defaultPort)
	st, n, err := s.lookWithNote(ctx)
	if err != nil {
		return "", err
	}
	if st.primary() {
		return "", errors.New("the server accepts writes, and must be demoted before it can replicate")
	}
	s.forgetPromotion()
	s.closeUnlessPrimary(ctx)
	if err := s.checkCanFollow(ctx, st, n); err != nil {
		return "", err
	}
	sameSource := st.sourceAddress(n) == h.Address && st.link["Master_Port"] == fmt.Sprint(h.Port)
	checked := sameSource && n.Epoch == h.Epoch && n.StartedIn == st.instance
	if stoppedByAdministrator(st, n) != "" {
		if checked {
			return "", nil
		}
		// Without an epoch the member reports no source, so Follow is called again later.
		return "", s.updateNote(func(n *note) { n.Epoch = 0 })
	}
	isReplicating := st.fetching() && st.applying() && st.usesGTID()
	if isReplicating && checked && n.FollowError == "" {
		return "", nil
	}

	source, err := s.connectPeer(ctx, net.JoinHostPort(h.Address, strconv.Itoa(int(h.Port))), st, n)
	if err != nil {
		return "", fmt.Errorf("cannot configure replication. The agent cannot log in to the primary %s as %s: %s",
			h.Member, s.Replication.User, stable(err))
	}
	defer source.Close()
	if _, err := lookAtPrimary(ctx, source, h); err != nil {
		return "", err
	}
	if problem, err := s.compareMarkers(ctx, source.DB); err != nil {
		return "", err
	} else if problem != "" {
		return "", s.markBroken(problem)
	}
	// After a promotion that was cancelled, only the I/O thread is stopped. The applier may be blocked
	// or far behind, so replication resumes without waiting for it.
	interrupted := n.StoppedIn == st.instance && !n.WasPromoted && st.link["Slave_IO_Running"] == "No"
	if interrupted && sameSource && st.applying() {
		return s.join(ctx, st, n, h, source, st.received(), func() error {
			return s.run(ctx, "START SLAVE "+st.connection()+" IO_THREAD")
		})
	}
	delay := cmp.Or(st.link["SQL_Delay"], "0")
	if st, err = s.halt(ctx, st, n); err != nil {
		return "", err
	}
	return s.join(ctx, st, n, h, source, st.applied(), func() error {
		return s.startReplication(ctx, st, h, source.tls, delay)
	})
}

// checkCanFollow returns an error if replication would not produce a complete copy.
func (s *server) checkCanFollow(ctx context.Context, st state, n note) error {
	if len(st.sources) > 1 {
		return errSeveralSources(st)
	}
	if problem := skipProblem(st, n); problem != "" {
		return errors.New(problem)
	}
	if !n.WasPromoted {
		return nil
	}
	reason, err := s.findBreak(ctx, st, n)
	if reason != "" && s.binlogFilter(ctx, st) == "" {
		return s.markBroken("This member's data cannot be compared with the primary's because " + reason + rebuild)
	}
	return err
}

// join starts replication if the primary has everything that this member has.
func (s *server) join(
	ctx context.Context, st state, n note, h driver.Holder, source peerConn, has api.Position, start func() error,
) (lost string, err error) {
	primary, err := lookAtPrimary(ctx, source, h) // Again, because this member may have fetched more.
	if err != nil {
		return "", err
	}
	if n.Inherited, err = s.withUnlogged(ctx, st, n.Inherited); err != nil {
		return "", err
	}
	sameOrigin := heads(h.Base) == "" && h.Base[unlogged] == n.Inherited[unlogged]
	if heads(has) == "" && !sameOrigin {
		return "", s.markBroken("This member has no GTID position, and may lack the data that " + h.Member + " had before its first GTID" + rebuild)
	}
	mine, theirs := merge(has, n.Inherited), merge(primary.applied(), h.Base)
	if beyond(mine, theirs) != "" {
		return s.forked(st, mine, theirs, h)
	}
	// The note is written first, because the next step discards the relay log.
	next := note{
		Epoch:           h.Epoch,
		Address:         h.Address,
		CatchUpPosition: position(heads(primary.applied())),
		LastOwnSeq:      mine[st.ownHistory()],
		Inherited:       n.Inherited,
		FollowError:     n.FollowError,
		StartedIn:       st.instance,
		StoppedIn:       st.instance,
		TLS:             existingTLS(st, n),
	}
	if err := s.updateNote(func(n *note) { *n = next }); err != nil {
		return "", err
	}
	if err := start(); err != nil {
		return "", err
	}
	if err := s.updateNote(func(n *note) { n.StoppedIn, n.TLS = "", nil }); err != nil {
		return "", err
	}
	now, err := s.awaitReplication(ctx, next.CatchUpPosition)
	refusal := cmp.Or(now.link["Last_IO_Error"], now.link["Last_SQL_Error"])
	switch {
	case err != nil:
		return "", err
	case strings.Contains(refusal, "is missing the GTID") && beyond(mine, h.Base) != "": // See skipNumbers.
		return s.forked(st, mine, h.Base, h)
	case now.link["Last_IO_Errno"] == notInBinlog:
		return "", s.markBroken("The primary refuses to replicate to this member" + rebuild + ". Cause: " + refusal)
	case refusal != "":
		return "", fmt.Errorf("replication from %s failed: %s", h.Member, refusal)
	}
	return "", s.updateNote(func(n *note) {
		n.Inherited = merge(next.Inherited, inherited(mine, theirs))
		n.FollowError = ""
	})
}

func lookAtPrimary(ctx context.Context, source peerConn, h driver.Holder) (state, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	st, err := look(ctx, source.DB)
	if err != nil {
		return st, fmt.Errorf("cannot configure replication, because the primary %s cannot be queried: %s", h.Member, stable(err))
	}
	if !st.primary() {
		return st, fmt.Errorf("cannot configure replication, because the new primary %s does not accept writes yet", h.Member)
	}
	return st, nil
}

// markBroken keeps the member from being promoted, also while no primary can be queried.
func (s *server) markBroken(problem string) error {
	return errors.Join(errors.New(problem), s.updateNote(func(n *note) { n.FollowError = problem }))
}

// halt stops replication, and returns a state that no longer changes.
func (s *server) halt(ctx context.Context, st state, n note) (state, error) {
	var err error
	switch {
	case n.WasPromoted:
		err = s.removeLink(ctx, st)
	case st.link == nil, st.halted():
	default:
		// What a delayed or failed applier leaves in the relay log is fetched from the primary again.
		err = s.updateNote(func(n *note) { n.StoppedIn = st.instance })
		if err == nil && !st.delayed() {
			err = s.drain(ctx)
		}
		if err == nil || errors.Is(err, errHalted) {
			err = s.run(ctx, "STOP SLAVE "+st.connection())
		}
	}
	if err != nil {
		return st, err
	}
	// A restored backup has no binary log, and the gtid_slave_pos of the server that it was taken from.
	if at := s.backupPosition(); at != "" && st.link == nil && st.vars["gtid_binlog_state"] == "" {
		if err := s.run(ctx, "SET GLOBAL gtid_slave_pos = '"+at+"'"); err != nil {
			return st, err
		}
	}
	return s.lookLocal(ctx)
}

func (s *server) removeLink(ctx context.Context, st state) error {
	if st.link == nil {
		return nil
	}
	return s.run(ctx, "STOP SLAVE "+st.connection(), "RESET SLAVE "+st.connection()+" ALL")
}

// forked describes the transactions that only this member has, and marks the member as broken.
func (s *server) forked(st state, mine, theirs api.Position, h driver.Holder) (lost string, err error) {
	lost = "transactions " + beyond(mine, theirs)
	read := "mariadb-binlog -v "
	if from := heads(shared(mine, theirs)); from != "" {
		read += "--start-position=" + from + " "
	}
	read += st.vars["log_bin_basename"] + ".*[0-9]"
	problem := fmt.Sprintf("This member has %s that %s lacks. Save those transactions with `%s`%s", lost, h.Member, read, rebuild)
	return clip(fmt.Sprintf("%s (`%s`)", lost, read)), s.markBroken(problem)
}

// startReplication points the default connection at the primary. It replaces a named connection.
func (s *server) startReplication(ctx context.Context, st state, h driver.Holder, secure *linkTLS, delay string) error {
	secret, err := password(s.Replication.PasswordFile)
	if err != nil {
		return err
	}
	if st.link["Connection_name"] != "" {
		if err := s.removeLink(ctx, st); err != nil {
			return err
		}
	}
	if err := errors.Join(s.stopEvents(ctx, st), s.openMemoryTables(ctx)); err != nil {
		return err
	}
	// A replica must be semi-synchronous even in an asynchronous pair. Otherwise it ignores its own
	// transactions, which it has to fetch again after a crash or a restore.
	if err := s.run(ctx,
		"SET GLOBAL rpl_semi_sync_master_enabled = OFF",
		"SET GLOBAL rpl_semi_sync_slave_enabled = ON, GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1",
	); err != nil {
		return err
	}
	var t linkTLS
	host := h.Address
	if secure != nil {
		t = *secure
	}
	if t.Verify && resolvesTo(ctx, t.Host, h.Address) { // The certificate may contain only that name.
		host = t.Host
	}
	// Without master_demote_to_slave, a former primary would start where it last was a replica. TLS is
	// always specified, because its default differs between releases.
	_, err = s.db.ExecContext(ctx, `CHANGE MASTER TO master_host = ?, master_port = ?, master_user = ?,
		master_password = ?, master_use_gtid = slave_pos, master_demote_to_slave = 1, master_connect_retry = 1,
		master_heartbeat_period = 1, master_delay = `+delay+`, master_ssl = ?, master_ssl_verify_server_cert = ?,
		master_ssl_ca = ?, master_ssl_capath = ?, master_ssl_cert = ?, master_ssl_key = ?`,
		host, h.Port, s.Replication.User, secret, secure != nil, t.Verify, t.CA, t.CAPath, t.Cert, t.Key)
	if err != nil {
		return fmt.Errorf("CHANGE MASTER failed: %w", err)
	}
	return s.run(ctx, "START SLAVE")
}

func resolvesTo(ctx context.Context, name, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, name) // An unknown name has no address.
	return slices.Contains(addresses, address)
}

// awaitReplication returns when replication has delivered what is owed or anything at all, or has failed.
func (s *server) awaitReplication(ctx context.Context, owes api.Position) (st state, err error) {
	err = until(ctx, func() (bool, error) {
		st, err = look(ctx, s.db)
		caughtUp := st.received().Covers(owes) && st.link["Master_Log_File"] != ""
		flows := st.fetching() && (caughtUp || !st.applied().Covers(st.received()))
		failed := st.link["Last_IO_Error"]+st.link["Last_SQL_Error"] != ""
		return flows || failed || st.halted(), err
	})
	return st, err
}
