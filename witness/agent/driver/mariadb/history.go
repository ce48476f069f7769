package mariadb

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/api"
)

// GTIDs prove that a replica has the primary's data only while the primary's binary log is
// complete. RESET MASTER and binary log filters leave a gap in the log that the GTIDs do not show.
// The primary's agent therefore watches the log files. After a gap it creates a history marker: a
// disabled event that is not written to the binary log. Replication never delivers the marker, but
// a backup contains it. A replica is valid only if it has the same marker as its primary.

const markerPrefix = "quorate_history_"

// binlogAnchor identifies a binary log file, so that its replacement can be detected at any later
// time.
type binlogAnchor struct {
	File    string `json:"file"`
	Created uint32 `json:"created"` // Created is the timestamp of the file's first event.
	// Position is the server's position when the anchor was made.
	Position api.Position `json:"position,omitempty"`
}

// binlogFiles returns the paths of the binary logs, oldest first.
func (s *server) binlogFiles(st serverState) ([]string, error) {
	index, err := os.ReadFile(s.resolvePath(st.vars["log_bin_index"]))
	var files []string
	for line := range strings.Lines(string(index)) {
		files = append(files, s.resolvePath(strings.TrimSpace(line)))
	}
	if len(files) == 0 {
		if err != nil {
			return nil, err
		}
		return nil, errors.New("MariaDB's binary log index file is empty. Check the file whose path is in the server " +
			"variable log_bin_index")
	}
	return files, nil
}

// binlogCreated returns the timestamp of the first event in a binary log file.
func binlogCreated(path string) (uint32, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var header struct{ Magic, Timestamp uint32 }
	err = binary.Read(f, binary.LittleEndian, &header)
	return header.Timestamp, err
}

// binlogNumber returns the number in the extension of a binary log file, such as 12 for bin.000012.
func binlogNumber(path string) int {
	number, _ := strconv.Atoi(strings.TrimPrefix(filepath.Ext(path), ".")) // The server chose the name.
	return number
}

// newAnchor returns an anchor for the server's newest binary log file.
func (s *server) newAnchor(st serverState) (*binlogAnchor, error) {
	files, err := s.binlogFiles(st)
	if err != nil {
		return nil, err
	}
	a := &binlogAnchor{File: files[len(files)-1], Position: st.appliedPosition()}
	if a.Created, err = binlogCreated(a.File); err != nil {
		return nil, err
	}
	return a, nil
}

// wasBinlogReset reports whether the binary log was started afresh since the anchor was made. The
// normal purging of old files does not count as a reset.
func (s *server) wasBinlogReset(ctx context.Context, st serverState, anchor *binlogAnchor) (bool, error) {
	sameName := strings.TrimSuffix(anchor.File, filepath.Ext(anchor.File)) == s.resolvePath(st.vars["log_bin_basename"])
	if created, err := binlogCreated(anchor.File); sameName && !errors.Is(err, fs.ErrNotExist) {
		return err == nil && created != anchor.Created, err
	}
	files, err := s.binlogFiles(st)
	if err != nil {
		return false, err
	}
	// Purging removes the oldest files first, so it cannot explain why the anchor's file is
	// missing.
	if sameName && binlogNumber(files[0]) <= binlogNumber(anchor.File) {
		return true, nil
	}
	// The file was purged, or removed by RESET MASTER TO. Only after a purge does the oldest file
	// start with the GTIDs of its predecessors.
	start, err := queryRows(ctx, s.db, "SELECT IFNULL(BINLOG_GTID_POS(?, 4), 'unknown') AS gtids",
		filepath.Base(files[0]))
	if err != nil {
		return false, err
	}
	if start[0]["gtids"] == "unknown" {
		return false, fmt.Errorf("the binary log %s cannot be read", files[0])
	}
	return start[0]["gtids"] == "" && formatLastGTIDs(anchor.Position) != "", nil
}

// logFilter caches the binary log filter, which cannot change while the server runs.
type logFilter struct{ instance, name string }

// binlogFilter returns the option that keeps writes out of the binary log, or "".
func (s *server) binlogFilter(ctx context.Context, st serverState) string {
	s.mu.Lock()
	known := s.logFilter
	s.mu.Unlock()
	if known.instance == st.instance {
		return known.name
	}
	ctx, cancel := withPartialTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	status, err := queryFirstRow(ctx, s.db, "SHOW MASTER STATUS")
	if err != nil { // The statement waits for running commits. The next call tries again.
		return known.name
	}
	known = logFilter{instance: st.instance}
	for _, column := range []string{"Binlog_Do_DB", "Binlog_Ignore_DB"} {
		if status[column] != "" {
			known.name = strings.ToLower(column)
		}
	}
	s.mu.Lock()
	s.logFilter = known
	s.mu.Unlock()
	return known.name
}

