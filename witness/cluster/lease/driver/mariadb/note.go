package mariadb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"quorate/internal/atomicfile"
	"quorate/witness/cluster/lease"
)

// noteFile lies among the data that it is about: it goes when they are rebuilt.
const noteFile = "quorate.json"

// note is what the driver has learnt of this copy, and the server does not keep.
type note struct {
	Epoch     uint64         `json:"epoch,omitempty"`     // whose holder it was told to follow
	Owes      lease.Position `json:"owes,omitempty"`      // what that one had then
	Inherited lease.Position `json:"inherited,omitempty"` // see [inherited]
	Led       bool           `json:"led,omitempty"`       // it was promoted since: a source that it still names counts for nothing
	Broken    string         `json:"broken,omitempty"`    // why it cannot follow
}

func (s *server) readNote() (n note, err error) {
	raw, err := os.ReadFile(filepath.Join(s.DataDir, noteFile))
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &n)
	}
	if err != nil {
		return n, fmt.Errorf("%s in %s cannot be read: %w; without it the copy is checked anew", noteFile, s.DataDir, err)
	}
	return n, nil
}

// writeNote follows no link: the folder belongs to the server's user, and the agent is root.
func (s *server) writeNote(n note) error {
	raw, err := json.Marshal(n)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(s.DataDir, noteFile), append(raw, '\n'), 0o644)
}

// withUnlogged adds to what a copy has inherited the tables that it has without any GTID.
func (s *server) withUnlogged(ctx context.Context, st state, has lease.Position) (lease.Position, error) {
	if heads(st.received()) != "" || s.backupPosition() != "" {
		return has, nil
	}
	table, err := first(ctx, s.db, "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') LIMIT 1")
	if table == nil {
		return has, err
	}
	return merge(has, lease.Position{unlogged: 1}), nil
}

var lastChange = regexp.MustCompile(`GTID of the last change '([-,0-9]+)'`)

// backupPosition is where the backup ends from which the data were restored, or "". Its file was renamed in 11.1.
func (s *server) backupPosition() string {
	for _, name := range []string{"mariadb_backup_info", "xtrabackup_info"} {
		raw, _ := os.ReadFile(filepath.Join(s.DataDir, name)) // most copies have none
		if m := lastChange.FindSubmatch(raw); m != nil {
			return string(m[1])
		}
	}
	return ""
}
