package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/witness/agent/driver"
)

const (
	startAdvice = "The server must always start as a replica. Add exactly `--replicaof 127.0.0.1 0` to its start " +
		"command (see docs/guides/redis.md)"

	pollInterval = 10 * time.Millisecond
	// shutdownTimeout is the time that SHUTDOWN gets to flush the append-only file.
	shutdownTimeout = 100 * time.Millisecond
	// listenTimeout is the time that a started server gets to open its socket. It does that before
	// it loads its data.
	listenTimeout = 15 * time.Second
)

var errStartsAsPrimary = errors.New("the server is configured to start as a primary. That could cause split-brain or " +
	"erase the replica's data. " + startAdvice + ". Then restart the agent")

// dialLocal connects to the server on this machine, through its Unix socket if one is configured.
func (s *server) dialLocal(ctx context.Context) (net.Conn, error) {
	if s.Socket == "" {
		return new(net.Dialer).DialContext(ctx, "tcp", s.Address)
	}
	return new(net.Dialer).DialContext(ctx, "unix", s.Socket)
}

// waitUntil polls until done returns true or an error. If the context ends first, the error starts
// with the given text.
func waitUntil(ctx context.Context, text string, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s (%w)", text, ctx.Err())
		case <-time.After(pollInterval):
		}
	}
}

// Start runs the start command unless the server is running, and waits until the server responds. A
// server that comes up as a primary is stopped and not started again, because its replica could
// copy its outdated or empty data each time.
func (s *server) Start(ctx context.Context) error {
	s.mu.Lock()
	startsAsPrimary := s.startsAsPrimary
	s.mu.Unlock()
	if startsAsPrimary {
		return errStartsAsPrimary
	}
	if pid, err := s.findPID(ctx); err != nil || pid != 0 {
		return err
	}
	cmd := exec.CommandContext(ctx, s.Config.StartCommand[0], s.Config.StartCommand[1:]...)
	cmd.WaitDelay = shutdownTimeout // The server may keep the output open.
	if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s: %w: %s", strings.Join(s.Config.StartCommand, " "), err, strings.TrimSpace(string(out)))
	}
	st, err := s.waitForStart(ctx)
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.startsAsPrimary = st.isPrimary()
	// A server that the agent has seen start as a read-only replica is reported as StartsReadOnly.
	// One that came up writable is made read-only below.
	if !st.isWritable() {
		s.replicaRunID = st.runID()
	}
	s.mu.Unlock()
	if st.isPrimary() {
		return errors.Join(errStartsAsPrimary, s.Stop(ctx))
	}
	if st.isWritable() {
		s.recordObservation(st)
		return s.control.execAll(ctx, st.runID(), setReadOnly)
	}
	s.writeStartRecord(st)
	if st.isLoading() && lastLoadFailure(readLogTail(st)) != "" {
		return s.waitForRepeatedLoad(ctx, st)
	}
	return nil
}

// waitForRepeatedLoad waits while a server whose last start failed loads its data, and returns an
// error if loading fails once more. Without this check, a server with a damaged file would be
// restarted again and again, and appear to be loading forever.
func (s *server) waitForRepeatedLoad(ctx context.Context, st serverState) error {
	var failure string
	_ = waitUntil(ctx, "", func() (bool, error) { // A server that is still loading has not failed.
		if now, err := s.readState(ctx); err == nil {
			return !now.isLoading(), nil
		}
		if pid, err := s.findPID(ctx); err != nil || pid != 0 {
			return false, nil
		}
		failure = lastLoadFailure(readLogTail(st))
		return true, nil
	})
	if failure == "" {
		return nil
	}
	return fmt.Errorf("the server cannot load its data. Repair the data file. If another member is the primary, you "+
		"can instead remove the file, so that this server resyncs from that member. The server logged: %s", failure)
}

// waitForStart returns the first state of a started server, or the reason why it rejects the agent.
func (s *server) waitForStart(ctx context.Context) (st serverState, err error) {
	started := time.Now()
	problem := "the server was started, but does not respond at " + cmp.Or(s.Socket, s.Address) + ". Check its log"
	err = waitUntil(ctx, problem, func() (bool, error) {
		st, err = s.readState(ctx)
		if err == nil || errors.Is(err, driver.ErrRefused) {
			return true, err
		}
		if time.Since(started) < listenTimeout {
			return false, nil
		}
		if pid, err := s.findPID(ctx); err == nil && pid == 0 {
			return true, errors.New(problem)
		}
		return false, nil
	})
	return st, err
}

