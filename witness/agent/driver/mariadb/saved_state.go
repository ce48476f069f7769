package mariadb

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/api"
)

// savedStateFile is the name of the agent's state file. The file is stored in the data directory,
// so that it disappears when the member is rebuilt.
const savedStateFile = "quorate.json"

// savedState is the content of the state file. It holds the facts about this copy of the data that
// the driver needs and the server does not record.
type savedState struct {
	// Epoch and Address identify the primary with which Follow last compared this member's data.
	// The epoch is a counter that increases with every promotion in the cluster.
	Epoch   uint64 `json:"epoch,omitempty"`
	Address string `json:"address,omitempty"`
	// CatchUpPosition is the primary's position at that comparison. The replica does not count as
	// caught up until it has reached this position.
	CatchUpPosition api.Position `json:"owes,omitempty"`
	// LastOwnSeq is the sequence number of the last transaction that this server had written itself
	// at that comparison.
	LastOwnSeq uint64 `json:"own,omitempty"`
	// Inherited lists data that this member has although its GTIDs do not show it, such as the rows
	// of earlier primaries in a restored backup. See [inheritedHistories].
	Inherited api.Position `json:"inherited,omitempty"`
	// WasPromoted reports that the member has been promoted since it last followed a primary. Any
	// replication source that the server still names is obsolete.
	WasPromoted bool `json:"led,omitempty"`
	// FollowError explains why the member cannot follow the primary. A successful Follow clears it.
	FollowError string `json:"broken,omitempty"`

	// StartedIn and StoppedIn identify the server process in which the agent started replication,
	// or stopped it. They distinguish a stop by an operator from a restart and from a stop by the
	// agent.
	StartedIn string `json:"started_in,omitempty"`
	StoppedIn string `json:"stopped_in,omitempty"`
	// TLS holds the settings of a replication connection that has since been removed.
	TLS *replicationTLS `json:"tls,omitempty"`

	// Filter is a replication filter that was set when the replica had applied FilteredAt.
	Filter     string       `json:"filter,omitempty"`
	FilteredAt api.Position `json:"filtered_at,omitempty"`
	// SkipReason explains why the replica may lack changes that its position counts. It is never
	// cleared.
	SkipReason string `json:"skipped,omitempty"`
	// Audit is the point up to which the replica is known not to have skipped a transaction.
	Audit *auditPoint `json:"audit,omitempty"`

	// Anchor identifies a binary log file of a primary, so that a reset of the log can be detected.
	Anchor *binlogAnchor `json:"anchor,omitempty"`
	// BinlogGapReason explains why the binary log of a primary does not contain all of its writes.
	// MarkerCreated reports that a history marker (see history.go) has been created since. Both are
	// cleared when all replicas have the marker.
	BinlogGapReason string `json:"break,omitempty"`
	MarkerCreated   bool   `json:"marked,omitempty"`
}

// readSavedState reads the state file. It returns the zero value if the file does not exist.
func (s *server) readSavedState() (saved savedState, err error) {
	path := filepath.Join(s.DataDir, savedStateFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return saved, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &saved)
	}
	if err != nil {
		return saved, fmt.Errorf("cannot read the agent's state file %s. To recover, remove the file. The agent then "+
			"checks again whether this member can safely replicate from the primary. Cause: %w", path, err)
	}
	return saved, nil
}

// updateSavedState applies a change to the saved state, and writes the file if its content differs.
// The write follows no symbolic link, because the directory belongs to the server's user and the
// agent is root.
func (s *server) updateSavedState(change func(*savedState)) error {
	s.savedStateMu.Lock()
	defer s.savedStateMu.Unlock()
	saved, err := s.readSavedState()
	if err != nil {
		return err
	}
	before, _ := json.Marshal(saved) // JSON can represent every value of a savedState.
	change(&saved)
	after, _ := json.Marshal(saved)
	if bytes.Equal(before, after) {
		return nil
	}
	return atomicfile.Write(filepath.Join(s.DataDir, savedStateFile), append(after, '\n'), 0o644)
}

// withUnloggedHistory adds [unloggedHistory], the entry that stands for tables that are older than
// the first GTID, to a position if the server has tables but no GTID, so that the server does not
// look empty. Otherwise it returns the position unchanged.
func (s *server) withUnloggedHistory(ctx context.Context, st serverState, position api.Position) (api.Position, error) {
	if formatLastGTIDs(st.receivedPosition()) != "" || s.backupPosition() != "" {
		return position, nil
	}
	table, err := queryFirstRow(ctx, s.db,
		"SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA NOT IN "+systemSchemas+" LIMIT 1")
	if table == nil {
		return position, err
	}
	return mergePositions(position, api.Position{unloggedHistory: 1}), nil
}

var backupGTIDPattern = regexp.MustCompile(`GTID of the last change '([-,0-9]+)'`)

// backupPosition returns the GTID position of the backup from which the data directory was
// restored, or "". The backup's information file was renamed in MariaDB 11.1, so both names are
// tried.
func (s *server) backupPosition() string {
	for _, name := range []string{"mariadb_backup_info", "xtrabackup_info"} {
		raw, _ := os.ReadFile(filepath.Join(s.DataDir, name)) // Most data directories have no such file.
		if m := backupGTIDPattern.FindSubmatch(raw); m != nil {
			return string(m[1])
		}
	}
	return ""
}
