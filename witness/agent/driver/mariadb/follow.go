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

// Follow makes this server a replica of the lease holder, which is the primary. It first compares
// this member's data with the primary's, and refuses to replicate if they have diverged. lost then
// describes the transactions that only this member has.
//
// Follow leaves replication unchanged while the primary is unreachable, because the relay log may
// hold the only copy of acknowledged commits. It also does not restart replication that an operator
// has stopped.
func (s *server) Follow(ctx context.Context, holder driver.Holder) (lost string, err error) {
	s.replicationMu.Lock()
	defer s.replicationMu.Unlock()
	holder.Port = cmp.Or(holder.Port, defaultPort)
	st, saved, err := s.queryLocalAndSavedState(ctx)
	if err != nil {
		return "", err
	}
	if st.isPrimary() {
		return "", errors.New("this server still accepts writes, although another member is the primary. The agent " +
			"will start replication only after it has made this server read-only")
	}
	s.forgetPromotion()
	s.blockClientsUnlessPrimary(ctx)
	if err := s.checkCanFollow(ctx, st, saved); err != nil {
		return "", err
	}
	sameSource := st.sourceAddress(saved) == holder.Address && st.slaveStatus["Master_Port"] == fmt.Sprint(holder.Port)
	// The data must be compared again after every promotion (a new epoch) and every server restart.
	// The state file records the epoch of the last comparison, and the server process (instance) in
	// which the agent then started replication.
	checked := sameSource && saved.Epoch == holder.Epoch && saved.StartedIn == st.instance
	if checkNotStoppedByOperator(st, saved) != nil {
		if checked {
			return "", nil
		}
		// Without an epoch the member reports no source, so Follow is called again later.
		return "", s.updateSavedState(func(saved *savedState) { saved.Epoch = 0 })
	}
	isReplicating := st.isIOThreadRunning() && st.isSQLThreadRunning() && st.usesGTID()
	if isReplicating && checked && saved.FollowError == "" {
		return "", nil
	}

	source, err := s.connectPeer(ctx, net.JoinHostPort(holder.Address, strconv.Itoa(int(holder.Port))), st, saved)
	if err != nil {
		return "", fmt.Errorf("the agent cannot log in to the primary %s as %s: %s",
			holder.Member, s.Replication.User, stableErrorText(err))
	}
	defer source.Close()
	if _, err := queryPrimary(ctx, source, holder); err != nil {
		return "", err
	}
	// A primary whose binary log has had a gap carries a history marker, which only a new backup
	// passes on (see history.go).
	if differ, err := s.hasDifferentMarkers(ctx, source.DB); err != nil {
		return "", err
	} else if differ {
		return "", s.recordFollowError(markerMismatch)
	}
	// After a canceled promotion, only the I/O thread is stopped, and the state file shows that the
	// agent stopped it in this server process (StoppedIn). The SQL thread may be blocked or far
	// behind, so replication resumes without waiting for that thread.
	interrupted := saved.StoppedIn == st.instance && !saved.WasPromoted && st.slaveStatus["Slave_IO_Running"] == "No"
	if interrupted && sameSource && st.isSQLThreadRunning() {
		return s.startUnlessDiverged(ctx, st, saved, holder, source, st.receivedPosition(), func() error {
			return s.execStatements(ctx, "START SLAVE "+st.quotedConnectionName()+" IO_THREAD")
		})
	}
	delay := cmp.Or(st.slaveStatus["SQL_Delay"], "0")
	if st, err = s.stopReplication(ctx, st, saved); err != nil {
		return "", err
	}
	return s.startUnlessDiverged(ctx, st, saved, holder, source, st.appliedPosition(), func() error {
		return s.startReplication(ctx, st, holder, source.tls, delay)
	})
}

