package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/witness/api"
)

// filters are the settings with which a replica counts changes that it has not applied. Each name is
// a global variable, a column of SHOW SLAVE STATUS, or both.
var filters = []struct{ name, harmless string }{
	{"replicate_do_db", ""},
	{"replicate_ignore_db", ""},
	{"replicate_do_table", ""},
	{"replicate_ignore_table", ""},
	{"replicate_wild_do_table", ""},
	{"replicate_wild_ignore_table", ""},
	{"replicate_rewrite_db", ""},
	{"replicate_do_domain_ids", ""},
	{"replicate_ignore_domain_ids", ""},
	{"replicate_ignore_server_ids", ""},
	{"replicate_events_marked_for_skip", "REPLICATE"},
	{"sql_slave_skip_counter", "0"},
	{"slave_exec_mode", "STRICT"},
	{"slave_skip_errors", "OFF"},
}

// replicationFilter returns the name of a filter that is set, or "".
func (st state) replicationFilter() string {
	columns := row{"sql_slave_skip_counter": st.link["Skip_Counter"]}
	for name, value := range st.link {
		columns[strings.ToLower(name)] = value
	}
	for _, f := range filters {
		for _, value := range []string{st.vars[f.name], columns[f.name]} {
			if value != "" && value != f.harmless {
				return f.name
			}
		}
	}
	return ""
}

// skipProblem says why a replica skips changes or has skipped some, or returns "".
func skipProblem(st state, n note) string {
	filter := st.replicationFilter()
	skipped := cmp.Or(n.SkipReason, skippedUnderFilter(st, n))
	switch {
	case skipped != "" && filter != "":
		return skipped + ". Remove the setting " + filter + rebuild
	case skipped != "":
		return skipped + rebuild
	case filter != "":
		return "The replica would skip changes because " + filter + " is set. Remove that setting"
	}
	return ""
}

func skippedUnderFilter(st state, n note) string {
	if n.Filter == "" || n.FilteredAt.Covers(st.applied()) {
		return ""
	}
	return "The replica may lack changes because it replicated while " + n.Filter + " was set"
}

// trackSkips records that a replica has skipped changes, so that it stays unfit afterwards.
func (s *server) trackSkips(ctx context.Context) error {
	if !s.linking.TryLock() {
		return nil
	}
	defer s.linking.Unlock()
	st, n, err := s.lookWithNote(ctx)
	if err != nil || n.WasPromoted || n.SkipReason != "" {
		return err
	}
	filter := st.replicationFilter()
	s.mu.Lock()
	if notReplicating := st.link == nil || !st.hasReplicated(n); filter == "" || notReplicating {
		s.unfiltered = st.applied()
	}
	unfiltered := s.unfiltered
	s.mu.Unlock()
	skipped := skippedUnderFilter(st, n)
	point := n.Audit
	if skipped == "" && filter == "" {
		skipped, point, err = s.auditRestart(ctx, st, n)
	}
	return cmp.Or(s.updateNote(func(n *note) {
		if n.WasPromoted {
			return
		}
		n.SkipReason, n.Audit = cmp.Or(n.SkipReason, skipped), point
		if filter == "" {
			n.Filter, n.FilteredAt = "", nil
		} else if n.Filter == "" {
			n.Filter, n.FilteredAt = filter, unfiltered
		}
	}), err)
}

// A filter or sql_slave_skip_counter can be set and removed between two checks, and gtid_slave_pos can
// be moved forward. All of these require a restart of the SQL thread. After such a restart, the agent
// looks for missing GTIDs in the replica's own binary log.

// auditPoint is a place in the replica's binary log.
type auditPoint struct {
	Applier  string       `json:"applier"` // It identifies the SQL thread that was running, if any.
	File     string       `json:"file"`
	Offset   string       `json:"offset"`
	Position api.Position `json:"position,omitempty"` // It includes everything before the offset.
}

// auditedEvents limits how much of the binary log one audit reads.
const auditedEvents = 20000

