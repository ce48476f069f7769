package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// lockFile is locked by the server from before its recovery until its engines have closed. A pid file comes later, outlives a
// crash, and may then name anybody; and systemd calls a server stopped that still writes.
const lockFile = "aria_log_control"

// pid is that of the server, or 0 if none runs.
func (s *server) pid() (int, error) {
	f, err := os.OpenFile(filepath.Join(s.DataDir, lockFile), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) { // not mounted, or being rebuilt
		return 0, nil
	} else if err != nil {
		return 0, fmt.Errorf("the server's process cannot be found: %w", err)
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		return 0, err
	}
	if lock.Pid <= 0 {
		return 0, errors.New("the server runs where the agent cannot see or end it: give both one table of processes")
	}
	return int(lock.Pid), nil
}

// Stop kills the server. A shutdown may take any time.
func (s *server) Stop(ctx context.Context) error {
	return until(ctx, func() (bool, error) {
		pid, err := s.pid()
		if err != nil || pid == 0 {
			return true, cmp.Or(err, s.deaf(ctx))
		}
		p, err := os.FindProcess(pid) // a pidfd: from here on the number cannot become somebody else's
		if err != nil {
			return false, err
		}
		defer p.Release()
		if again, _ := s.pid(); again == pid { // if not, the next turn tells
			if err := p.Kill(); !errors.Is(err, os.ErrProcessDone) {
				return false, err
			}
		}
		return false, nil
	})
}

// deaf makes sure that nobody has the socket, if nobody has the lock: datadir might be that of another server.
func (s *server) deaf(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var listens bool
	_ = until(ctx, func() (bool, error) { // a dying process loses its lock a moment before its socket
		conn, err := net.Dial("unix", s.Socket)
		if err == nil {
			conn.Close()
		}
		pid, _ := s.pid()
		listens = pid == 0 && (err == nil || errors.Is(err, unix.EAGAIN))
		return !listens, nil
	})
	if listens {
		return fmt.Errorf("the server at %s has no lock in %s, and could not be ended: set datadir to its own, and leave aria_log_dir_path alone", s.Socket, s.DataDir)
	}
	return nil
}

// Start runs the command, unless the server is on its way already, and waits until that answers.
func (s *server) Start(ctx context.Context) error {
	pid, err := s.pid()
	if err != nil {
		return err
	}
	if pid == 0 {
		file, err := s.options(ctx)
		if faults := unsafeAtStart(file); err != nil || len(faults) > 0 {
			return cmp.Or(err, errors.New("not started, as it could write without the lease: "+strings.Join(faults, "; ")))
		}
		cmd := exec.CommandContext(ctx, s.Config.Start[0], s.Config.Start[1:]...)
		cmd.WaitDelay = 100 * time.Millisecond // the server may have kept the command's output
		if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("%s: %w: %s", cmd, err, strings.TrimSpace(string(out)))
		}
	}
	var said error
	seen := time.Now()
	err = until(ctx, func() (bool, error) {
		if pid, _ := s.pid(); pid != 0 { // it was readable above
			seen = time.Now()
		} else if time.Since(seen) > 10*time.Second {
			return false, errors.New("it has ended")
		}
		said = s.db.PingContext(ctx)
		return said == nil, nil
	})
	if err != nil {
		return fmt.Errorf("the server does not come up (%w), and its log says why: %w", err, said)
	}
	return nil
}

// options are those with which the server will start next. What it runs with now may have been set by hand.
func (s *server) options(ctx context.Context) (row, error) {
	s.mu.Lock()
	file, age := s.file, time.Since(s.fileRead)
	s.mu.Unlock()
	if file != nil && age < 30*time.Second {
		return file, nil
	}
	cmd := exec.CommandContext(ctx, "my_print_defaults", "--mysqld")
	if s.DefaultsFile != "" {
		cmd.Args = []string{cmd.Args[0], "--defaults-file=" + s.DefaultsFile, "--mysqld"}
	}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("the server's option files cannot be read: %s: %w", cmd, err)
	}
	file = parseOptions(string(out))
	if len(unsafeAtStart(file)) == 0 { // whoever mends a fault should not wait
		s.mu.Lock()
		s.file, s.fileRead = file, time.Now()
		s.mu.Unlock()
	}
	return file, nil
}
