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

// skipSettings are the settings with which a replica's position counts changes that the replica has
// not applied, unless they have their harmless value. This file calls all of them filters. Each
// name is a global variable, a column of SHOW SLAVE STATUS, or both.
var skipSettings = []struct{ name, harmless string }{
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
func (st serverState) replicationFilter() string {
	columns := row{"sql_slave_skip_counter": st.slaveStatus["Skip_Counter"]}
	for name, value := range st.slaveStatus {
		columns[strings.ToLower(name)] = value
	}
	for _, f := range skipSettings {
		for _, value := range []string{st.vars[f.name], columns[f.name]} {
			if value != "" && value != f.harmless {
				return f.name
			}
		}
	}
	return ""
}

// checkNoSkippedChanges returns an error if a replica has skipped changes or is configured to skip
// them. Such a replica must not be promoted, because its position claims data that it lacks.
func checkNoSkippedChanges(st serverState, saved savedState) error {
	filter := st.replicationFilter()
	skipped := saved.SkipReason
	if skipped == "" {
		skipped = errorText(checkNotAppliedUnderFilter(st, saved))
	}
	switch {
	case skipped != "" && filter != "":
		return statusError(skipped + ". Remove the setting " + filter + " before any repair" + rebuildAdvice)
	case skipped != "":
		return statusError(skipped + rebuildAdvice)
	case filter != "":
		return statusError("The replica would skip changes because " + filter + " is set. Remove that setting")
	}
	return nil
}

// checkNotAppliedUnderFilter returns an error if the replica's position has advanced beyond the
// point at which a filter was recorded in the state file.
func checkNotAppliedUnderFilter(st serverState, saved savedState) error {
	if saved.Filter == "" || saved.FilteredAt.Covers(st.appliedPosition()) {
		return nil
	}
	return statusError("The replica may lack changes because it replicated while the option " + saved.Filter + " was " +
		"set")
}

// trackSkips records in the state file that a replica has a filter or has skipped changes, so that
// the replica stays ineligible for promotion after the filter is removed. It does nothing while
// Follow is running.
//
// saved.Filter names the filter, and saved.FilteredAt is the last position at which the replica was
// seen without one. Once the replica has advanced beyond that position, saved.SkipReason is set and
// never cleared.
func (s *server) trackSkips(ctx context.Context) error {
	if !s.replicationMu.TryLock() {
		return nil
	}
	defer s.replicationMu.Unlock()
	st, saved, err := s.queryLocalAndSavedState(ctx)
	if err != nil || saved.WasPromoted || saved.SkipReason != "" {
		return err
	}
	filter := st.replicationFilter()
	s.mu.Lock()
	if notReplicating := st.slaveStatus == nil || !st.hasReplicated(saved); filter == "" || notReplicating {
		s.unfilteredPosition = st.appliedPosition()
	}
	unfiltered := s.unfilteredPosition
	s.mu.Unlock()
	skipped := errorText(checkNotAppliedUnderFilter(st, saved))
	point := saved.Audit
	if skipped == "" && filter == "" {
		skipped, point, err = s.auditRestart(ctx, st, saved)
	}
	saveErr := s.updateSavedState(func(saved *savedState) {
		if saved.WasPromoted {
			return
		}
		saved.SkipReason = cmp.Or(saved.SkipReason, skipped)
		saved.Audit = point
		if filter == "" {
			saved.Filter = ""
			saved.FilteredAt = nil
		} else if saved.Filter == "" {
			saved.Filter = filter
			saved.FilteredAt = unfiltered
		}
	})
	if saveErr != nil {
		return saveErr
	}
	return err
}

// A filter or sql_slave_skip_counter can be set and removed between two checks, and gtid_slave_pos
// can be moved forward. All of these require a restart of the SQL thread. After such a restart, the
// agent looks for missing GTIDs in the replica's own binary log.

// auditPoint is a place in the replica's binary log up to which no transaction is known to be
// missing.
type auditPoint struct {
	Applier  string       `json:"applier"` // Applier identifies the SQL thread that was running, if any.
	File     string       `json:"file"`
	Offset   string       `json:"offset"`
	Position api.Position `json:"position,omitempty"` // Position includes everything before the offset.
}

// maxAuditedEvents limits how much of the binary log one audit reads.
const maxAuditedEvents = 20000

// auditRestart searches the replica's binary log for a skipped transaction if the SQL thread has
// changed since the last audit. skipReason names that transaction, and is "" if none was found.
// point is the audit point to store in the state file. It changes only with the SQL thread or the
// log file.
func (s *server) auditRestart(
	ctx context.Context, st serverState, saved savedState,
) (skipReason string, point *auditPoint, err error) {
	if st.slaveStatus == nil || st.vars["log_slave_updates"] != "ON" {
		return "", nil, nil
	}
	ctx, cancel := withPartialTimeout(ctx, peerTimeout)
	defer cancel()
	thread, err := queryFirstRow(ctx, s.db, "SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Slave_SQL'")
	if err != nil {
		return "", saved.Audit, err
	}
	end, err := queryFirstRow(ctx, s.db, "SHOW MASTER STATUS")
	if err != nil {
		return "", saved.Audit, err
	}
	// The position is read after the offset, so it includes every transaction before the offset.
	after, err := queryState(ctx, s.db)
	if err != nil {
		return "", saved.Audit, err
	}
	now := &auditPoint{
		Applier:  st.instance + "/" + thread["ID"],
		File:     end["File"],
		Offset:   end["Position"],
		Position: after.appliedPosition(),
	}
	s.mu.Lock()
	last := s.audit
	s.mu.Unlock()
	// The point in memory is newer than the saved one, but is valid only for the same SQL thread.
	if saved.Audit == nil || last == nil || last.Applier != saved.Audit.Applier {
		last = saved.Audit
	}
	restarted := last != nil && last.Applier != now.Applier
	if restarted && s.logsEveryTransaction(ctx, st, saved) {
		missing, err := s.findMissingGTID(ctx, st, last, parsePosition(after.vars["gtid_slave_pos"]))
		if err != nil {
			return "", saved.Audit, err
		}
		if missing != "" {
			return "The replica skipped transaction " + missing + " when replication was restarted", nil, nil
		}
	}
	if last != nil && !restarted {
		// A transaction that was skipped since the last check must not become part of the baseline
		// unseen: the thread may have been restarted after it was identified above.
		again, err := queryFirstRow(ctx, s.db,
			"SELECT ID FROM information_schema.PROCESSLIST WHERE COMMAND = 'Slave_SQL'")
		if err != nil || again["ID"] != thread["ID"] {
			return "", saved.Audit, err
		}
	}
	s.mu.Lock()
	s.audit = now
	s.mu.Unlock()
	if last != nil && !restarted && saved.Audit.File == now.File {
		return "", saved.Audit, nil
	}
	return "", now, nil
}

// logsEveryTransaction reports whether each applied transaction leaves a GTID in the binary log.
// With binlog_format=ROW, a statement from the source that changes no row leaves none.
func (s *server) logsEveryTransaction(ctx context.Context, st serverState, saved savedState) bool {
	if s.binlogFilter(ctx, st) != "" {
		return false
	}
	if st.vars["binlog_format"] != "ROW" {
		return true
	}
	source, err := s.cachedPeerConn(ctx, st.sourceEndpoint(), st, saved)
	if err != nil {
		return false
	}
	// A failed query counts as false.
	answer, _ := queryFirstRow(ctx, source, "SELECT @@GLOBAL.binlog_format AS format")
	return answer["format"] == "ROW"
}

var gtidEventPattern = regexp.MustCompile(`GTID (\d+)-\d+-(\d+)`)

// findMissingGTID describes the first sequence number between the audit point and applied that the
// replica's binary log lacks. It returns "" if none is missing, or if that part of the log no
// longer exists.
func (s *server) findMissingGTID(
	ctx context.Context, st serverState, from *auditPoint, applied api.Position,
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
		more, err := queryRows(ctx, s.db, fmt.Sprintf("SHOW BINLOG EVENTS IN ? FROM %s LIMIT %d",
			offset, maxAuditedEvents-len(events)), filepath.Base(file))
		if isServerError(err) {
			return "", nil // Crash recovery or RESET MASTER has removed the offset.
		} else if err != nil {
			return "", err
		}
		events = append(events, more...)
		offset = "4" // The first event of the next file follows the 4-byte magic number.
		if len(events) >= maxAuditedEvents {
			// The end of the log was not reached, so it cannot be compared with the applied
			// position.
			events = events[:len(events)-1]
			applied = nil
			break
		}
	}
	return firstMissingGTID(events, from.Position, applied), nil
}

