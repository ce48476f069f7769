package ctdb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/selffence"
)

// These are the responses of a lock helper (cluster_mutex_helper.txt in CTDB's documentation).
const (
	lockHeld      = "0"
	lockContended = "1"
	lockFailed    = "3"
)

// recoveryDaemonName is the name of the child of ctdbd that holds elections.
const recoveryDaemonName = "ctdb_recoverd"

// promotionWait is how long the helper waits for the lease. In a switchover, CTDB holds its election
// just before the lease moves, and would hold the next one only after `leader timeout` (5 seconds).
const promotionWait = 2 * time.Second

var errContended = errors.New("the cluster lock is not available to this process")

// HoldLock is the main function of CTDB's cluster lock helper. It writes one character to out. If it
// has taken the lock, it returns when ctx is done, its parent exits, or the lock is lost. The
// process must then exit, because that is how CTDB learns of the loss.
//
// The lease stays with the agent when CTDB drops the lock, so an election needs no witness.
func (d RunDir) HoldLock(ctx context.Context, out io.Writer) error {
	h := lockHelper{dir: d}
	err := h.takeLock(ctx)
	defer h.file.Close()
	if errors.Is(err, errContended) {
		_, err = io.WriteString(out, lockContended)
		return err
	} else if err != nil {
		_, _ = io.WriteString(out, lockFailed)
		return fmt.Errorf("this node cannot become the CTDB leader, because the lock helper failed. "+
			"Check that %s is writable. Cause: %w", d, err)
	}
	if _, err := io.WriteString(out, lockHeld); err != nil {
		return err
	}
	// The loss is not logged here, because a blocked log must not delay the exit.
	if pollUntil(ctx, pollInterval, func() bool { return os.Getppid() != h.Recovery.PID || h.extendAlarm() != nil }) {
		return nil
	}
	h.Released = true
	return d.writeFile(fileLeader, h.leaderRecord)
}

type lockHelper struct {
	leaderRecord
	dir  RunDir
	file *os.File
	// alarm kills the helper at its deadline, even if the helper or the agent is frozen.
	alarm *selffence.Alarm
}

// takeLock returns nil if the parent process may be the leader.
func (h *lockHelper) takeLock(ctx context.Context) error {
	parent, err := inspectProcess(os.Getppid())
	if err != nil {
		return err
	}
	// At the end of a recovery, ctdbd itself starts a helper to verify that it cannot get the lock.
	if parent.name != recoveryDaemonName {
		return errContended
	}
	self, selfErr := inspectProcess(os.Getpid())
	daemon, daemonErr := inspectProcess(parent.parent)
	if err := errors.Join(selfErr, daemonErr, os.MkdirAll(string(h.dir), 0o700)); err != nil {
		return err
	}
	h.leaderRecord = leaderRecord{Daemon: daemon.process, Recovery: parent.process, Helper: self.process}
	if err := h.replacePreviousHelper(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, promotionWait)
	defer cancel()
	if !pollUntil(ctx, pollInterval/2, func() bool { return h.readDeadline() > selffence.Now() }) {
		return errContended
	}
	if h.alarm, err = selffence.NewAlarm(syscall.SIGKILL); err != nil {
		return err
	}
	// Invariant: the helper writes fileLeader before its final check of filePromoted, and a demotion
	// removes filePromoted before it reads fileLeader. A demotion therefore cannot miss a leader.
	if err := h.dir.writeFile(fileLeader, h.leaderRecord); err != nil {
		return err
	}
	if err := h.extendAlarm(); err != nil {
		return errors.Join(err, h.dir.removeFile(fileLeader))
	}
	return nil
}

// replacePreviousHelper locks fileHelperLock and removes fileLeader. A recovery daemon asks for the
// lock only after it has stopped being the leader, so this call is the evidence that Demote needs.
func (h *lockHelper) replacePreviousHelper() (err error) {
	if h.file, err = os.OpenFile(h.dir.filePath(fileHelperLock), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return err
	}
	if err := syscall.Flock(int(h.file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		return errContended
	} else if err != nil {
		return err
	}
	var previous leaderRecord
	if err := h.dir.readFile(fileLeader, &previous); err != nil {
		return err
	}
	if previous.Recovery != h.Recovery && !previous.Recovery.hasExited() {
		return errContended
	}
	return h.dir.removeFile(fileLeader)
}

// readDeadline returns until when this helper may have the lock, or 0.
func (h *lockHelper) readDeadline() time.Duration {
	var promoted process
	if h.dir.readFile(filePromoted, &promoted) != nil || promoted != h.Daemon {
		return 0
	}
	return h.dir.readHeartbeat().LockUntil
}

func (h *lockHelper) extendAlarm() error {
	deadline := h.readDeadline()
	if deadline <= selffence.Now() {
		return errContended
	}
	return h.alarm.Set(deadline)
}