// findBinlogGap looks for evidence that the binary log of a current or former primary lacks some of
// its writes. It returns the cause as a clause for messages and the state file, or "" if it finds
// no gap. It does not report a gap that already has a marker. An error means that the check itself
// failed.
func (s *server) findBinlogGap(ctx context.Context, st serverState, saved savedState) (reason string, err error) {
	if filter := s.binlogFilter(ctx, st); filter != "" {
		return "the option " + filter + " kept writes out of the binary log", nil
	}
	// A gap that was recorded earlier is still waiting for its marker.
	if saved.BinlogGapReason != "" && !saved.MarkerCreated {
		return saved.BinlogGapReason, nil
	}
	if saved.Anchor == nil || st.vars["log_bin"] != "ON" {
		return "", nil
	}
	reset, err := s.wasBinlogReset(ctx, st, saved.Anchor)
	if reset {
		return "the binary log was reset (by RESET MASTER or by setting gtid_binlog_state)", nil
	}
	return "", err
}

// checkAllWritesLogged returns an error if the replicas may lack writes of this current or former
// primary because of a gap in its binary log. The text becomes [driver.Status.Unreplicated], which
// blocks the promotion of any other member.
func (s *server) checkAllWritesLogged(ctx context.Context, st serverState, saved savedState) error {
	reason, err := s.findBinlogGap(ctx, st, saved)
	if reason == "" {
		reason = saved.BinlogGapReason
	}
	if reason == "" && err != nil {
		return statusError("The agent cannot verify that the replicas have all writes. Checking the primary's binary " +
			"log failed: " + err.Error())
	}
	if reason == "" {
		return nil
	}
	advice := "Rebuild every replica"
	if s.binlogFilter(ctx, st) != "" {
		advice = "Remove the option that filters the binary log, restart the server and then rebuild every replica"
	}
	return statusError(
		"The replicas may lack writes that this server has. On this server, " + reason + ". " + advice +
			" (see docs/guides/mariadb.md)",
	)
}

// reconcileHistory watches the binary log of a promoted server. It records a gap, creates the
// marker for it, and forgets the gap once every replica has the marker. It also runs in maintenance
// mode, because a replica that is rebuilt during maintenance needs the marker.
func (s *server) reconcileHistory(ctx context.Context, st serverState, saved savedState) error {
	if st.vars["log_bin"] != "ON" {
		return nil
	}
	// The new anchor is made before the old one is checked, so that no reset can fall between them.
	next, err := s.newAnchor(st)
	if err != nil {
		return err
	}
	reason, err := s.findBinlogGap(ctx, st, saved)
	if err != nil {
		return err
	}
	if reason != "" {
		return s.handleBinlogGap(ctx, st, saved, reason, next)
	}
	// The anchor is renewed when the log has moved to a new file or the position has gained a
	// history (a GTID domain and server).
	if saved.Anchor == nil || saved.Anchor.File != next.File || len(saved.Anchor.Position) != len(next.Position) {
		if err := s.updateSavedStateIfPromoted(func(saved *savedState) { saved.Anchor = next }); err != nil {
			return err
		}
	}
	if !saved.MarkerCreated {
		return nil
	}
	if rebuilt, err := s.replicasHaveMarker(ctx, st, saved); !rebuilt {
		return err
	}
	return s.updateSavedStateIfPromoted(func(saved *savedState) {
		if saved.MarkerCreated {
			saved.BinlogGapReason = ""
			saved.MarkerCreated = false
		}
	})
}

// handleBinlogGap records a gap in the state file. If the server is the primary and no filter keeps
// causing the gap, it also creates a new marker and makes next the anchor.
func (s *server) handleBinlogGap(
	ctx context.Context, st serverState, saved savedState, reason string, next *binlogAnchor,
) error {
	// A former primary accepts no writes, so a filter on its log does not widen the gap.
	if !st.isPrimary() && s.binlogFilter(ctx, st) != "" {
		return nil
	}
	if err := s.updateSavedStateIfPromoted(func(saved *savedState) {
		saved.BinlogGapReason = reason
		saved.MarkerCreated = false
	}); err != nil {
		return err
	}
	if !st.isPrimary() || s.binlogFilter(ctx, st) != "" {
		return nil
	}
	var before api.Position
	if saved.Anchor != nil {
		before = saved.Anchor.Position
	}
	if err := s.startNewHistory(ctx, st, before); err != nil {
		return err
	}
	return s.updateSavedStateIfPromoted(func(saved *savedState) {
		// Another gap may have been found in the meantime, and needs a marker of its own.
		saved.MarkerCreated = saved.BinlogGapReason == reason
		saved.Anchor = next
		// The data from before the gap is still here, although the GTIDs may no longer show it.
		// Inherited keeps it in the reported position.
		saved.Inherited = mergePositions(saved.Inherited, before)
	})
}