// firstMissingGTID describes the first sequence number after start and up to applied that the
// binary log events lack, or returns "". A jump that the agent made on purpose, with
// [seqJumpStatement], does not count.
func firstMissingGTID(events []row, start, applied api.Position) string {
	last := map[string]uint64{}
	for history := range start {
		last[domainOf(history)] = lastSeqInDomain(start, history)
	}
	describeNext := func(domainID string) string {
		return fmt.Sprintf("number %d of GTID domain %s", last[domainID]+1, domainID)
	}
	for i, event := range events[:max(len(events)-1, 0)] {
		gtid := gtidEventPattern.FindStringSubmatch(event["Info"])
		if event["Event_type"] != "Gtid" || gtid == nil {
			continue
		}
		domainID := gtid[1]
		number, _ := strconv.ParseUint(gtid[2], 10, 64) // The pattern matches only digits.
		isJump := last[domainID] != 0 && number > last[domainID]+1
		if isJump && !strings.Contains(events[i+1]["Info"], seqJumpStatement) {
			return describeNext(domainID)
		}
		last[domainID] = max(last[domainID], number)
	}
	for _, history := range slices.Sorted(maps.Keys(applied)) {
		if domainID := domainOf(history); applied[history] > last[domainID] {
			return describeNext(domainID)
		}
	}
	return ""
}
