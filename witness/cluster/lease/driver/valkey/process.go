package valkey

import (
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
)

const (
	startAdvice = "have it start with `--replicaof 127.0.0.1 0` (docs/valkey.md)"
	poll        = 10 * time.Millisecond
	polite      = 100 * time.Millisecond // for SHUTDOWN, which writes out the append-only file
)

// until asks until it is done or fails, or the context ends.
func until(ctx context.Context, what string, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s: %w", what, ctx.Err())
		case <-time.After(poll):
		}
	}
}

// Start runs the command, and ends a server that comes up as a primary. It does not try that twice: each time its replica may copy it.
func (s *server) Start(ctx context.Context) error {
	wrong := errors.New("the server starts as a primary, which takes writes without a lease and can empty its replica: " + startAdvice + ", then restart the agent")
	if s.refused.Load() {
		return wrong
	}
	if pid, err := s.pid(ctx); err != nil || pid != 0 {
		return err
	}
	cmd := exec.CommandContext(ctx, s.Config.Start[0], s.Config.Start[1:]...)
	cmd.WaitDelay = polite // the server may keep the output open
	if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("%s: %w: %s", strings.Join(s.Config.Start, " "), err, strings.TrimSpace(string(out)))
	}
	return until(ctx, "the server was started, but does not answer at "+s.Socket+"; its log says why", func() (bool, error) {
		st, err := s.look(ctx, s.local)
		if err == nil && st.primary() {
			s.refused.Store(true)
			return true, errors.Join(wrong, s.Stop(ctx))
		}
		if err == nil {
			run := st.info["run_id"]
			s.replicaRun.Store(&run)
		}
		return err == nil, nil
	})
}

// Stop never waits for a save or for systemd: with a full disk neither ends, and the server takes writes meanwhile.
func (s *server) Stop(ctx context.Context) error {
	pid, err := s.pid(ctx)
	if err != nil || pid == 0 {
		return err
	}
	fd, err := unix.PidfdOpen(pid, 0) // from here on the number cannot become somebody else's
	if errors.Is(err, unix.ESRCH) {
		return nil
	} else if err != nil {
		return fmt.Errorf("cannot get hold of the server, process %d: %w", pid, err)
	}
	defer unix.Close(fd)
	brief, cancel := context.WithTimeout(ctx, polite)
	defer cancel()
	_, _ = s.ask(brief, s.local, command{"SHUTDOWN", "NOSAVE", "NOW", "FORCE"}) // success has no answer
	if err := unix.PidfdSendSignal(fd, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("cannot kill the server, process %d: %w", pid, err)
	}
	return until(ctx, fmt.Sprintf("the server, process %d, was killed and is still there", pid), func() (bool, error) {
		ended, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0) // interrupted is not ended
		return ended > 0, nil
	})
}

// pid returns the process that listens at the socket, or 0 if surely none does. The kernel tells, so it may hang; a file with its
// number could be stale.
func (s *server) pid(ctx context.Context) (int, error) {
	conn, err := s.local(context.WithoutCancel(ctx)) // which never waits
	if err != nil {
		return s.search(err)
	}
	defer conn.Close()
	var peer *unix.Ucred
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) }) // it is open
	}
	if err != nil || peer.Pid == 0 {
		return 0, errors.Join(fmt.Errorf("the process at %s cannot be seen from here: run the agent outside of containers", s.Socket), err)
	}
	return int(peer.Pid), nil
}

// search is for a socket that takes no connection. Its server may run all the same: its queue is full, or the file was removed.
func (s *server) search(why error) (int, error) {
	table, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(table)) {
		const listening = "00010000"
		if f := strings.Fields(line); len(f) == 8 && f[3] == listening && f[7] == s.Socket {
			files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is right
			for _, file := range files {
				if target, _ := os.Readlink(file); target == "socket:["+f[6]+"]" {
					return strconv.Atoi(strings.Split(file, "/")[2])
				}
			}
			return 0, fmt.Errorf("somebody listens at %s, and cannot be found: %w", s.Socket, why)
		}
	}
	if errors.Is(why, unix.ENOENT) || errors.Is(why, unix.ECONNREFUSED) {
		return 0, nil
	}
	return 0, why
}
