package mariadb

import (
	"bytes"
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

// lockFile is a file in the data directory that the server keeps locked from before its crash
// recovery until its engines have closed. The lock is the most reliable sign of a running server: a
// PID file is written later and can be stale, and systemd can report a server as stopped while it
// still writes.
const lockFile = "aria_log_control"

// findPID returns the ID of the process that holds the lock on lockFile, or 0 if no server runs.
func (s *server) findPID() (int, error) {
	f, err := os.OpenFile(filepath.Join(s.DataDir, lockFile), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) { // The directory is not mounted, or is being rebuilt.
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
		return 0, errors.New("the agent cannot find the process ID of the running MariaDB server. " +
			"The agent or the server may be in a container. Run the agent and the server in the same PID namespace")
	}
	return int(lock.Pid), nil
}

// instanceID returns a string that identifies one run of the server process. It combines the boot
// ID, the process ID and the start time. It returns "" if the process has just ended. The agent
// compares these IDs to detect a restart of the server.
func instanceID(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const startTime = 19 // This index counts from the field after the program name.
	if err != nil || len(fields) <= startTime {
		return ""
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // The rest is nearly unique without it.
	return fmt.Sprintf("%.8s-%d-%s", boot, pid, fields[startTime])
}

// Stop kills the server, because a clean shutdown can take arbitrarily long. It then blocks the
// server's port, in case systemd restarts the server while no agent is running.
func (s *server) Stop(ctx context.Context) error {
	if err := s.killProcess(ctx); err != nil {
		return err
	}
	ctx, cancel := withPartialTimeout(ctx, time.Second)
	defer cancel()
	s.blockClientsWhileStopped(ctx)
	return nil
}

// killProcess sends SIGKILL to the server until no process holds the lock file. It returns an error
// if a server still listens on the socket after that.
func (s *server) killProcess(ctx context.Context) error {
	return pollUntil(ctx, func() (bool, error) {
		pid, err := s.findPID()
		if err != nil || pid == 0 {
			socketErr := s.checkSocketUnused(ctx)
			if err != nil {
				return true, err
			}
			return true, socketErr
		}
		// FindProcess opens a pidfd, so the signal cannot reach another process that reuses the ID
		// later.
		process, err := os.FindProcess(pid)
		if err != nil {
			return false, err
		}
		defer process.Release()
		// If the lock has changed hands, the next poll handles that.
		if again, _ := s.findPID(); again == pid {
			if err := process.Kill(); !errors.Is(err, os.ErrProcessDone) {
				return false, err
			}
		}
		return false, nil
	})
}

// checkSocketUnused returns an error if a server listens on the socket although no process holds
// the lock file. The configured data directory may then be that of another server, and the agent
// must not conclude that its server has stopped.
func (s *server) checkSocketUnused(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var listens bool
	var version string
	// The check is repeated, because a dying process loses its lock a moment before its socket.
	_ = pollUntil(ctx, func() (bool, error) {
		conn, err := net.Dial("unix", s.Socket)
		if err == nil {
			version = readVersion(conn)
			conn.Close()
		}
		pid, _ := s.findPID()
		listens = pid == 0 && (err == nil || errors.Is(err, unix.EAGAIN))
		return !listens || isOtherProduct(version), nil
	})
	if listens && isOtherProduct(version) {
		return checkSupported(row{"version": version})
	}
	if listens {
		return fmt.Errorf("a server listens at %s, but the agent cannot find its process. Check that `datadir` in "+
			"agent.yaml (%s) is the server's data directory. Also check that MariaDB's `aria_log_dir_path` has its "+
			"default value",
			s.Socket, s.DataDir)
	}
	return nil
}

// readVersion returns the version in the greeting that a server sends on a new connection, or "" if
// there is none.
func readVersion(conn net.Conn) string {
	// The greeting has a 4-byte packet header, the protocol version 10, and then the server's
	// version.
	const header, protocol = 4, 10
	// SetReadDeadline fails only after Close.
	_ = conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
	greeting := make([]byte, 128)
	if length, _ := conn.Read(greeting); length <= header || greeting[header] != protocol {
		return ""
	}
	version, _, _ := bytes.Cut(greeting[header+1:], []byte{0})
	return string(version)
}

// checkStartable returns an error if the server is unsupported or would accept writes when it
// starts.
func (s *server) checkStartable(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(s.DataDir, "mysql.ibd")); err == nil {
		return unsupportedError("the data in " + s.DataDir + " belongs to Oracle MySQL or Percona Server")
	}
	file, err := s.readOptionFiles(ctx, 0)
	if err != nil {
		return err
	}
	if file["wsrep_on"] == "ON" {
		return errGalera
	}
	if problems := unsafeStartOptions(file); len(problems) > 0 {
		return errors.New("the server was not started because its configuration is unsafe. " +
			strings.Join(problems, ". "))
	}
	return nil
}

// Start runs the start command unless the server is already starting, and waits until the server
// responds. Clients are blocked before the command runs, because only Promote may let them write.
func (s *server) Start(ctx context.Context) error {
	pid, err := s.findPID()
	if err != nil {
		return err
	}
	if pid == 0 {
		if err := s.checkStartable(ctx); err != nil {
			return err
		}
		s.blockClientsWhileStopped(ctx)
		cmd := exec.CommandContext(ctx, s.Config.StartCommand[0], s.Config.StartCommand[1:]...)
		cmd.WaitDelay = 100 * time.Millisecond // The server may keep the command's output open.
		if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("`%s` failed (%w): %s", cmd, err, strings.TrimSpace(string(out)))
		}
	}
	var pingErr error
	lastSeenRunning := time.Now()
	err = pollUntil(ctx, func() (bool, error) {
		if pid, _ := s.findPID(); pid != 0 { // The same call succeeded above, so its error is ignored.
			lastSeenRunning = time.Now()
		} else if time.Since(lastSeenRunning) > 10*time.Second {
			return false, errors.New("the process exited")
		}
		pingErr = s.db.PingContext(ctx)
		return pingErr == nil || isRefusal(pingErr), nil
	})
	if err != nil {
		return fmt.Errorf("the server did not become ready (%w). Check the server's error log. "+
			"The last connection attempt returned: %w", err, pingErr)
	}
	s.blockClientsUnlessPrimary(ctx)
	return nil
}

// optionsMaxAge is how long the parsed option files are reused while the server runs.
const optionsMaxAge = 10 * time.Second

// readOptionFiles returns the options for the server's next start, which may differ from its
// current settings. It returns a cached result that is younger than maxAge.
//
// The agent needs these options to refuse an unsafe start, to report unsafe options in its status,
// to find the ports of a stopped server, and to tell whether a crash recovery can reuse GTIDs.
func (s *server) readOptionFiles(ctx context.Context, maxAge time.Duration) (row, error) {
	s.mu.Lock()
	file, age := s.cachedOptions, time.Since(s.optionsReadAt)
	s.mu.Unlock()
	if file != nil && age < maxAge {
		return file, nil
	}
	cmd := exec.CommandContext(ctx, "my_print_defaults", "--mysqld")
	if s.DefaultsFile != "" {
		cmd.Args = []string{cmd.Args[0], "--defaults-file=" + s.DefaultsFile, "--mysqld"}
	}
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("the server's option files cannot be read. `%s` failed: %w", cmd, err)
	}
	file = parseOptions(string(out))
	// Unsafe options are not cached, so that a corrected file takes effect at once.
	if len(unsafeStartOptions(file)) == 0 {
		s.mu.Lock()
		s.cachedOptions, s.optionsReadAt = file, time.Now()
		s.mu.Unlock()
	}
	return file, nil
}
