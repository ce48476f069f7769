package mariadb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/api"
)

// server is the driver for the MariaDB server on this machine.
type server struct {
	Config
	replicaClients []netip.Prefix
	db             *sql.DB
	latestCluster  atomic.Pointer[driver.Cluster]
	wasReadOnly    atomic.Bool // wasReadOnly reports that the server was read-only when it was last queried.

	mu              sync.Mutex // mu protects the following group of fields.
	cachedOptions   row        // cachedOptions is the last result of readOptionFiles.
	optionsReadAt   time.Time
	syncTracker     syncTracker
	positionTracker positionTracker
	backlog         backlog
	peers           map[string]peerConn
	commit          commitProbe
	listening       listenCheck
	inspection      schemaInspection
	logFilter       logFilter
	unlogged        unloggedCheck
	// unfilteredPosition is the replica's applied position when it was last seen without a filter.
	unfilteredPosition api.Position
	audit              *auditPoint // audit is newer than the audit point in the state file.

	reachability driver.Reachability

	access        clientAccess
	replicationMu sync.Mutex // replicationMu keeps Reconcile from interfering with Follow.
	savedStateMu  sync.Mutex // savedStateMu serializes updateSavedState.
}

// SetCluster implements [driver.ClusterAware].
func (s *server) SetCluster(c driver.Cluster) { s.latestCluster.Store(&c) }

// clusterConfig returns the configuration of the cluster. It is empty until the witnesses have
// responded.
func (s *server) clusterConfig() driver.Cluster {
	if c := s.latestCluster.Load(); c != nil {
		return *c
	}
	return driver.Cluster{}
}

// Status queries the server, and changes nothing. It tries twice, because Demote may kill its
// query. The error wraps [driver.ErrRefused] or [driver.ErrBusy] if the server is alive but gives
// no status, so that the agent does not treat the server as hung.
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	// A part of the time is kept to find out whether a server that did not answer is busy or hung.
	attempt := ctx
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		attempt, cancel = context.WithTimeout(ctx, time.Until(end)*4/5)
		defer cancel()
	}
	out, err := s.collectStatus(attempt)
	if err != nil && attempt.Err() == nil {
		out, err = s.collectStatus(attempt)
	}
	switch {
	case err == nil, errors.Is(err, driver.ErrRefused):
		return out, err
	case isRefusal(err):
		return out, driver.MarkRefused(err)
	case attempt.Err() != nil && s.db.PingContext(ctx) == nil:
		return out, fmt.Errorf("%w. It responds to pings, but the agent's status queries are blocked. "+
			"Check SHOW PROCESSLIST",
			driver.ErrBusy)
	}
	return out, err
}

// collectStatus makes one attempt to determine the server's role, position and synchronous state,
// along with the warnings and the problems that make the server ineligible as the primary.
func (s *server) collectStatus(ctx context.Context) (driver.Status, error) {
	st, err := s.queryLocalState(ctx)
	if errors.Is(err, errStopped) {
		return driver.Status{Role: driver.RoleStopped}, nil
	} else if err != nil {
		return driver.Status{}, err
	}
	saved, noteErr := s.readSavedState()
	// Inherited is data that the server has although its GTIDs do not show it. It counts toward the
	// position.
	if saved.Inherited, err = s.withUnloggedHistory(ctx, st, saved.Inherited); err != nil {
		return driver.Status{}, err
	}
	counters, err := s.querySemiSyncCounters(ctx)
	if err != nil {
		return driver.Status{}, err
	}
	out := driver.Status{
		Role:     driver.RoleReplica,
		Instance: st.instance,
		Position: mergePositions(st.receivedPosition(), saved.Inherited),
	}
	if len(out.Position) == 0 { // An empty copy has a history at 0, which every other position covers.
		out.Position[st.ownHistory()] = 0
	}

	file, fileErr := s.readOptionFiles(ctx, optionsMaxAge)
	out.StartsReadOnly = fileErr == nil && len(unsafeStartOptions(file)) == 0
	listenWarnings, listenErr := s.checkListening(ctx, st, saved)
	problems := disqualifyingSettings(st) // Checks that pass add empty texts, which are removed below.
	problems = append(problems, errorText(s.checkDisks(st)))
	problems = append(problems, errorText(s.checkCommit(st)))
	problems = append(problems, errorText(listenErr))
	out.Warnings = slices.Concat(s.settingWarnings(st, file), listenWarnings, s.schemaWarnings(ctx))
	if fileErr != nil {
		out.Warnings = append(out.Warnings, fileErr.Error())
	}
	if noteErr != nil {
		problems = append(problems, noteErr.Error())
	}
	if st.isPrimary() || saved.WasPromoted {
		out.Unreplicated = truncateForReport(errorText(s.checkAllWritesLogged(ctx, st, saved)))
	}
	if st.isPrimary() {
		out.Role = driver.RolePrimary
		out.Unreachable = s.reachability.Unreachable()
		out.WritesBlocked = errorText(s.checkGlobalLock(st))
		if filter := st.replicationFilter(); filter != "" {
			out.Warnings = append(out.Warnings, filter+" is set, so this server would skip changes "+
				"if it became a replica. Remove that setting")
		}
	} else {
		describeReplication(st, saved, &out)
		problems = slices.Insert(problems, 0, errorText(s.checkReplicaEligible(ctx, st, saved, &out)))
	}
	if s.Synchronous && st.isPrimary() {
		s.reportSync(ctx, st, saved, counters, &out)
	}
	problems = slices.DeleteFunc(problems, func(text string) bool { return text == "" })
	out.IneligibleReason = truncateForReport(strings.Join(problems, ". "))
	for i, warning := range out.Warnings {
		out.Warnings[i] = truncateForReport(warning)
	}

	// Crash recovery may remove a primary's unfinished commits, so the tracker keeps them out of
	// the reported position.
	mayRollBack := st.isPrimary() && (file == nil || truncatesBinlogOnRecovery(file, st.vars["version"]))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.positionTracker = s.positionTracker.withSample(out.Position, counters, time.Now(), mayRollBack)
	out.Position = s.positionTracker.committed
	out.ApplyLag = s.backlog.updateLag(st, time.Now())
	return out, nil
}