// checkCanFollow returns an error if replication would not produce a complete copy: the server has
// several sources, skips changes, or is a former primary whose binary log lacks some of its writes.
func (s *server) checkCanFollow(ctx context.Context, st serverState, saved savedState) error {
	if len(st.connectionNames) > 1 {
		return errSeveralSources(st)
	}
	if err := checkNoSkippedChanges(st, saved); err != nil {
		return err
	}
	if !saved.WasPromoted {
		return nil
	}
	reason, err := s.findBinlogGap(ctx, st, saved)
	if reason != "" && s.binlogFilter(ctx, st) == "" {
		return s.recordFollowError(
			"This member cannot replicate, because its data cannot be compared with the primary's. " +
				"On this member, " + reason + rebuildAdvice,
		)
	}
	return err
}

// startUnlessDiverged calls start to begin replication if the primary has every transaction in
// localPosition, and waits for the first result. A replica must never hold a transaction that its
// primary lacks, because the two copies would differ from then on. If this member has such
// transactions, lost describes them and the member is excluded from promotion.
//
// holder.Base is the primary's position when it acquired the lease. saved.Inherited lists data that
// this member has although its GTIDs do not show it, such as rows in a restored backup. The
// position entry unloggedHistory stands for tables that are older than the first GTID.
func (s *server) startUnlessDiverged(
	ctx context.Context,
	st serverState,
	saved savedState,
	holder driver.Holder,
	source peerConn,
	localPosition api.Position,
	start func() error,
) (lost string, err error) {
	// The primary is queried again, because this member may have fetched more transactions since
	// the first query.
	primary, err := queryPrimary(ctx, source, holder)
	if err != nil {
		return "", err
	}
	if saved.Inherited, err = s.withUnloggedHistory(ctx, st, saved.Inherited); err != nil {
		return "", err
	}
	// A member without GTIDs can follow only if the primary had none at its promotion either, and
	// both agree on whether tables existed before the first GTID.
	sameOrigin := formatLastGTIDs(holder.Base) == "" && holder.Base[unloggedHistory] == saved.Inherited[unloggedHistory]
	if formatLastGTIDs(localPosition) == "" && !sameOrigin {
		return "", s.recordFollowError("Replication was not started, because this member has no GTID position. The " +
			"primary " + holder.Member + " may have older data without GTIDs, which replication cannot copy" +
			rebuildAdvice)
	}
	mine, theirs := mergePositions(localPosition, saved.Inherited), mergePositions(primary.appliedPosition(),
		holder.Base)
	if formatExtraGTIDs(mine, theirs) != "" {
		return s.recordDivergence(st, mine, theirs, holder)
	}
	// The state file is written first, because starting replication discards the relay log. Until
	// the start has succeeded, StoppedIn marks replication as stopped by the agent and not by an
	// operator, and TLS keeps the settings of the old connection.
	next := savedState{
		Epoch:           holder.Epoch,
		Address:         holder.Address,
		CatchUpPosition: parsePosition(formatLastGTIDs(primary.appliedPosition())),
		LastOwnSeq:      mine[st.ownHistory()],
		Inherited:       saved.Inherited,
		FollowError:     saved.FollowError,
		StartedIn:       st.instance,
		StoppedIn:       st.instance,
		TLS:             existingTLS(st, saved),
	}
	if err := s.updateSavedState(func(saved *savedState) { *saved = next }); err != nil {
		return "", err
	}
	if err := start(); err != nil {
		return "", err
	}
	if err := s.updateSavedState(func(saved *savedState) {
		saved.StoppedIn = ""
		saved.TLS = nil
	}); err != nil {
		return "", err
	}
	current, err := s.awaitReplication(ctx, next.CatchUpPosition)
	refusal := cmp.Or(current.slaveStatus["Last_IO_Error"], current.slaveStatus["Last_SQL_Error"])
	switch {
	case err != nil:
		return "", err
	case strings.Contains(refusal, "is missing the GTID") && formatExtraGTIDs(mine, holder.Base) != "":
		// This member has transactions that the primary lost in a crash. The primary has since
		// skipped their GTIDs, so it refuses the request (see skipReusableGTIDs).
		return s.recordDivergence(st, mine, holder.Base, holder)
	case current.slaveStatus["Last_IO_Errno"] == notInBinlog:
		// Error 1236 means that the primary's binary log cannot supply the requested position.
		return "", s.recordFollowError(
			"The primary refuses to replicate to this member" + rebuildAdvice + ". Cause: " + refusal,
		)
	case refusal != "":
		return "", fmt.Errorf("replication from %s failed: %s", holder.Member, refusal)
	}
	return "", s.updateSavedState(func(saved *savedState) {
		saved.Inherited = mergePositions(next.Inherited, inheritedHistories(mine, theirs))
		saved.FollowError = ""
	})
}

