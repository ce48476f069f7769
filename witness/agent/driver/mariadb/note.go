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

// noteFile is stored in the data directory, so that it disappears when the member is rebuilt.
const noteFile = "quorate.json"

// note is what the driver knows about this copy of the data and the server does not record.
type note struct {
	// Epoch is the epoch whose primary this member was checked against, and Address its address.
	Epoch   uint64 `json:"epoch,omitempty"`
	Address string `json:"address,omitempty"`
	// CatchUpPosition is the position that the primary had then. The replica is not caught up before it.
	CatchUpPosition api.Position `json:"owes,omitempty"`
	// LastOwnSeq is the number of the last transaction that this server had written itself at that time.
	LastOwnSeq uint64 `json:"own,omitempty"`
	// Inherited is described at [inherited].
	Inherited api.Position `json:"inherited,omitempty"`
	// WasPromoted reports that the member has been promoted since. A source that it still names is obsolete.
	WasPromoted bool `json:"led,omitempty"`
	// FollowError says why the member cannot follow the primary. A successful Follow clears it.
	FollowError string `json:"broken,omitempty"`

	// StartedIn and StoppedIn are the server instance in which the agent started replication, or
	// stopped it. They distinguish a stop by an administrator from a restart and from the agent's own.
	StartedIn string `json:"started_in,omitempty"`
	StoppedIn string `json:"stopped_in,omitempty"`
	// TLS holds the settings of a replication connection that has since been removed.
	TLS *linkTLS `json:"tls,omitempty"`

	// Filter is a replication filter that was set when the replica had applied FilteredAt.
	Filter     string       `json:"filter,omitempty"`
	FilteredAt api.Position `json:"filtered_at,omitempty"`
	// SkipReason says why the replica may lack changes that its position counts. It is never cleared.
	SkipReason string `json:"skipped,omitempty"`
	// Audit is the point up to which the replica is known not to have skipped a transaction.
	Audit *auditPoint `json:"audit,omitempty"`

	// Anchor identifies the binary log of a primary.
	Anchor *anchor `json:"anchor,omitempty"`
	// BinlogGapReason says why the binary log of a primary does not contain all of its writes. Marked reports
	// that a history marker has been created since. Both are cleared when all replicas have the marker.
	BinlogGapReason string `json:"break,omitempty"`
	MarkerCreated   bool   `json:"marked,omitempty"`
}

func (s *server) readNote() (n note, err error) {
	path := filepath.Join(s.DataDir, noteFile)
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &n)
	}
	if err != nil {
		return n, fmt.Errorf("cannot read the agent's state file %s. You can remove the file. The agent then compares "+
			"this member's data with the primary's again. Cause: %w", path, err)
	}
	return n, nil
}

// updateNote applies a change to the note, and writes the file if its content differs. It follows no
// symbolic link, because the directory belongs to the server's user and the agent is root.
func (s *server) updateNote(change func(*note)) error {
	s.noting.Lock()
	defer s.noting.Unlock()
	n, err := s.readNote()
	if err != nil {
		return err
	}
	before, _ := json.Marshal(n) // A note has no value that JSON cannot represent.
	change(&n)
	after, _ := json.Marshal(n)
	if bytes.Equal(before, after) {
		return nil
	}
	return atomicfile.Write(filepath.Join(s.DataDir, noteFile), append(after, '\n'), 0o644)
}

// withUnlogged adds the history [unlogged] to a position if the server has tables but no GTID.
func (s *server) withUnlogged(ctx context.Context, st state, has api.Position) (api.Position, error) {
	if heads(st.received()) != "" || s.backupPosition() != "" {
		return has, nil
	}
	table, err := first(ctx, s.db,
		"SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA NOT IN "+systemSchemas+" LIMIT 1")
	if table == nil {
		return has, err
	}
	return merge(has, api.Position{unlogged: 1}), nil
}

var lastChange = regexp.MustCompile(`GTID of the last change '([-,0-9]+)'`)

// backupPosition returns the GTID position of the restored backup, or "". Its file was renamed in 11.1.
func (s *server) backupPosition() string {
	for _, name := range []string{"mariadb_backup_info", "xtrabackup_info"} {
		raw, _ := os.ReadFile(filepath.Join(s.DataDir, name)) // most copies have none
		if m := lastChange.FindSubmatch(raw); m != nil {
			return string(m[1])
		}
	}
	return ""
}