// Several messages end with one of these pieces of advice.
const (
	rebuildAdvice = ". To repair this member, rebuild it from the primary (see docs/guides/mariadb.md)"
	catchUpAdvice = ". Wait until the replica has caught up. If you must promote it now, run STOP SLAVE; RESET SLAVE " +
		"ALL. You then lose the missing changes"
)

// statusError is a problem that a check has found. Its text consists of full sentences, and is
// shown to the operator as part of the member's status.
type statusError string

func (e statusError) Error() string { return string(e) }

// errorText returns the text of err for a field of the status, or "" if err is nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// describeReplication fills in NoFailover and LinkError for a replica, and removes errant
// transactions (those written directly on the replica) from its position.
func describeReplication(st serverState, saved savedState, out *driver.Status) {
	if st.slaveStatus == nil || saved.WasPromoted {
		return
	}
	out.NoFailover = errorText(checkNotStoppedByOperator(st, saved))
	if !st.isIOThreadRunning() {
		out.LinkError = truncateForReport(cmp.Or(st.slaveStatus["Last_IO_Error"], out.NoFailover))
	}
	if out.NoFailover == "" && st.isDelayed() {
		out.NoFailover = "This member is a delayed replica (MASTER_DELAY is " + st.slaveStatus["SQL_Delay"] + " s). " +
			"To allow failover, run STOP SLAVE; CHANGE MASTER TO master_delay = 0; START SLAVE"
	}
	// The witnesses require a replica to regain the highest position that it has reported. A
	// rebuild removes errant transactions, so the position must not count them. LastOwnSeq is the
	// last transaction that this server had written itself when Follow compared its data with the
	// primary's.
	if saved.LastOwnSeq > 0 && checkNoErrantTransaction(st) != nil {
		own := st.ownHistory()
		replicated := parsePosition(st.vars["gtid_slave_pos"], st.slaveStatus["Gtid_IO_Pos"])
		out.Position[own] = max(saved.LastOwnSeq, replicated[own])
	}
}

