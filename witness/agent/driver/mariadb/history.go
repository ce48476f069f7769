package mariadb

import (
	"cmp"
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

// GTIDs prove that a replica has the primary's data only while the primary's binary log is complete.
// RESET MASTER and binary log filters break that, and the GTIDs do not show it. The primary's agent
// therefore watches the log files. After a break it creates a history marker: a disabled event that
// is not written to the binary log. Replication never delivers the marker, but a backup contains it.
// A replica is valid only if it has the same marker as its primary.

const markerPrefix = "quorate_history_"

// anchor identifies a binary log file, so that its replacement can be detected at any later time.
type anchor struct {
	File     string       `json:"file"`
	Created  uint32       `json:"created"`            // The timestamp of the file's first event.
	Position api.Position `json:"position,omitempty"` // The server's position when the anchor was made.
}

// binlogFiles returns the paths of the binary logs, oldest first.
func (s *server) binlogFiles(st state) ([]string, error) {
	index, err := os.ReadFile(s.path(st.vars["log_bin_index"]))
	var files []string
	for line := range strings.Lines(string(index)) {
		files = append(files, s.path(strings.TrimSpace(line)))
	}
	if len(files) == 0 {
		return nil, cmp.Or(err, errors.New("the binary log index is empty"))
	}
	return files, nil
}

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

func binlogNumber(path string) int {
	number, _ := strconv.Atoi(strings.TrimPrefix(filepath.Ext(path), ".")) // The server chose the name.
	return number
}

func (s *server) newAnchor(st state) (*anchor, error) {
	files, err := s.binlogFiles(st)
	if err != nil {
		return nil, err
	}
	a := &anchor{File: files[len(files)-1], Position: st.applied()}
	if a.Created, err = binlogCreated(a.File); err != nil {
		return nil, err
	}
	return a, nil
}

// wasReset reports whether the binary log was started afresh since the anchor was made.
func (s *server) wasReset(ctx context.Context, st state, a *anchor) (bool, error) {
	sameName := strings.TrimSuffix(a.File, filepath.Ext(a.File)) == s.path(st.vars["log_bin_basename"])
	if created, err := binlogCreated(a.File); sameName && !errors.Is(err, fs.ErrNotExist) {
		return err == nil && created != a.Created, err
	}
	files, err := s.binlogFiles(st)
	if err != nil {
		return false, err
	}
	if sameName && binlogNumber(files[0]) <= binlogNumber(a.File) {
		return true, nil
	}
	// The file was purged, or removed by RESET MASTER TO. Only after a purge does the oldest file
	// start with the GTIDs of its predecessors.
	start, err := query(ctx, s.db, "SELECT IFNULL(BINLOG_GTID_POS(?, 4), 'unknown') AS gtids", filepath.Base(files[0]))
	if err != nil {
		return false, err
	}
	if start[0]["gtids"] == "unknown" {
		return false, fmt.Errorf("the binary log %s cannot be read", files[0])
	}
	return start[0]["gtids"] == "" && heads(a.Position) != "", nil
}

// logFilter caches the binary log filter, which cannot change while the server runs.
type logFilter struct{ instance, name string }

// binlogFilter returns the option that keeps writes out of the binary log, or "".
func (s *server) binlogFilter(ctx context.Context, st state) string {
	s.mu.Lock()
	known := s.logFilter
	s.mu.Unlock()
	if known.instance == st.instance {
		return known.name
	}
	ctx, cancel := share(ctx, 500*time.Millisecond)
	defer cancel()
	status, err := first(ctx, s.db, "SHOW MASTER STATUS")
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

// findBreak says why the binary log of a current or former primary is incomplete, or returns "". It
// does not report a break that already has a marker.
func (s *server) findBreak(ctx context.Context, st state, n note) (string, error) {
	if filter := s.binlogFilter(ctx, st); filter != "" {
		return filter + " kept writes out of its binary log", nil
	}
	if n.BinlogGapReason != "" && !n.MarkerCreated {
		return n.BinlogGapReason, nil
	}
	if n.Anchor == nil || st.vars["log_bin"] != "ON" {
		return "", nil
	}
	reset, err := s.wasReset(ctx, st, n.Anchor)
	if reset {
		return "its binary log was reset (RESET MASTER or gtid_binlog_state)", nil
	}
	return "", err
}

// unreplicated returns the value of [driver.Status.Unreplicated].
func (s *server) unreplicated(ctx context.Context, st state, n note) string {
	reason, err := s.findBreak(ctx, st, n)
	if reason = cmp.Or(reason, n.BinlogGapReason); reason == "" && err != nil {
		return "The replicas may lack writes. The agent cannot check whether the primary's binary log was reset: " + err.Error()
	} else if reason == "" {
		return ""
	}
	advice := "Rebuild every replica"
	if s.binlogFilter(ctx, st) != "" {
		advice = "Remove the option, restart the server and then rebuild every replica"
	}
	return "The replicas may lack writes because " + reason + ". " + advice + " (see docs/guides/mariadb.md)"
}

// tendHistory records a break, creates its marker, and clears it once every replica has the marker.
// It also runs in maintenance mode, because a replica that is rebuilt then needs the marker.
func (s *server) tendHistory(ctx context.Context, st state, n note) error {
	if st.vars["log_bin"] != "ON" {
		return nil
	}
	// The new anchor is made before the old one is checked, so that no reset can fall between them.
	next, err := s.newAnchor(st)
	if err != nil {
		return err
	}
	reason, err := s.findBreak(ctx, st, n)
	if err != nil {
		return err
	}
	update := func(change func(*note)) error {
		return s.updateNote(func(n *note) {
			if n.WasPromoted {
				change(n)
			}
		})
	}
	if reason != "" {
		// A former primary whose log has a filter does not add to the break.
		if !st.primary() && s.binlogFilter(ctx, st) != "" {
			return nil
		}
		if err := update(func(n *note) { n.BinlogGapReason, n.MarkerCreated = reason, false }); err != nil {
			return err
		}
		if !st.primary() || s.binlogFilter(ctx, st) != "" {
			return nil
		}
		var before api.Position
		if n.Anchor != nil {
			before = n.Anchor.Position
		}
		if err := s.startHistory(ctx, st, before); err != nil {
			return err
		}
		return update(func(n *note) {
			n.MarkerCreated = n.BinlogGapReason == reason // Another break may have been found in the meantime.
			n.Anchor = next
			n.Inherited = merge(n.Inherited, before)
		})
	}
	if n.Anchor == nil || n.Anchor.File != next.File || len(n.Anchor.Position) != len(next.Position) {
		if err := update(func(n *note) { n.Anchor = next }); err != nil {
			return err
		}
	}
	if !n.MarkerCreated {
		return nil
	}
	if rebuilt, err := s.replicasHaveMarker(ctx, st, n); !rebuilt {
		return err
	}
	return update(func(n *note) {
		if n.MarkerCreated {
			n.BinlogGapReason, n.MarkerCreated = "", false
		}
	})
}

// resetGap is added to the GTIDs after a break. The last number before a reset is unknown, and the
// witnesses require that the position of a primary only rises.
const resetGap = 1_000_000_000

// startHistory moves the GTIDs beyond all earlier ones, and replaces the marker.
func (s *server) startHistory(ctx context.Context, st state, before api.Position) error {
	known := merge(before, st.applied(), api.Position{st.ownHistory(): 0})
	done := map[string]bool{}
	for history := range known {
		if d := domain(history); !done[d] {
			done[d] = true
			if err := s.logGap(ctx, d, head(known, history)+resetGap); err != nil {
				return err
			}
		}
	}
	// CREATE EVENT is not available with event_scheduler=DISABLED.
	name := markerPrefix + strings.ToLower(rand.Text()[:10])
	return s.run(ctx, `INSERT INTO mysql.event (db, name, definer, status, body, body_utf8, comment, originator,
			interval_value, interval_field, starts, modified, character_set_client, collation_connection, db_collation)
		VALUES ('mysql', '`+name+`', CURRENT_USER(), 'DISABLED', 'DO 0', 'DO 0', 'See docs/guides/mariadb.md of Quorate', 0,
			1, 'YEAR', UTC_TIMESTAMP(), NOW(), 'latin1', 'latin1_swedish_ci', 'latin1_swedish_ci')`,
		"DELETE FROM mysql.event WHERE db = 'mysql' AND name LIKE '"+markerPrefix+"%' AND name <> '"+name+"'")
}

// readMarkers returns the names of a server's markers, separated by spaces.
func readMarkers(ctx context.Context, db *sql.DB) (string, error) {
	found, err := first(ctx, db, "SELECT GROUP_CONCAT(name ORDER BY name SEPARATOR ' ') AS names FROM mysql.event "+
		"WHERE db = 'mysql' AND name LIKE '"+markerPrefix+"%'")
	return found["names"], err
}

// compareMarkers says why this member is not a valid replica of the source, or returns "".
func (s *server) compareMarkers(ctx context.Context, source *sql.DB) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	theirs, err := readMarkers(ctx, source)
	if is(err, tableDenied, columnDenied) {
		return "", nil // After a break, the primary cannot read this member's marker either, and blocks failover.
	} else if err != nil {
		return "", fmt.Errorf("cannot check whether the primary's binary log was reset. "+
			"Resets are recorded in the primary's mysql.event table. Reading that table failed: %s", stable(err))
	}
	mine, err := readMarkers(ctx, s.db)
	if err != nil || mine == theirs {
		return "", err
	}
	return "This member's data may differ from the primary's, because a binary log was reset or filtered" + rebuild, nil
}

func (s *server) replicasHaveMarker(ctx context.Context, st state, n note) (bool, error) {
	ctx, cancel := share(ctx, 2*time.Second)
	defer cancel()
	mine, err := readMarkers(ctx, s.db)
	peers := s.cluster().Peers
	if err != nil || len(peers) == 0 {
		return false, err
	}
	for _, peer := range peers {
		var theirs string
		db, err := s.peer(ctx, endpointAddress(peer), st, n)
		if err == nil {
			theirs, err = readMarkers(ctx, db)
		}
		if err != nil {
			return false, fmt.Errorf("cannot check whether %s has been rebuilt: %w", peer.Member, err)
		}
		if theirs != mine {
			return false, nil
		}
	}
	return true, nil
}