// queryPrimary returns the state of the lease holder's server. It returns an error if that server
// does not accept writes yet.
func queryPrimary(ctx context.Context, source peerConn, holder driver.Holder) (serverState, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	st, err := queryState(ctx, source.DB)
	if err != nil {
		return st, fmt.Errorf("the primary %s cannot be queried: %s",
			holder.Member, stableErrorText(err))
	}
	if !st.isPrimary() {
		return st, fmt.Errorf("the new primary %s does not accept writes yet. Replication starts when its promotion "+
			"has finished",
			holder.Member)
	}
	return st, nil
}

// recordFollowError saves problem in the state file, and returns it as an error. The saved problem
// keeps the member from being promoted, even while no primary can be queried.
func (s *server) recordFollowError(problem string) error {
	return errors.Join(errors.New(problem), s.updateSavedState(func(saved *savedState) { saved.FollowError = problem }))
}

// stopReplication stops replication, and returns a state whose position no longer changes. A
// replica first applies its relay log if it can, and records in saved.StoppedIn that the agent and
// not an operator has stopped it. A former primary (saved.WasPromoted) drops its obsolete
// replication connection.
func (s *server) stopReplication(ctx context.Context, st serverState, saved savedState) (serverState, error) {
	var err error
	switch {
	case saved.WasPromoted:
		err = s.removeReplication(ctx, st)
	case st.slaveStatus == nil, st.areBothThreadsStopped():
	default:
		// Transactions that a delayed or failed SQL thread leaves in the relay log are fetched from
		// the primary again.
		err = s.updateSavedState(func(saved *savedState) { saved.StoppedIn = st.instance })
		if err == nil && !st.isDelayed() {
			err = s.drainRelayLog(ctx)
		}
		if err == nil || errors.Is(err, errReplicationStopped) {
			err = s.execStatements(ctx, "STOP SLAVE "+st.quotedConnectionName())
		}
	}
	if err != nil {
		return st, err
	}
	// A restored backup has no binary log, and has the gtid_slave_pos of the server that it was
	// taken from. Replication must start at the position of the backup instead.
	if at := s.backupPosition(); at != "" && st.slaveStatus == nil && st.vars["gtid_binlog_state"] == "" {
		if err := s.execStatements(ctx, "SET GLOBAL gtid_slave_pos = '"+at+"'"); err != nil {
			return st, err
		}
	}
	return s.queryLocalState(ctx)
}

// removeReplication stops and deletes the replication connection, if there is one.
func (s *server) removeReplication(ctx context.Context, st serverState) error {
	if st.slaveStatus == nil {
		return nil
	}
	return s.execStatements(ctx, "STOP SLAVE "+st.quotedConnectionName(),
		"RESET SLAVE "+st.quotedConnectionName()+" ALL")
}

// recordDivergence excludes this member from promotion, because mine has transactions that theirs
// lacks. lost names those transactions and the command that reads them from the binary log. The
// error is never nil, and tells the operator how to repair the member.
func (s *server) recordDivergence(
	st serverState, mine, theirs api.Position, holder driver.Holder,
) (lost string, err error) {
	lost = "transactions " + formatExtraGTIDs(mine, theirs)
	readCommand := "mariadb-binlog -v "
	if from := formatLastGTIDs(commonPosition(mine, theirs)); from != "" {
		readCommand += "--start-position=" + from + " "
	}
	readCommand += st.vars["log_bin_basename"] + ".*[0-9]"
	problem := fmt.Sprintf("This member cannot replicate, because it has transactions that the primary %s lacks. "+
		"Save %s with `%s`%s",
		holder.Member, lost, readCommand, rebuildAdvice)
	return truncateForReport(fmt.Sprintf("%s (`%s`)", lost, readCommand)), s.recordFollowError(problem)
}