// checkReplicaEligible returns an error if a read-only server must not be promoted, because that
// could lose writes or spread diverged data. It sets out.Source if an eligible replica has been
// compared with its primary, has caught up, and is still connected.
func (s *server) checkReplicaEligible(ctx context.Context, st serverState, saved savedState, out *driver.Status) error {
	if saved.FollowError != "" {
		return statusError(saved.FollowError)
	}
	if err := checkNoSkippedChanges(st, saved); err != nil {
		return err
	}
	if saved.WasPromoted { // The remaining checks do not apply to a former primary.
		return nil
	}
	if filter := s.binlogFilter(ctx, st); filter != "" {
		return statusError("This server cannot be the primary, because it filters its binary log. Its replicas would " +
			"miss writes. Remove " + filter + " and restart the server")
	}
	if st.slaveStatus == nil {
		return nil
	}
	if err := checkNoErrantTransaction(st); err != nil {
		return err
	}
	// Follow has saved the primary's position at the comparison (CatchUpPosition), the epoch, and
	// the server process in which it started replication (StartedIn).
	caughtUp := out.Position.Covers(saved.CatchUpPosition)
	startedInEarlierProcess := saved.StartedIn != "" && saved.StartedIn != st.instance
	restarted := !st.hasReplicated(saved) || startedInEarlierProcess
	switch {
	case !st.isSQLThreadRunning() && st.slaveStatus["Last_SQL_Error"] != "":
		return statusError("The replica cannot apply the changes that it received. " +
			"Last_SQL_Error: " + st.slaveStatus["Last_SQL_Error"])
	case !st.usesGTID():
		return statusError("The replica's position is unknown, because it replicates without GTIDs. " +
			"The agent switches it to GTIDs " +
			"as soon as the primary is reachable")
	case st.areBothThreadsStopped() && !st.appliedPosition().Covers(st.receivedPosition()):
		return statusError("Replication was stopped before all changes were applied. If you stopped it yourself, run " +
			"START SLAVE" +
			catchUpAdvice)
	case s.Synchronous && (restarted || !caughtUp):
		return statusError("The replica has not caught up since its last start. It may lack commits that it had " +
			"acknowledged earlier" + catchUpAdvice)
	}
	checked := saved.Epoch != 0 && !restarted
	if checked && caughtUp && st.isIOThreadRunning() {
		out.Source = st.sourceAddress(saved)
	}
	return nil
}

// checkNoErrantTransaction returns an error if a transaction was written directly on a replica.
// Such a transaction has the replica's own server ID, and a higher sequence number than any that
// replication has delivered in its domain.
func checkNoErrantTransaction(st serverState) error {
	own := st.ownHistory()
	lastOwn := st.appliedPosition()[own]
	replicated := parsePosition(st.vars["gtid_slave_pos"], st.slaveStatus["Gtid_IO_Pos"])
	if lastOwn <= lastSeqInDomain(replicated, own) {
		return nil
	}
	return statusError(fmt.Sprintf("Transaction %s-%d was written directly on this replica, so its data may differ "+
		"from the primary's%s",
		own, lastOwn, rebuildAdvice))
}

// checkNotStoppedByOperator returns an error if an operator has stopped a replication thread. It
// assumes so for a thread that was not stopped by an error, a restart of the server, or the agent.
func checkNotStoppedByOperator(st serverState, saved savedState) error {
	stoppedByAgent := saved.WasPromoted || saved.StoppedIn == st.instance
	if st.slaveStatus == nil || stoppedByAgent || !st.hasReplicated(saved) {
		return nil
	}
	for _, thread := range []string{"SQL", "IO"} {
		isStopped := st.slaveStatus["Slave_"+thread+"_Running"] == "No"
		if isStopped && st.slaveStatus["Last_"+thread+"_Errno"] == "0" {
			return statusError(strings.TrimSpace("An operator stopped replication (" + thread + " thread). " +
				"To resume it, run START SLAVE " + st.quotedConnectionName()))
		}
	}
	return nil
}

// backlog lists the positions that a replica has received but not applied, oldest first.
type backlog []struct {
	received api.Position
	seen     time.Time
}

// updateLag adds the replica's current position to the backlog, drops the entries that are applied
// or were discarded, and returns how long the oldest unapplied change has been waiting.
// Seconds_Behind_Master cannot be used, because it is NULL for a stopped SQL thread and includes
// the time before a change was received.
func (b *backlog) updateLag(st serverState, now time.Time) time.Duration {
	const limit = 4096
	applied, received := st.appliedPosition(), st.receivedPosition()
	list := *b
	for len(list) > 0 && (applied.Covers(list[0].received) || !received.Covers(list[0].received)) {
		list = list[1:]
	}
	last := len(list) - 1
	switch {
	case st.isPrimary() || applied.Covers(received):
		*b = nil
		return 0
	case last >= 0 && (len(list) == limit || list[last].received.Covers(received)):
		list[last].received = received
	default:
		list = append(list, backlog{{received, now}}...)
	}
	*b = list
	return now.Sub(list[0].seen)
}

// truncateForReport shortens a text to a length that the witnesses accept in a status report.
func truncateForReport(text string) string {
	return textutil.Truncate(text, 490)
}
