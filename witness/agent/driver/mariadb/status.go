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

// server is the MariaDB server on this machine.
type server struct {
	Config
	replicaClients []netip.Prefix
	db             *sql.DB
	members        atomic.Pointer[driver.Cluster]
	wasReadOnly    atomic.Bool // The server was read-only when it was last queried.

	mu         sync.Mutex // It protects the following group of fields.
	file       row        // The result of options.
	fileRead   time.Time
	watch      watch
	settled    settled
	backlog    backlog
	peers      map[string]peerConn
	commit     commitProbe
	listening  listenCheck
	inspection inspection
	logFilter  logFilter
	unlogged   unloggedCheck
	unfiltered api.Position // What the replica had applied when it was last seen without a filter.
	audit      *auditPoint  // It is newer than the one in the note.

	reachability driver.Reachability

	gate    gate
	linking sync.Mutex // It keeps Tend from interfering with Follow.
	noting  sync.Mutex // It serializes updateNote.
}

// SetCluster implements [driver.ClusterAware].
func (s *server) SetCluster(c driver.Cluster) { s.members.Store(&c) }

func (s *server) cluster() driver.Cluster {
	if c := s.members.Load(); c != nil {
		return *c
	}
	return driver.Cluster{}
}

// Status queries the server, and changes nothing. It tries twice, because Demote may kill its query.
func (s *server) Status(ctx context.Context) (driver.Status, error) {
	// A part of the time is kept to find out whether a server that did not answer is busy or hung.
	attempt := ctx
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		attempt, cancel = context.WithTimeout(ctx, time.Until(end)*4/5)
		defer cancel()
	}
	out, err := s.status(attempt)
	if err != nil && attempt.Err() == nil {
		out, err = s.status(attempt)
	}
	switch {
	case err == nil, errors.Is(err, driver.ErrRefused):
		return out, err
	case isRefusal(err):
		return out, fmt.Errorf("%w: %w", driver.ErrRefused, err)
	case attempt.Err() != nil && s.db.PingContext(ctx) == nil:
		return out, fmt.Errorf("%w. It responds to pings, but the agent's status queries are blocked. Check SHOW PROCESSLIST",
			driver.ErrBusy)
	}
	return out, err
}

func (s *server) status(ctx context.Context) (driver.Status, error) {
	st, err := s.lookLocal(ctx)
	if errors.Is(err, errStopped) {
		return driver.Status{Role: driver.RoleStopped}, nil
	} else if err != nil {
		return driver.Status{}, err
	}
	n, noteErr := s.readNote()
	if n.Inherited, err = s.withUnlogged(ctx, st, n.Inherited); err != nil {
		return driver.Status{}, err
	}
	counters, err := s.counters(ctx)
	if err != nil {
		return driver.Status{}, err
	}
	out := driver.Status{Role: driver.RoleReplica, Instance: st.instance, Position: merge(st.received(), n.Inherited)}
	if len(out.Position) == 0 { // An empty copy has a history at 0, which every other position covers.
		out.Position[st.ownHistory()] = 0
	}

	file, fileErr := s.options(ctx, optionsMaxAge)
	out.StartsReadOnly = fileErr == nil && len(unsafeAtStart(file)) == 0
	unreachable, listenWarnings := s.checkListening(ctx, st, n)
	unfit := append(unfitSettings(st), s.checkDisks(st), s.checkCommit(st), unreachable)
	out.Warnings = slices.Concat(s.settingWarnings(st, file), listenWarnings, s.schemaWarnings(ctx))
	if fileErr != nil {
		out.Warnings = append(out.Warnings, fileErr.Error())
	}
	if noteErr != nil {
		unfit = append(unfit, noteErr.Error())
	}
	if st.primary() || n.WasPromoted {
		out.Unreplicated = clip(s.unreplicated(ctx, st, n))
	}
	if st.primary() {
		out.Role = driver.RolePrimary
		out.Unreachable = s.reachability.Unreachable()
		out.WritesBlocked = s.checkGlobalLock(st)
		if filter := st.replicationFilter(); filter != "" {
			out.Warnings = append(out.Warnings, "This server would skip changes as a replica. It has a replication filter or skip setting. Remove "+filter)
		}
	} else {
		unfit = slices.Insert(unfit, 0, s.judgeReplica(ctx, st, n, &out))
	}
	if s.Synchronous && st.primary() {
		var warnings []string
		out.Sync, warnings = s.checkSync(ctx, st, n, counters, out.Unreplicated == "")
		out.Warnings = append(out.Warnings, warnings...)
	}
	out.IneligibleReason = clip(strings.Join(slices.DeleteFunc(unfit, func(text string) bool { return text == "" }), ". "))
	for i, warning := range out.Warnings {
		out.Warnings[i] = clip(warning)
	}

	mayRollBack := st.primary() && (file == nil || truncates(file, st.vars["version"]))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settled = s.settled.next(out.Position, counters, time.Now(), mayRollBack)
	out.Position = s.settled.sure
	out.ApplyLag = s.backlog.update(st, time.Now())
	return out, nil
}

