package galera

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/api"
)

const (
	stateFile = "grastate.dat"
	noHistory = "00000000-0000-0000-0000-000000000000"
	// commandPause is the shortest time between two attempts to start or to recover the server.
	commandPause = 3 * time.Second
)

var (
	savedPositionPattern     = regexp.MustCompile(`uuid:\s+(\S+)\s+seqno:\s+(-?\d+)`)
	recoveredPositionPattern = regexp.MustCompile(`--wsrep_start_position=([0-9a-f-]+):(-?\d+)`)
)

// hasServerProcess reports whether a server runs in the data directory. A Galera node that waits for
// the other node or for a state transfer has no socket, PID file or file lock yet.
func (c Config) hasServerProcess() (bool, error) {
	dataDir, err := os.Stat(c.DataDir)
	if err != nil {
		return false, err
	}
	processes, err := os.ReadDir("/proc")
	for _, process := range processes {
		dir := "/proc/" + process.Name()
		if cwd, err := os.Stat(dir + "/cwd"); err != nil || !os.SameFile(cwd, dataDir) {
			continue
		}
		if name, _ := os.ReadFile(dir + "/comm"); string(name) == "mariadbd\n" || string(name) == "mysqld\n" {
			return true, nil
		}
	}
	return false, err
}

// fingerprintData returns a text that changes when a server has used the data directory.
func (c Config) fingerprintData() string {
	text := "stopped"
	for _, name := range []string{stateFile, "ib_logfile0"} {
		if info, err := os.Stat(filepath.Join(c.DataDir, name)); err == nil {
			text += fmt.Sprint(" ", info.ModTime().UnixNano())
		}
	}
	return text
}

// observeProcess describes a server that could not be queried.
func (l *loop) observeProcess(queryErr error) observation {
	dialErr, isSyscall := errors.AsType[*os.SyscallError](queryErr)
	hasNoSocket := isSyscall && (errors.Is(dialErr, syscall.ENOENT) || errors.Is(dialErr, syscall.ECONNREFUSED))
	if !hasNoSocket {
		return unknownBecause("the agent cannot query the server. Cause: " + queryErr.Error())
	}
	if isRunning, err := l.config.hasServerProcess(); err != nil {
		return unknownBecause("the agent cannot tell whether the server is running: " + err.Error())
	} else if isRunning || l.command != nil {
		return unknownBecause("the server is starting, stopping or receiving a state transfer")
	}
	seen := observation{instance: l.config.fingerprintData()}
	if seen.instance == l.recovered.instance {
		seen = l.recovered
	}
	seen.state = api.ComponentInactive
	seen.isStopped = true
	seen.reason = "the server is stopped"
	if l.commandErr != nil {
		seen.warnings = []string{l.commandErr.Error()}
		// An interrupted rsync transfer leaves InnoDB files that do not match. MariaDB 10.11 then fails
		// in the recovery that precedes every start, and never requests another transfer.
		if saved, err := l.config.readSavedPosition(); err == nil && saved == nil {
			seen.reason = "the server does not start, possibly because of an interrupted state transfer. " +
				`See "Repair a node" in docs/guides/galera.md`
		}
	}
	return seen
}

