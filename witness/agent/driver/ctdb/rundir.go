package ctdb

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/atomicfile"
)

// RunDir is the directory through which the agent, the lock helper and the event script
// communicate. Its files refer to process IDs and to CLOCK_BOOTTIME, so it must not survive a reboot.
type RunDir string

// DefaultRunDir is not below /run/ctdb, which systemd removes when CTDB stops.
const DefaultRunDir RunDir = "/run/quorate-ctdb"

// These are the files in a RunDir.
const (
	// filePromoted names the ctdbd process that may take the lock. The driver writes and removes it.
	filePromoted = "promoted"
	// fileHeartbeat contains a heartbeat, which the agent writes at every pollInterval.
	fileHeartbeat = "heartbeat"
	// fileLeader contains a leaderRecord. It exists while CTDB may consider this node its leader.
	fileLeader = "leader"
	// fileHelperLock is locked by the one helper that has the cluster lock.
	fileHelperLock = "helper.lock"
	// fileAddress and an IP address name a file that contains a publicAddress. The file exists
	// between the events takeip and releaseip.
	fileAddress = "address-"
)

// pollInterval is the time between two checks of the files and of the public addresses.
const pollInterval = 200 * time.Millisecond

// heartbeat is the state of the agent, with times on CLOCK_BOOTTIME.
type heartbeat struct {
	At        time.Duration `json:"at"`
	LockUntil time.Duration `json:"lock_until"` // When the lock helper must have exited.
	RepliedAt time.Duration `json:"replied_at"` // When the issuer of permits last replied.
	Socket    string        `json:"socket"`     // The path of ctdbd's socket.
}

// leaderRecord names the processes that have taken the cluster lock.
type leaderRecord struct {
	Daemon   process `json:"ctdbd"`
	Recovery process `json:"recoverd"`
	Helper   process `json:"helper"`
	// Released means that the helper has received SIGTERM, with which CTDB drops the lock.
	Released bool `json:"released"`
}

type publicAddress struct {
	Prefix    netip.Prefix `json:"prefix"`
	Interface string       `json:"interface"`
}

func (d RunDir) filePath(name string) string { return filepath.Join(string(d), name) }

// readFile decodes a file. It leaves into unchanged if the file does not exist.
func (d RunDir) readFile(name string, into any) error {
	raw, err := os.ReadFile(d.filePath(name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}

func (d RunDir) writeFile(name string, value any) error {
	raw, err := json.Marshal(value)
	if err := errors.Join(err, os.MkdirAll(string(d), 0o700)); err != nil {
		return err
	}
	return atomicfile.Write(d.filePath(name), raw, 0o600)
}

func (d RunDir) removeFile(name string) error {
	if err := os.Remove(d.filePath(name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// readHeartbeat returns the zero value, which allows nothing, if the file cannot be read.
func (d RunDir) readHeartbeat() (h heartbeat) {
	if d.readFile(fileHeartbeat, &h) != nil {
		return heartbeat{}
	}
	return h
}

// process identifies a process even if its ID is reused.
type process struct {
	PID     int    `json:"pid"`
	Started string `json:"started"` // The start time, in clock ticks since the boot.
}

type processInfo struct {
	process
	name   string
	parent int
}

// inspectProcess reads /proc/PID/stat, see proc(5). It returns os.ErrProcessDone if the process has
// exited.
func inspectProcess(pid int) (processInfo, error) {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return processInfo{}, os.ErrProcessDone
	} else if err != nil {
		return processInfo{}, err
	}
	_, stat, _ := strings.Cut(string(raw), "(")
	end := strings.LastIndex(stat, ")")
	fields := strings.Fields(stat[end+1:])
	if end < 0 || len(fields) < 20 {
		return processInfo{}, fmt.Errorf("/proc/%d/stat has an unknown format", pid)
	}
	if fields[0] == "Z" || fields[0] == "X" {
		return processInfo{}, os.ErrProcessDone
	}
	parent, err := strconv.Atoi(fields[1])
	return processInfo{process{pid, fields[19]}, stat[:end], parent}, err
}

// hasExited reports whether the process is certainly gone. That is true of the zero value.
func (p process) hasExited() bool {
	info, err := inspectProcess(p.PID)
	return errors.Is(err, os.ErrProcessDone) || err == nil && info.process != p
}

func (p process) sendKill() {
	if info, err := inspectProcess(p.PID); err == nil && info.process == p {
		_ = syscall.Kill(p.PID, syscall.SIGKILL) // The callers check the effect.
	}
}

// pollUntil reports whether the condition has become true before ctx was done.
func pollUntil(ctx context.Context, interval time.Duration, condition func() bool) bool {
	for !condition() {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(interval):
		}
	}
	return true
}
