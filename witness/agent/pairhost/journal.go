package pairhost

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/agent/pairproto"
)

const (
	journalPath = "/var/lib/quorate-adopt.json"
	lockPath    = "/run/quorate-adopt.lock"
)

// journal records the state of a host before its adoption, so that a rollback can restore that
// state. It contains passwords, so only root may read it.
type journal struct {
	Request pairproto.Request `json:"request"`

	Files          []file   `json:"files"`   // Files holds the files that existed, with their content.
	Created        []string `json:"created"` // Created lists the files that did not exist.
	UnitWasEnabled bool     `json:"unit_was_enabled"`

	// Settings has the server's run-time settings.
	Settings map[string]string `json:"settings"`
	// Link has the replication settings of a MariaDB replica, as clauses of CHANGE MASTER.
	Link map[string]string `json:"link,omitempty"`
	// Sentinels lists the Redis Sentinels that monitored the pair. It is written before the pair is
	// removed from any of them.
	Sentinels []sentinel `json:"sentinels,omitempty"`
	// AgentStarted is written before the agent is started.
	AgentStarted bool `json:"agent_started"`
}

// file is the content, mode and owner of a file to write or to restore.
type file struct {
	Path    string      `json:"path"`
	Content []byte      `json:"content"`
	Mode    fs.FileMode `json:"mode"`
	UID     int         `json:"uid"`
	GID     int         `json:"gid"`
}

// write replaces the file atomically, and creates its directory if necessary.
func (f file) write() error {
	if err := atomicfile.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
		return err
	}
	return atomicfile.WriteWith(f.Path, f.Content, f.Mode, func(created *os.File) error {
		return created.Chown(f.UID, f.GID)
	})
}

// readFile returns the content, mode and owner of a file. It does not follow a symbolic link. Some
// directories belong to the database's user, who could otherwise make a rollback copy any file of
// root.
func readFile(path string) (file, error) {
	opened, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return file{}, err
	}
	defer opened.Close()
	info, err := opened.Stat()
	if err != nil {
		return file{}, err
	}
	owner := info.Sys().(*syscall.Stat_t)
	f := file{Path: path, Mode: info.Mode().Perm(), UID: int(owner.Uid), GID: int(owner.Gid)}
	f.Content, err = io.ReadAll(opened)
	return f, err
}

// saveFiles records the present state of every file that a plan changes: those that it writes
// (p.files), and those that its actions or the agent change (p.touched). A rollback of the adoption
// restores the files from this record.
func (j *journal) saveFiles(p *plan) error {
	paths := p.touched
	for _, f := range p.files {
		paths = append(paths, f.Path)
	}
	for _, path := range paths {
		f, err := readFile(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			j.Created = append(j.Created, path)
		case err != nil:
			return fmt.Errorf("cannot back up a file before the adoption changes it: %w", err)
		default:
			j.Files = append(j.Files, f)
		}
	}
	return nil
}

// restoreFiles rewrites the saved files and removes those that the adoption created. It continues
// after a failure, and returns all errors.
func (j *journal) restoreFiles() error {
	var failures []error
	for _, f := range j.Files {
		failures = append(failures, f.write())
	}
	for _, path := range j.Created {
		failures = append(failures, atomicfile.Remove(path))
	}
	return errors.Join(failures...)
}

func (j *journal) write() error {
	raw, err := json.Marshal(j)
	if err != nil {
		return err
	}
	return atomicfile.Write(journalPath, raw, 0o600)
}

// readJournal reads the journal from disk. It returns nil if no adoption is in progress.
func readJournal() (*journal, error) {
	raw, err := os.ReadFile(journalPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var j journal
	if err := json.Unmarshal(raw, &j); err != nil {
		return nil, fmt.Errorf("cannot read %s: %w", journalPath, err)
	}
	return &j, nil
}

func removeJournal() error { return atomicfile.Remove(journalPath) }

// lockJournal takes an exclusive file lock, and so waits until no other step that changes the host
// is running.
func lockJournal() (unlock func(), err error) {
	lock, err := os.OpenFile(lockPath, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot lock %s: %w", lockPath, err), lock.Close())
	}
	return func() { _ = lock.Close() }, nil
}