// updateSavedStateIfPromoted applies a change to the state file, unless a concurrent Follow has
// turned the server into a replica.
func (s *server) updateSavedStateIfPromoted(change func(*savedState)) error {
	return s.updateSavedState(func(saved *savedState) {
		if saved.WasPromoted {
			change(saved)
		}
	})
}

// seqJumpAfterGap is added to the GTID sequence numbers after a gap. The last number before a reset
// is unknown, and the witnesses require that the position of a primary only rises.
const seqJumpAfterGap = 1_000_000_000

// startNewHistory moves the sequence number of every GTID domain beyond all earlier ones, and
// replaces the marker. before is the last position that is known from before the gap.
func (s *server) startNewHistory(ctx context.Context, st serverState, before api.Position) error {
	known := mergePositions(before, st.appliedPosition(), api.Position{st.ownHistory(): 0})
	done := map[string]bool{}
	for history := range known {
		if domainID := domainOf(history); !done[domainID] {
			done[domainID] = true
			if err := s.jumpToSeq(ctx, domainID, lastSeqInDomain(known, history)+seqJumpAfterGap); err != nil {
				return err
			}
		}
	}
	// CREATE EVENT is not available with event_scheduler=DISABLED.
	name := markerPrefix + strings.ToLower(rand.Text()[:10])
	return s.execStatements(ctx,
		`INSERT INTO mysql.event (db, name, definer, status, body, body_utf8, comment, originator,
			interval_value, interval_field, starts, modified, character_set_client, collation_connection, db_collation)
		VALUES ('mysql', '`+name+
			`', CURRENT_USER(), 'DISABLED', 'DO 0', 'DO 0', 'See docs/guides/mariadb.md of Quorate', 0,
			1, 'YEAR', UTC_TIMESTAMP(), NOW(), 'latin1', 'latin1_swedish_ci', 'latin1_swedish_ci')`,
		"DELETE FROM mysql.event WHERE db = 'mysql' AND name LIKE '"+markerPrefix+"%' AND name <> '"+name+"'")
}

// readMarkers returns the names of a server's markers, separated by spaces.
func readMarkers(ctx context.Context, db *sql.DB) (string, error) {
	found, err := queryFirstRow(ctx, db,
		"SELECT GROUP_CONCAT(name ORDER BY name SEPARATOR ' ') AS names FROM mysql.event "+
			"WHERE db = 'mysql' AND name LIKE '"+markerPrefix+"%'")
	return found["names"], err
}

// markerMismatch is the problem of a member whose markers differ from the primary's.
const markerMismatch = "This member's data may differ from the primary's, because a binary log was reset or filtered" +
	rebuildAdvice

// hasDifferentMarkers reports whether this member's history markers differ from those of source,
// which means that the member is not a valid replica of source.
func (s *server) hasDifferentMarkers(ctx context.Context, source *sql.DB) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	theirs, err := readMarkers(ctx, source)
	if hasErrorNumber(err, tableDenied, columnDenied) {
		// Skipping the check is safe. After a gap, the primary cannot read this member's marker
		// either, and blocks failover.
		return false, nil
	} else if err != nil {
		return false, fmt.Errorf("the agent cannot read the table mysql.event on the primary. The agent uses that "+
			"table to detect a reset of the primary's binary log. Cause: %s",
			stableErrorText(err))
	}
	mine, err := readMarkers(ctx, s.db)
	if err != nil {
		return false, err
	}
	return mine != theirs, nil
}

// replicasHaveMarker reports whether all other members have this server's markers, which shows that
// they have been rebuilt since the gap. It returns false while no other member is known.
func (s *server) replicasHaveMarker(ctx context.Context, st serverState, saved savedState) (bool, error) {
	ctx, cancel := withPartialTimeout(ctx, 2*time.Second)
	defer cancel()
	mine, err := readMarkers(ctx, s.db)
	peers := s.clusterConfig().Peers
	if err != nil || len(peers) == 0 {
		return false, err
	}
	for _, peer := range peers {
		var theirs string
		db, err := s.cachedPeerConn(ctx, endpointAddress(peer), st, saved)
		if err == nil {
			theirs, err = readMarkers(ctx, db)
		}
		if err != nil {
			return false, fmt.Errorf("the agent cannot query replica %s to check whether it has been rebuilt. Every "+
				"replica must be rebuilt from a new backup, because the primary's binary log has a gap. Make sure "+
				"that the agent can connect to the replica. Cause: %w", peer.Member, err)
		}
		if theirs != mine {
			return false, nil
		}
	}
	return true, nil
}