// Stop sends SHUTDOWN NOSAVE, kills the process after shutdownTimeout at the latest, and waits
// until it has exited. It never waits for a snapshot or for systemd. With a full disk neither
// finishes, and the server would accept writes in the meantime.
func (s *server) Stop(ctx context.Context) error {
	pid, err := s.findPID(ctx)
	if err != nil || pid == 0 {
		return err
	}
	// With a pidfd, the signal cannot reach another process that reuses the ID later.
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	} else if err != nil {
		return fmt.Errorf("cannot open the server's process %d: %w", pid, err)
	}
	defer unix.Close(fd)
	brief, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	// Success has no reply.
	_, _, _ = s.control.sendOnce(brief, anyRunID, command{"SHUTDOWN", "NOSAVE", "NOW", "FORCE"})
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("cannot kill the server's process %d: %w", pid, err)
	}
	return waitUntil(ctx, fmt.Sprintf("the server's process %d was killed but has not exited", pid),
		func() (bool, error) {
			// An interrupted poll is repeated.
			exited, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			return exited > 0, nil
		})
}

// findPID returns the process that listens on the configured socket or address, or 0 if there is
// certainly none. It asks the kernel, so it also works for a hung server. A PID file could be
// stale.
func (s *server) findPID(ctx context.Context) (int, error) {
	if s.Socket == "" {
		return findTCPListener(s.Address)
	}
	conn, err := s.dialLocal(context.WithoutCancel(ctx)) // Connecting to a Unix socket never blocks.
	if err != nil {
		return s.findListener(err)
	}
	defer conn.Close()
	pid, err := peerPID(conn)
	if err != nil || pid == 0 {
		hidden := fmt.Errorf("the agent cannot see the process that listens on %s. "+
			"Run the server and the agent outside of containers", s.Socket)
		return 0, errors.Join(hidden, err)
	}
	return pid, nil
}

// peerPID returns the process at the other end of a Unix socket, and 0 for other connections.
func peerPID(conn net.Conn) (int, error) {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return 0, nil
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0, err
	}
	var peer *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) {
		peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
	})
	if err := errors.Join(controlErr, err); err != nil {
		return 0, err
	}
	return int(peer.Pid), nil
}

// findListener searches /proc for the process that owns the Unix socket, after connecting has
// failed with dialErr. The server may still be running, if its backlog is full or the socket file
// was removed. The result is 0 and nil only if there is certainly no server.
func (s *server) findListener(dialErr error) (int, error) {
	table, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(table)) {
		const listening = "00010000"
		// The columns are Num, RefCount, Protocol, Flags, Type, St, Inode and Path.
		if f := strings.Fields(line); len(f) == 8 && f[3] == listening && f[7] == s.Socket {
			files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // The pattern is valid.
			for _, file := range files {
				if target, _ := os.Readlink(file); target == "socket:["+f[6]+"]" {
					return strconv.Atoi(strings.Split(file, "/")[2])
				}
			}
			return 0, fmt.Errorf("the agent cannot identify the process that listens on %s. "+
				"Run the agent as root, and run the server and the agent outside of containers. Cause: %w",
				s.Socket, dialErr)
		}
	}
	if errors.Is(dialErr, unix.ENOENT) || errors.Is(dialErr, unix.ECONNREFUSED) {
		return 0, nil
	}
	return 0, dialErr
}

// threadActivity is a sample of the scheduler's data for the server's main thread.
type threadActivity struct {
	state    string // state is as in ps: R is running, S is sleeping, D is waiting for I/O, and T is stopped.
	switches string // switches counts how often the thread has gone to sleep.
}

// sampleActivity reads the scheduler's data for the connected server from /proc. It returns nil if
// the server's process is unknown or gone. When a query times out, two samples distinguish a busy
// server from one that hangs.
func (c *client) sampleActivity() *threadActivity {
	conn := c.conn.Load()
	if conn == nil {
		return nil
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", conn.pid))
	if err != nil {
		return nil
	}
	status := parseFields(string(text), "\n", ":\t")
	state, _, _ := strings.Cut(status["State"], " ")
	return &threadActivity{state: state, switches: status["voluntary_ctxt_switches"]}
}

// progressedSince reports whether the thread is running or has run since the sample before, which
// distinguishes a busy server from a hung one. A server that executes a slow command is running. A
// paused server sleeps, but wakes up several times a second for its timers. A server that is
// stopped, deadlocked or stuck on its disk does neither.
func (a *threadActivity) progressedSince(before *threadActivity) bool {
	if a == nil || strings.EqualFold(a.state, "T") {
		return false
	}
	return a.state == "R" || before != nil && a.switches != before.switches
}
