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

// kept is how long the journal remembers: far longer than a step can run.
const kept = 400 * 24 * time.Hour

// journal has a file for each step that was begun on this machine. It is on the disk before anything of that step runs.
type journal struct {
	dir  string
	lock *os.File
}

// record is one such file.
type record struct {
	Key     string           `json:"key"`
	Job     string           `json:"job"`
	Started time.Time        `json:"began"`
	Outcome *api.TaskOutcome `json:"outcome,omitempty"` // nil until it has ended
}

func openJournal(dir string) (*journal, error) {
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot open the task journal in the agent's state directory (state_dir): %w", err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("cannot open the task journal in the agent's state directory (state_dir): %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("another agent is already running tasks with the state directory %s. Stop that agent first. "+
			"Cause: %w", dir, err), f.Close())
	}
	return &journal{dir, f}, nil
}

// close releases the lock explicitly. Closing the file is not enough while a child process that has not
// called exec yet still shares it.
func (j *journal) close() error {
	return errors.Join(syscall.Flock(int(j.lock.Fd()), syscall.LOCK_UN), j.lock.Close())
}

func (j *journal) path(key, ending string) string {
	return filepath.Join(j.dir, url.PathEscape(key)+ending)
}

// read returns nil if the step was never begun.
func (j *journal) read(key string) (*record, error) {
	raw, err := os.ReadFile(j.path(key, ".json"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	r := &record{}
	return r, json.Unmarshal(raw, r)
}

func (j *journal) write(r *record) error {
	raw, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return atomicfile.Write(j.path(r.Key, ".json"), append(raw, '\n'), 0o600)
}

// unfinished returns what an earlier agent has begun and not ended, and forgets what is old.
func (j *journal) unfinished() (out []*record) {
	files, _ := os.ReadDir(j.dir)
	for _, f := range files {
		name, ours := strings.CutSuffix(f.Name(), ".json")
		key, _ := url.PathUnescape(name)
		switch r, err := j.read(key); {
		case !ours || r == nil || err != nil: // one that cannot be read keeps its step from running
		case r.Outcome == nil:
			out = append(out, r)
		case time.Since(r.Started) > kept:
			_ = os.Remove(j.path(key, ".json"))
		}
	}
	return out
}

// note keeps the process group that runs for a step; 0 = none. It need not outlive the kernel, as the group does not.
func (j *journal) note(key string, group int) error {
	if group == 0 {
		return os.Remove(j.path(key, ".group"))
	}
	return os.WriteFile(j.path(key, ".group"), fmt.Append(nil, group, " ", birth(group)), 0o600)
}

// orphan returns the process group that an agent has left running for a step when it was killed, or 0.
func (j *journal) orphan(key string) (group int) {
	raw, _ := os.ReadFile(j.path(key, ".group"))
	var born string
	if _, err := fmt.Sscan(string(raw), &group, &born); err != nil || group <= 1 || born != birth(group) {
		return 0
	}
	return group
}

// birth tells a process from any other that has its number, also after a new start of the machine; "" if there is none.
func birth(pid int) string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if f := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(f) > 19 { // proc_pid_stat(5): starttime is field 22
		return fmt.Sprintf("%s/%s", bytes.TrimSpace(boot), f[19])
	}
	return ""
}
