package mariadb

import (
	"bytes"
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

// lockFile is locked by the server from before its recovery until its engines have closed. A pid file
// is written later and can be stale, and systemd can report a server as stopped while it still writes.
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
		return 0, errors.New("the agent cannot see the server's process. Run the agent and the server in the same PID namespace")
	}
	return int(lock.Pid), nil
}

// instance identifies one run of the server process. It is empty if the process has just ended.
func instance(pid int) string {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	const startTime = 19 // Counted from the field after the program name.
	if err != nil || len(fields) <= startTime {
		return ""
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // The rest is nearly unique without it.
	return fmt.Sprintf("%.8s-%d-%s", boot, pid, fields[startTime])
}

// Stop kills the server, because a shutdown can take any time. It then closes the port, in case
// systemd restarts the server while no agent is running.
func (s *server) Stop(ctx context.Context) error {
	if err := s.killProcess(ctx); err != nil {
		return err
	}
	ctx, cancel := share(ctx, time.Second)
	defer cancel()
	s.closeStopped(ctx)
	return nil
}

func (s *server) killProcess(ctx context.Context) error {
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
	var version string
	_ = until(ctx, func() (bool, error) { // a dying process loses its lock a moment before its socket
		conn, err := net.Dial("unix", s.Socket)
		if err == nil {
			version = readVersion(conn)
			conn.Close()
		}
		pid, _ := s.pid()
		listens = pid == 0 && (err == nil || errors.Is(err, unix.EAGAIN))
		return !listens || isOtherProduct(version), nil
	})
	if listens && isOtherProduct(version) {
		return checkSupported(row{"version": version})
	}
	if listens {
		return fmt.Errorf("cannot manage the server at %s. The agent cannot find its process, "+
			"because the server holds no lock on aria_log_control in %s. "+
			"Set `datadir` in agent.yaml to the server's data directory, and leave aria_log_dir_path at its default", s.Socket, s.DataDir)
	}
	return nil
}

// readVersion returns the version in a server's greeting, or "" if there is none.
func readVersion(conn net.Conn) string {
	const header, protocol = 4, 10
	_ = conn.SetReadDeadline(time.Now().Add(200 * time.Millisecond)) // It fails only after Close.
	greeting := make([]byte, 128)
	if n, _ := conn.Read(greeting); n <= header || greeting[header] != protocol {
		return ""
	}
	version, _, _ := bytes.Cut(greeting[header+1:], []byte{0})
	return string(version)
}

// checkStartable returns an error if the server is unsupported or would accept writes when it starts.
func (s *server) checkStartable(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(s.DataDir, "mysql.ibd")); err == nil {
		return unsupportedError("the data in " + s.DataDir + " belongs to Oracle MySQL or Percona Server")
	}
	file, err := s.options(ctx, 0)
	if err != nil {
		return err
	}
	if file["wsrep_on"] == "ON" {
		return errGalera
	}
	if problems := unsafeAtStart(file); len(problems) > 0 {
		return errors.New("the server was not started because it could accept writes without the lease. " +
			strings.Join(problems, ". "))
	}
	return nil
}

// Start runs the start command unless the server is already starting, and waits until it answers.
func (s *server) Start(ctx context.Context) error {
	pid, err := s.pid()
	if err != nil {
		return err
	}
	if pid == 0 {
		if err := s.checkStartable(ctx); err != nil {
			return err
		}
		s.closeStopped(ctx)
		cmd := exec.CommandContext(ctx, s.Config.StartCommand[0], s.Config.StartCommand[1:]...)
		cmd.WaitDelay = 100 * time.Millisecond // the server may have kept the command's output
		if out, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
			return fmt.Errorf("`%s` failed (%w): %s", cmd, err, strings.TrimSpace(string(out)))
		}
	}
	var said error
	seen := time.Now()
	err = until(ctx, func() (bool, error) {
		if pid, _ := s.pid(); pid != 0 { // it was readable above
			seen = time.Now()
		} else if time.Since(seen) > 10*time.Second {
			return false, errors.New("the process exited")
		}
		said = s.db.PingContext(ctx)
		return said == nil || isRefusal(said), nil
	})
	if err != nil {
		return fmt.Errorf("the server did not start (%w). Check its error log. Last error: %w", err, said)
	}
	s.closeUnlessPrimary(ctx)
	return nil
}

// optionsMaxAge is how long the parsed option files are reused while the server runs.
const optionsMaxAge = 10 * time.Second

// options returns the options for the server's next start, which may differ from its current settings.
func (s *server) options(ctx context.Context, maxAge time.Duration) (row, error) {
	s.mu.Lock()
	file, age := s.file, time.Since(s.fileRead)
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
	if len(unsafeAtStart(file)) == 0 { // A corrected file takes effect at once.
		s.mu.Lock()
		s.file, s.fileRead = file, time.Now()
		s.mu.Unlock()
	}
	return file, nil
}