// startReplication points the default replication connection at the primary, and starts it. It
// replaces a named connection. sourceTLS is nil for an unencrypted connection, and delay is the
// value of MASTER_DELAY in seconds.
func (s *server) startReplication(
	ctx context.Context, st serverState, holder driver.Holder, sourceTLS *replicationTLS, delay string,
) error {
	secret, err := readPassword(s.Replication.PasswordFile)
	if err != nil {
		return err
	}
	if st.slaveStatus["Connection_name"] != "" {
		if err := s.removeReplication(ctx, st); err != nil {
			return err
		}
	}
	// Neither scheduled events nor the first access to a MEMORY table may log a transaction on a
	// replica, because it would then diverge.
	if err := errors.Join(s.stopEvents(ctx, st), s.openMemoryTables(ctx)); err != nil {
		return err
	}
	// A replica must be semi-synchronous even in an asynchronous pair. Otherwise it ignores its own
	// transactions, which it has to fetch again after a crash or a restore.
	if err := s.execStatements(ctx,
		"SET GLOBAL rpl_semi_sync_master_enabled = OFF",
		"SET GLOBAL rpl_semi_sync_slave_enabled = ON, GLOBAL rpl_semi_sync_slave_kill_conn_timeout = 1",
	); err != nil {
		return err
	}
	var tlsSettings replicationTLS
	host := holder.Address
	if sourceTLS != nil {
		tlsSettings = *sourceTLS
	}
	// The host name is kept if it refers to the primary, whose certificate may contain only that
	// name.
	if tlsSettings.Verify && resolvesTo(ctx, tlsSettings.Host, holder.Address) {
		host = tlsSettings.Host
	}
	// Without master_demote_to_slave, a former primary would start where it last was a replica. TLS
	// is always specified, because its default differs between releases.
	_, err = s.db.ExecContext(ctx, `CHANGE MASTER TO master_host = ?, master_port = ?, master_user = ?,
		master_password = ?, master_use_gtid = slave_pos, master_demote_to_slave = 1, master_connect_retry = 1,
		master_heartbeat_period = 1, master_delay = `+delay+`, master_ssl = ?, master_ssl_verify_server_cert = ?,
		master_ssl_ca = ?, master_ssl_capath = ?, master_ssl_cert = ?, master_ssl_key = ?`,
		host, holder.Port, s.Replication.User, secret, sourceTLS != nil, tlsSettings.Verify, tlsSettings.CA,
		tlsSettings.CAPath, tlsSettings.Cert, tlsSettings.Key)
	if err != nil {
		return fmt.Errorf("CHANGE MASTER failed: %w", err)
	}
	return s.execStatements(ctx, "START SLAVE")
}

// resolvesTo reports whether address is one of the IP addresses of a host name.
func resolvesTo(ctx context.Context, name, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, name) // An unknown name has no address.
	return slices.Contains(addresses, address)
}

// awaitReplication waits until the outcome of starting replication is known, and returns the state
// at that time. The wait ends when the replica has received catchUpPosition or has new transactions
// to apply, or when replication has failed or stopped.
func (s *server) awaitReplication(ctx context.Context, catchUpPosition api.Position) (st serverState, err error) {
	err = pollUntil(ctx, func() (bool, error) {
		st, err = queryState(ctx, s.db)
		caughtUp := st.receivedPosition().Covers(catchUpPosition) && st.slaveStatus["Master_Log_File"] != ""
		isDelivering := st.isIOThreadRunning() && (caughtUp || !st.appliedPosition().Covers(st.receivedPosition()))
		failed := st.slaveStatus["Last_IO_Error"]+st.slaveStatus["Last_SQL_Error"] != ""
		return isDelivering || failed || st.areBothThreadsStopped(), err
	})
	return st, err
}
