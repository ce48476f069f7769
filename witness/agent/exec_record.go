package agent

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/agent/core"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/epoch"
)

// execRecord is the file in which an [Exec] keeps its session. If the agent exits without a
// release, the next agent for the same member finds the file and releases the session.
type execRecord struct {
	Witnesses []string `json:"witnesses"`
	Lease     string   `json:"lease"`
	Member    string   `json:"member"`
	Session   string   `json:"session"`
	BootID    string   `json:"boot"`

	// MayRun reports that the command was started and has not been seen to exit.
	MayRun bool `json:"may_run,omitempty"`
	// Supervisor is the init process of the command's PID namespace. It is nil without a namespace.
	Supervisor *process `json:"keeper,omitempty"`
}

// process identifies a process within one boot, even if its PID is used again.
type process struct {
	PID     int    `json:"pid"`
	Started string `json:"started"`
}

// findProcess returns the running process with this PID, or nil.
func findProcess(pid int) *process {
	// These are indexes into /proc/PID/stat, counted after the command's name.
	const stateField, startField = 0, 19
	raw, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(raw[bytes.LastIndexByte(raw, ')')+1:]))
	if len(fields) <= startField || fields[stateField] == "Z" {
		return nil
	}
	return &process{PID: pid, Started: fields[startField]}
}

// isRunning reports whether this process, and not a later one with the same PID, is still running.
func (p *process) isRunning() bool {
	now := findProcess(p.PID)
	return now != nil && *now == *p
}

// execStore writes the record of one running [Exec]. It keeps the file locked, because several
// agents may share the directory. A failure is logged and does not keep the command from running.
type execStore struct {
	dir string
	log *slog.Logger

	mu     sync.Mutex
	record execRecord
	file   *os.File // file is nil while there is no session.
	// failed disables the store after an error.
	failed bool
}

// openExecStore creates the state directory and returns a store that has no file yet. It returns an
// error only if the boot ID cannot be read.
func openExecStore(e *Exec, log *slog.Logger) (*execStore, error) {
	boot, _, err := epoch.BootClock()
	s := &execStore{dir: e.StateDir, log: log}
	s.record = execRecord{Witnesses: e.Client.Witnesses, Lease: e.Lease, Member: e.Member, BootID: boot}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		s.disableAfterError(err)
	}
	return s, err
}

// save records the session. It never returns an error, so a failing disk does not block the
// command.
func (s *execStore) save(r core.Record) error {
	s.update(func(record *execRecord) { record.Session = r.Session })
	return nil
}

// update applies change to the record, and writes the file if the record has changed. It removes
// the file when the session has ended.
func (s *execStore) update(change func(*execRecord)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.record
	change(&s.record)
	isNewSession := before.Session != s.record.Session
	isChanged := isNewSession || before.MayRun != s.record.MayRun || before.Supervisor != s.record.Supervisor
	switch {
	case s.failed || !isChanged:
	case s.record.Session == "":
		s.removeFile()
	default:
		if err := s.writeRecord(isNewSession); err != nil {
			s.disableAfterError(err)
		}
	}
}

// writeRecord creates and locks the file if necessary, and replaces its content in place, because a
// rename would lose the lock. It syncs only if durable is set, which is needed for a new session:
// the other fields mean nothing after a reboot.
func (s *execStore) writeRecord(durable bool) (err error) {
	if s.file == nil {
		path := filepath.Join(s.dir, "exec-"+rand.Text()+".json")
		if s.file, err = os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600); err != nil {
			return err
		}
		if err := syscall.Flock(int(s.file.Fd()), syscall.LOCK_EX); err != nil {
			return err
		}
	}
	raw, err := json.Marshal(s.record)
	if err != nil {
		return err
	}
	// The rest of a longer record stays in the file. The reader stops after the first JSON value.
	if _, err := s.file.WriteAt(raw, 0); err != nil || !durable {
		return err
	}
	dir, err := os.Open(s.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return errors.Join(s.file.Sync(), dir.Sync())
}

// disableAfterError stops all further writes and removes the file. An outdated file could claim
// that a running command has not been started.
func (s *execStore) disableAfterError(err error) {
	s.failed = true
	s.removeFile()
	s.log.Warn("cannot save the lease state to disk. If the agent crashes, it will be unable to release the lease "+
		"when it restarts. Set --state-dir to a writable directory", "err", err)
}

// removeFile deletes and closes the record's file, if there is one. It ignores errors.
func (s *execStore) removeFile() {
	if s.file != nil {
		_ = os.Remove(s.file.Name())
		_ = s.file.Close()
		s.file = nil
	}
}

// close unlocks the file and returns its path, or "" if there is none.
func (s *execStore) close() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		return ""
	}
	_ = s.file.Close()
	return s.file.Name()
}

// releaseAbandoned releases the sessions that earlier agents of the same member have left behind.
func (s *execStore) releaseAbandoned(ctx context.Context, witnesses *leaseclient.Client, from origin) error {
	entries, _ := os.ReadDir(s.dir)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "exec-") {
			continue
		}
		if err := s.releaseFile(ctx, witnesses, from, filepath.Join(s.dir, entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

// releaseFile releases the session in one record file and removes the file, if an earlier agent of
// the same member has abandoned it. It retries until ctx is done or authentication fails.
//
// A session is released only when its command has certainly stopped. Otherwise another member could
// start the command while it is still running here.
func (s *execStore) releaseFile(ctx context.Context, witnesses *leaseclient.Client, from origin, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return nil // The file has just been removed, or belongs to another user.
	}
	defer file.Close()
	old, ok := s.readAbandoned(file)
	if !ok {
		return nil
	}
	mayRun := old.MayRun && old.BootID == s.record.BootID
	if mayRun && old.Supervisor == nil {
		// Without a PID namespace, children of the command may have survived. Only fencing stops
		// them.
		_ = os.Remove(path)
		return nil
	}
	request := api.ReleaseRequest{
		LeaseRequest: api.LeaseRequest{Member: old.Member, Session: old.Session},
		EndSession:   true,
	}
	request.Report.Reason = "the previous agent process exited"
	pending := pendingRelease{Lease: old.Lease, Request: from.addTo(request)}
	for ctx.Err() == nil {
		if mayRun && old.Supervisor.isRunning() {
			err = errors.New("the previous run's command is still running. Try again when it has exited")
		} else if err = pending.send(ctx, witnesses); err == nil {
			_ = os.Remove(path)
			return nil
		} else if client.AllErrorsMatch(err, client.IsAuthError) {
			return err
		}
		retry.Sleep(ctx, releaseRetryInterval)
	}
	const stopped = "%w, because a previous run on this host still holds the lease. The agent stopped waiting for " +
		"its release (%w)"
	if err = cmp.Or(err, ctx.Err()); errors.Is(err, ctx.Err()) {
		return fmt.Errorf(stopped, ErrLeaseNotAcquired, err)
	}
	return fmt.Errorf(stopped+". Cause: %w", ErrLeaseNotAcquired, ctx.Err(), err)
}

// readAbandoned locks and reads a record. It returns false if the record's agent is running, or if
// the record is about another member.
func (s *execStore) readAbandoned(file *os.File) (old execRecord, ok bool) {
	if syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return old, false
	}
	if json.NewDecoder(io.LimitReader(file, 64<<10)).Decode(&old) != nil {
		return old, false
	}
	sameWitnesses := slices.ContainsFunc(old.Witnesses, func(url string) bool {
		return slices.Contains(s.record.Witnesses, url)
	})
	return old, sameWitnesses && old.Lease == s.record.Lease && old.Member == s.record.Member
}