// Advice that several messages end with.
const (
	rebuild = ". To repair this member, rebuild it from the primary (see docs/guides/mariadb.md)"
	behind  = ". Wait until the replica has caught up with the primary, or accept the data loss with STOP SLAVE; RESET SLAVE ALL"
)

// judgeReplica fills in the fields that describe replication, and returns why the replica is unfit.
func (s *server) judgeReplica(ctx context.Context, st state, n note, out *driver.Status) (unfit string) {
	linked := st.link != nil && !n.WasPromoted
	if linked {
		out.NoFailover = stoppedByAdministrator(st, n)
		if !st.fetching() {
			out.LinkError = clip(cmp.Or(st.link["Last_IO_Error"], out.NoFailover))
		}
		if out.NoFailover == "" && st.delayed() {
			out.NoFailover = "This member is a delayed replica (MASTER_DELAY is " + st.link["SQL_Delay"] + " s). " +
				"To allow failover, run STOP SLAVE; CHANGE MASTER TO master_delay = 0; START SLAVE"
		}
	}
	// The witnesses require a replica to regain the highest position that it has reported. A rebuild
	// removes errant transactions, so the position must not count them.
	if own := st.ownHistory(); linked && n.LastOwnSeq > 0 && errantTransaction(st) != "" {
		out.Position[own] = max(n.LastOwnSeq, position(st.vars["gtid_slave_pos"], st.link["Gtid_IO_Pos"])[own])
	}
	if problem := cmp.Or(n.FollowError, skipProblem(st, n)); problem != "" || n.WasPromoted {
		return problem
	}
	if filter := s.binlogFilter(ctx, st); filter != "" {
		return "As the primary, this server would not replicate all writes. It filters its binary log. Remove " + filter + " and restart the server"
	}
	if !linked {
		return ""
	}
	if problem := errantTransaction(st); problem != "" {
		return problem
	}
	caughtUp := out.Position.Covers(n.CatchUpPosition)
	restarted := !st.hasReplicated(n) || n.StartedIn != "" && n.StartedIn != st.instance
	switch {
	case !st.applying() && st.link["Last_SQL_Error"] != "":
		return "The replica cannot apply the changes that it received: " + st.link["Last_SQL_Error"]
	case !st.usesGTID():
		return "The replica's position is unknown, because it replicates without GTIDs. The agent switches it to GTIDs " +
			"as soon as the primary is reachable"
	case st.halted() && !st.applied().Covers(st.received()):
		return "Replication was stopped before all changes were applied. MariaDB discards the rest of the relay log" + behind
	case s.Synchronous && (restarted || !caughtUp):
		return "The replica has not caught up since it was started, and may lack commits that it acknowledged" + behind
	}
	if checked := n.Epoch != 0 && !restarted; checked && caughtUp && st.fetching() {
		out.Source = st.sourceAddress(n)
	}
	return ""
}

// errantTransaction describes the last transaction that was written directly on a replica, or returns "".
func errantTransaction(st state) string {
	own := st.ownHistory()
	if st.applied()[own] <= head(position(st.vars["gtid_slave_pos"], st.link["Gtid_IO_Pos"]), own) {
		return ""
	}
	return fmt.Sprintf("Transaction %s-%d was written directly on this replica%s", own, st.applied()[own], rebuild)
}

// stoppedByAdministrator describes a replication thread that was stopped neither by an error, nor by
// a restart of the server, nor by the agent. It returns "" if there is none.
func stoppedByAdministrator(st state, n note) string {
	stoppedByAgent := n.WasPromoted || n.StoppedIn == st.instance
	if st.link == nil || stoppedByAgent || !st.hasReplicated(n) {
		return ""
	}
	for _, thread := range []string{"SQL", "IO"} {
		if st.link["Slave_"+thread+"_Running"] == "No" && st.link["Last_"+thread+"_Errno"] == "0" {
			return strings.TrimSpace("An operator stopped replication (" + thread + " thread). " +
				"To resume it, run START SLAVE " + st.connection())
		}
	}
	return ""
}

// backlog lists the positions that a replica has received but not applied, oldest first.
type backlog []struct {
	received api.Position
	seen     time.Time
}

// update returns how long the oldest unapplied change has been waiting. Seconds_Behind_Master cannot
// be used, because it is NULL for a stopped applier and includes the time before a change was received.
func (b *backlog) update(st state, now time.Time) time.Duration {
	const limit = 4096
	applied, received := st.applied(), st.received()
	list := *b
	for len(list) > 0 && (applied.Covers(list[0].received) || !received.Covers(list[0].received)) {
		list = list[1:]
	}
	last := len(list) - 1
	switch {
	case st.primary() || applied.Covers(received):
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

// clip shortens a text to the length that a report accepts.
func clip(text string) string {
	return textutil.Truncate(text, 490)
}
