package task

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
	"github.com/quorate/quorate/witness/api"
)

// journalRetention is how long the record of a finished step is kept. It is far longer than a step
// can run.
const journalRetention = 400 * 24 * time.Hour

// journal is a directory with one file for each recovery plan step that was started on this host.
// The file is on disk before the step runs, so that no step runs twice, even after a crash.
type journal struct {
	dir  string
	lock *os.File
}

// record is the content of one journal file.
type record struct {
	Key     string           `json:"key"`
	Job     string           `json:"job"`
	Started time.Time        `json:"began"`
	Outcome *api.TaskOutcome `json:"outcome,omitempty"` // Outcome is nil until the step has ended.
}

// openJournal creates the journal directory if necessary, and locks it. It returns an error if
// another agent holds the lock.
func openJournal(dir string) (*journal, error) {
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot open the task journal in the agent's state directory (state_dir): %w", err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot open the task journal in the agent's state directory (state_dir): %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = fmt.Errorf("another agent is already running tasks with the state directory %s. "+
				"Stop that agent first", dir)
		} else {
			err = fmt.Errorf("cannot lock the state directory %s: %w", dir, err)
		}
		return nil, errors.Join(err, f.Close())
	}
	return &journal{dir, f}, nil
}

// close releases the lock explicitly. Closing the file is not enough while a child process that has
// not called exec yet still shares it.
func (j *journal) close() error {
	return errors.Join(syscall.Flock(int(j.lock.Fd()), syscall.LOCK_UN), j.lock.Close())
}

// filePath returns the path of the journal file for a step's key, with the given suffix.
func (j *journal) filePath(key, suffix string) string {
	return filepath.Join(j.dir, url.PathEscape(key)+suffix)
}

// readRecord returns the record of a step, or nil if the step was never started.
func (j *journal) readRecord(key string) (*record, error) {
	raw, err := os.ReadFile(j.filePath(key, ".json"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	r := &record{}
	return r, json.Unmarshal(raw, r)
}

// writeRecord atomically creates or replaces the record of a step.
func (j *journal) writeRecord(r *record) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(j.filePath(r.Key, ".json"), append(raw, '\n'), 0o600)
}

// pruneAndListUnfinished returns the records of steps that an earlier agent started but did not
// finish. It also deletes the records of finished steps that are older than journalRetention.
func (j *journal) pruneAndListUnfinished() (out []*record) {
	files, _ := os.ReadDir(j.dir)
	for _, f := range files {
		name, isRecord := strings.CutSuffix(f.Name(), ".json")
		key, _ := url.PathUnescape(name)
		r, err := j.readRecord(key)
		switch {
		case !isRecord || r == nil || err != nil:
			// An unreadable record is kept, so that it still prevents its step from running again.
		case r.Outcome == nil:
			out = append(out, r)
		case time.Since(r.Started) > journalRetention:
			_ = os.Remove(j.filePath(key, ".json"))
		}
	}
	return out
}

// recordProcessGroup stores the process group that is running for a step, so that a later agent can
// kill it. A group of 0 removes the entry. The file is not synced, because the process group does
// not survive a reboot either.
func (j *journal) recordProcessGroup(key string, group int) error {
	if group == 0 {
		return os.Remove(j.filePath(key, ".group"))
	}
	return os.WriteFile(j.filePath(key, ".group"), fmt.Append(nil, group, " ", processIdentity(group)), 0o600)
}

// findOrphanedGroup returns the process group that a killed agent left running for a step. It
// returns 0 if there is none, or if the group's ID now belongs to another process. The next agent
// kills that group, because nothing enforces the step's timeout anymore.
func (j *journal) findOrphanedGroup(key string) (group int) {
	raw, _ := os.ReadFile(j.filePath(key, ".group"))
	var identity string
	_, err := fmt.Sscan(string(raw), &group, &identity)
	if err != nil || group <= 1 || identity != processIdentity(group) {
		return 0
	}
	return group
}

// processIdentity returns the boot ID and the start time of a process. Together they distinguish
// the process from any other with the same PID, even after a reboot. It returns "" if the process
// does not exist.
func processIdentity(pid int) string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	// The fields after the command name start with field 3, and starttime is field 22. See
	// proc_pid_stat(5).
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) > 19 {
		return fmt.Sprintf("%s/%s", bytes.TrimSpace(boot), fields[19])
	}
	return ""
}