// readSavedPosition returns the match for the position in grastate.dat. It returns nil if the file
// is missing, or marks the data as incomplete.
func (c Config) readSavedPosition() (saved []string, err error) {
	raw, err := os.ReadFile(filepath.Join(c.DataDir, stateFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if match := savedPositionPattern.FindStringSubmatch(string(raw)); match != nil && match[1] != noHistory {
		saved = match
	}
	return saved, nil
}

var errPeerIsBehind = errors.New("the server was not started, because it has writes that the other node lacks. " +
	"Rejoining would erase them. The other node may have been bootstrapped manually. Back up both data directories " +
	"before you start or stop a server. Then decide which node's data to keep")

// lacksOwnWrites reports whether the other node formed its component before the last commit of this
// stopped node. Joining that component would discard acknowledged writes.
//
// In Galera 4, the formation of a component uses a sequence number of its own. If that number equals
// the last commit, the other node has therefore not received that commit.
func lacksOwnWrites(peer api.Component, own observation) bool {
	return peer.State == api.ComponentAlone && peer.History == own.history && peer.Seqno <= own.committed
}

// repairServer takes the next step to bring an inactive server into a primary component.
func (l *loop) repairServer(ctx context.Context, seen observation, tiebreak api.Tiebreak) error {
	peer := tiebreak.Peer
	switch {
	case time.Now().Before(l.nextCommandAt):
	case l.hasVote(tiebreak):
		return l.bootstrapServer(ctx, seen, tiebreak.Forced)
	case !seen.isStopped: // A running node rejoins automatically.
	case seen.instance != l.recovered.instance:
		if l.recovered, l.commandErr = l.config.recoverPosition(ctx); l.commandErr != nil {
			l.nextCommandAt = time.Now().Add(commandPause)
		}
	case peer.Answers == l.claim && lacksOwnWrites(peer, seen):
		l.commandErr = errPeerIsBehind
	case peer.State == api.ComponentAlone && peer.Claim != "" && !tiebreak.PeerHasVote:
		// Without the vote, the other node would not survive a failure of this one while it joins.
	case peer.State == api.ComponentAlone && l.claim != "" && peer.Answers == l.claim:
		l.log.Info("starting the server, so that it joins the other node")
		return l.startCommand(ctx, l.config.StartCommand)
	}
	return l.commandErr
}

// recoverPosition runs the crash recovery of a stopped server, and returns its last commit. The
// history is empty if Galera has marked the data as incomplete, as it does during a state transfer.
func (c Config) recoverPosition(ctx context.Context) (observation, error) {
	path := filepath.Join(c.DataDir, stateFile)
	saved, err := c.readSavedPosition()
	if err != nil {
		return observation{}, err
	}
	if saved == nil {
		return observation{instance: c.fingerprintData()}, nil
	}
	if err := c.createRuntimeDirs(ctx); err != nil {
		return observation{}, err
	}
	before, beforeErr := os.Stat(path)
	out, err := runCommand(ctx, c.withDefaultsFile("galera_recovery"))
	seen := observation{instance: c.fingerprintData()}
	after, afterErr := os.Stat(path)
	if err := errors.Join(err, beforeErr, afterErr); err != nil {
		return observation{}, err
	}
	if !after.ModTime().Equal(before.ModTime()) {
		return observation{}, errors.New("the agent could not determine the server's last committed position. The " +
			"server started while galera_recovery was still reading that position")
	}
	seen.history, seen.committed = parsePosition(saved, recoveredPositionPattern.FindStringSubmatch(out))
	return seen, nil
}

// createRuntimeDirs creates the directories of the socket and the PID file if they are missing. The
// crash recovery of MariaDB 10.11 binds the socket, but some of Debian's packages create /run/mysqld
// only when mariadb.service starts.
func (c Config) createRuntimeDirs(ctx context.Context) error {
	file, err := c.readOptionFiles(ctx)
	if err != nil {
		return err
	}
	var dataDir syscall.Stat_t
	if err := syscall.Stat(c.DataDir, &dataDir); err != nil {
		return fmt.Errorf("the owner of %s cannot be read: %w", c.DataDir, err)
	}
	for _, path := range []string{c.Socket, file["pid_file"]} {
		dir := filepath.Dir(path)
		if _, err := os.Stat(dir); err == nil || !filepath.IsAbs(dir) {
			continue
		}
		argv := []string{"install", "-d", "-m", "755", "-o", fmt.Sprint(dataDir.Uid), dir}
		if _, err := runCommand(ctx, argv); err != nil {
			return err
		}
	}
	return nil
}

// parsePosition combines the matches for the positions in grastate.dat and in InnoDB. The history is
// empty unless they belong together.
func parsePosition(saved, recovered []string) (history string, seqno uint64) {
	if recovered == nil || recovered[1] != saved[1] {
		return "", 0
	}
	for _, match := range [][]string{saved, recovered} {
		if n, err := strconv.ParseUint(match[2], 10, 63); err == nil { // After a crash, one is -1.
			history = match[1]
			seqno = max(seqno, n)
		}
	}
	return history, seqno
}

// bootstrapServer makes the server a primary component.
//
// A forced bootstrap begins a new history. The other node may have writes under the sequence numbers
// that are now reused, and would otherwise rejoin incrementally and keep those writes.
func (l *loop) bootstrapServer(ctx context.Context, seen observation, isForced bool) error {
	l.log.Warn("bootstrapping the Galera cluster from this node, because the witnesses gave it the deciding "+
		"vote", "seqno", seen.committed, "forced", isForced)
	l.nextCommandAt = time.Now().Add(commandPause)
	switch {
	case !seen.isStopped && isForced:
		return l.execLocked(ctx, "SHUTDOWN")
	case !seen.isStopped:
		// The condition covers a delay in which the nodes have merged and were separated again.
		return l.execLocked(ctx, "SET GLOBAL wsrep_provider_options = IF((SELECT VARIABLE_VALUE FROM "+
			"information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'wsrep_last_committed') = ?, "+
			"'pc.bootstrap=YES', 'pc.ignore_sb=false')", seen.committed)
	}
	prepare := markSafeToBootstrap
	if isForced {
		prepare = os.RemoveAll
	}
	if err := prepare(filepath.Join(l.config.DataDir, stateFile)); err != nil {
		return err
	}
	return l.startCommand(ctx, l.config.BootstrapCommand)
}

// markSafeToBootstrap sets the flag without which Galera refuses a bootstrap. It overwrites a single
// byte, so the file keeps its owner and survives a crash.
func markSafeToBootstrap(path string) error {
	const key = "safe_to_bootstrap: "
	raw, err := os.ReadFile(path)
	offset := bytes.Index(raw, []byte(key+"0"))
	if err != nil || offset < 0 {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("1"), int64(offset+len(key)))
	return errors.Join(err, f.Close())
}

// startCommand runs a start command in the background, because it lasts as long as a state transfer.
// It first reads the option files again, since they may have changed while the server was stopped.
func (l *loop) startCommand(ctx context.Context, argv []string) error {
	file, err := l.config.readOptionFiles(ctx)
	if err != nil {
		return err
	}
	l.file = file
	if unsafe := checkOptionFiles(file); len(unsafe) > 0 {
		return errors.New("the server was not started, because its settings are unsafe. " +
			"With these settings, " + unsafe[0])
	}
	done := make(chan error, 1)
	l.command = done
	go func() { done <- l.runWithCleanup(context.WithoutCancel(ctx), argv) }()
	return nil
}

// withDefaultsFile returns the command line of a MariaDB tool that reads the server's option files.
func (c Config) withDefaultsFile(program string) []string {
	if c.DefaultsFile == "" {
		return []string{program}
	}
	return []string{program, "--defaults-file=" + c.DefaultsFile}
}

// runCommand returns the output of a command. An error includes the cause from that output.
func runCommand(ctx context.Context, argv []string) (string, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.WaitDelay = time.Second // The server may keep the command's output open.
	// The server would otherwise report its own state to systemd as that of the agent's unit.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "NOTIFY_SOCKET=") })
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return "", fmt.Errorf("`%s` failed (%w): %s", cmd, err, findCause(string(out)))
	}
	return string(out), nil
}

// findCause returns the server's first error in the output of a command, or else the end of that
// output on one line.
func findCause(out string) string {
	if _, rest, hasError := strings.Cut(out, "[ERROR] "); hasError {
		out, _, _ = strings.Cut(rest, "\n")
	}
	return strings.Join(strings.Fields(out[max(0, len(out)-300):]), " ")
}