// auditRestart says which transaction the replica has skipped, or returns "". It also returns the
// point to store in the note, which changes only with the SQL thread or the log file.
func (s *server) auditRestart(ctx context.Context, st state, n note) (string, *auditPoint, error) {
	if st.link == nil || st.vars["log_slave_updates"] != "ON" {
		return "", nil, nil
	}
	ctx, cancel := share(ctx, peerTimeout)
	defer cancel()
	thread, err := first(ctx, s.db, "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Slave_SQL'")
	if err != nil {
		return "", n.Audit, err
	}
	end, err := first(ctx, s.db, "SHOW MASTER STATUS")
	if err != nil {
		return "", n.Audit, err
	}
	// The position is read after the offset, so it includes every transaction before the offset.
	after, err := look(ctx, s.db)
	if err != nil {
		return "", n.Audit, err
	}
	now := &auditPoint{st.instance + "/" + thread["ID"], end["File"], end["Position"], after.applied()}
	s.mu.Lock()
	last := s.audit
	s.mu.Unlock()
	if n.Audit == nil || last == nil || last.Applier != n.Audit.Applier {
		last = n.Audit
	}
	restarted := last != nil && last.Applier != now.Applier
	if restarted && s.logsEveryTransaction(ctx, st, n) {
		missing, err := s.findMissingGTID(ctx, st, last, position(after.vars["gtid_slave_pos"]))
		if err != nil {
			return "", n.Audit, err
		}
		if missing != "" {
			return "The replica skipped transaction " + missing + " when replication was restarted", nil, nil
		}
	}
	if last != nil && !restarted {
		// A transaction that was skipped since the last check must not become part of the baseline
		// unseen: the thread may have been restarted after it was identified above.
		again, err := first(ctx, s.db, "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Slave_SQL'")
		if err != nil || again["ID"] != thread["ID"] {
			return "", n.Audit, err
		}
	}
	s.mu.Lock()
	s.audit = now
	s.mu.Unlock()
	if last != nil && !restarted && n.Audit.File == now.File {
		return "", n.Audit, nil
	}
	return "", now, nil
}

// logsEveryTransaction reports whether each applied transaction leaves a GTID in the binary log. With
// binlog_format=ROW, a statement from the source that changes no row leaves none.
func (s *server) logsEveryTransaction(ctx context.Context, st state, n note) bool {
	if s.binlogFilter(ctx, st) != "" {
		return false
	}
	if st.vars["binlog_format"] != "ROW" {
		return true
	}
	source, err := s.peer(ctx, st.sourceEndpoint(), st, n)
	if err != nil {
		return false
	}
	answer, _ := first(ctx, source, "SELECT @@GLOBAL.binlog_format AS format") // No answer is no proof.
	return answer["format"] == "ROW"
}

var gtidEvent = regexp.MustCompile(`GTID (\d+)-\d+-(\d+)`)

// findMissingGTID returns the first sequence number after from and up to applied that the binary log
// lacks, or "". A gap that ends with the agent's own gap statement was made on purpose.
func (s *server) findMissingGTID(
	ctx context.Context, st state, from *auditPoint, applied api.Position,
) (string, error) {
	files, err := s.binlogFiles(st)
	if err != nil {
		return "", err
	}
	start := slices.IndexFunc(files, func(path string) bool { return filepath.Base(path) == from.File })
	if start < 0 {
		return "", nil // The file has been purged.
	}
	var events []row
	offset := from.Offset
	for _, file := range files[start:] {
		more, err := query(ctx, s.db, fmt.Sprintf("SHOW BINLOG EVENTS IN ? FROM %s LIMIT %d",
			offset, auditedEvents-len(events)), filepath.Base(file))
		if isServerError(err) {
			return "", nil // Crash recovery or RESET MASTER has removed the offset.
		} else if err != nil {
			return "", err
		}
		if events, offset = append(events, more...), "4"; len(events) >= auditedEvents {
			events, applied = events[:len(events)-1], nil
			break
		}
	}
	last := map[string]uint64{}
	for history := range from.Position {
		last[domain(history)] = head(from.Position, history)
	}
	describe := func(d string) string { return fmt.Sprintf("number %d of GTID domain %s", last[d]+1, d) }
	for i, event := range events[:max(len(events)-1, 0)] {
		gtid := gtidEvent.FindStringSubmatch(event["Info"])
		if event["Event_type"] != "Gtid" || gtid == nil {
			continue
		}
		d := gtid[1]
		number, _ := strconv.ParseUint(gtid[2], 10, 64) // The pattern matches only digits.
		if last[d] != 0 && number > last[d]+1 && !strings.Contains(events[i+1]["Info"], gapStatement) {
			return describe(d), nil
		}
		last[d] = max(last[d], number)
	}
	for _, history := range slices.Sorted(maps.Keys(applied)) {
		if d := domain(history); applied[history] > last[d] {
			return describe(d), nil
		}
	}
	return "", nil
}
