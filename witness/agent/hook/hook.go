// Package hook runs commands that operators have configured: the hooks of a lease, and the commands
// of the script driver.
package hook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent/driver"
)

// Scope describes the cluster member and the lease for which commands run.
type Scope struct {
	Member string // Member is the name of the member on this machine.
	Holder driver.Holder
	More   []string `json:",omitempty"` // More holds additional environment variables, each as NAME=value.
	// Watch, if not nil, is called with the process group ID of a command before the command may
	// start, and with 0 after it has exited. If the first call fails, the command does not run.
	// This lets the self-fencing process kill a command that would open the service after the lease
	// has expired, even if the agent is stopped.
	Watch func(ctx context.Context, group int) error `json:"-"`
}

type scopeKey struct{}

// WithScope returns a context whose commands run in the scope.
func WithScope(ctx context.Context, s Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// Env returns the scope as environment variables. docs/guides/custom-services.md lists them.
func (s Scope) Env() []string {
	h := s.Holder
	port := ""
	if h.Port != 0 {
		port = strconv.Itoa(int(h.Port))
	}
	return append([]string{
		"QUORATE_LEASE=" + h.Lease,
		"QUORATE_MEMBER=" + s.Member,
		"QUORATE_EPOCH=" + strconv.FormatUint(h.Epoch, 10),
		"QUORATE_EPOCH_TOKEN=" + h.Token,
		"QUORATE_PRIMARY=" + h.Member,
		"QUORATE_PRIMARY_ADDRESS=" + h.Address,
		"QUORATE_PRIMARY_PORT=" + port,
	}, s.More...)
}

// ExitError reports that a command exited with a code other than 0. A command that was killed by a
// signal does not cause an ExitError.
type ExitError struct {
	Code   int
	Stderr string // Stderr is the end of the command's standard error.
}

// Error returns the exit code and the end of the command's standard error.
func (e *ExitError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", e.Code, e.Stderr), ": ")
}

// ExitCode returns the exit code for an error from [Run]. It returns 0 for nil, and -1 if the
// command could not start or was killed.
func ExitCode(err error) int {
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e.Code
	} else if err != nil {
		return -1
	}
	return 0
}

// RunShell runs a command line with /bin/sh. An empty line succeeds without running anything.
func RunShell(ctx context.Context, line string) error {
	if line == "" {
		return nil
	}
	_, err := Run(ctx, "/bin/sh", "-c", line)
	return err
}

// Run runs a command in its own process group, and returns the last 64 KiB of its standard output.
// It returns an [*ExitError] if the command exits with a code other than 0. If the context ends
// first, the whole group is killed. If the command exits normally, the processes that it started
// keep running, because they may be the service.
func Run(ctx context.Context, argv ...string) (string, error) {
	return runAndCapture(ctx, 64<<10, argv)
}

// Output is like [Run], but returns the complete standard output.
func Output(ctx context.Context, argv ...string) (string, error) {
	return runAndCapture(ctx, math.MaxInt64, argv)
}

// OutputValue returns the rest of the first output line that starts with "name=", or "".
func OutputValue(out, name string) string {
	for line := range strings.Lines(out) {
		if v, ok := strings.CutPrefix(line, name+"="); ok {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// runAndCapture runs a command in the scope of the context, and returns the last maxOutput bytes of
// its standard output.
func runAndCapture(ctx context.Context, maxOutput int64, argv []string) (string, error) {
	scope, _ := ctx.Value(scopeKey{}).(Scope)
	if scope.Watch != nil {
		// This shell waits for a line on standard input before it executes the command, so that
		// runWatched can register the process group first.
		argv = append([]string{"/bin/sh", "-c", `read -r _ && exec "$@" </dev/null`, "gate"}, argv...)
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), scope.Env()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// The output goes to in-memory files instead of pipes. A daemon that inherited a pipe would
	// keep this function waiting, or would die of SIGPIPE after the pipe was closed.
	var files [2]*os.File
	for i := range files {
		fd, err := unix.MemfdCreate("hook", unix.MFD_CLOEXEC)
		if err != nil {
			return "", fmt.Errorf("cannot create a buffer for the command's output: %w", err)
		}
		files[i] = os.NewFile(uintptr(fd), "hook")
		defer files[i].Close()
	}
	cmd.Stdout = files[0]
	cmd.Stderr = files[1]
	err := runWatched(ctx, cmd, scope)
	out := readTail(files[0], maxOutput)
	exit, isExitError := errors.AsType[*exec.ExitError](err)
	switch {
	case isExitError && exit.Exited():
		err = &ExitError{exit.ExitCode(), escape.Line(strings.TrimSpace(readTail(files[1], 300)))}
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("the command did not finish in time (%w)", ctx.Err())
	}
	return out, err
}

// runWatched runs cmd and waits for it to exit. If the scope has a Watch function, cmd is the shell
// wrapper from runAndCapture, and the real command starts only after Watch has accepted its process
// group. No command can therefore run without Watch knowing how to kill it.
func runWatched(ctx context.Context, cmd *exec.Cmd, scope Scope) error {
	if scope.Watch == nil {
		return cmd.Run()
	}
	startSignal, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	startErr := scope.Watch(ctx, cmd.Process.Pid)
	if startErr == nil {
		_, startErr = io.WriteString(startSignal, "\n")
	}
	_ = startSignal.Close()
	err = cmd.Wait()
	if err != nil && ctx.Err() != nil {
		// The group was killed. This wait has no limit, because the self-fencing process enforces
		// the deadline.
		_ = WaitForGroupExit(context.Background(), cmd.Process.Pid)
	}
	_ = scope.Watch(context.WithoutCancel(ctx), 0)
	if startErr != nil {
		return startErr
	}
	return err
}

// WaitForGroupExit waits until a killed process group contains nothing but zombies, and returns an
// error if the context ends first. The wait is needed because a system call, such as mount, can
// continue in the kernel after the kill.
func WaitForGroupExit(ctx context.Context, group int) error {
	isLiveMember := func(file string) bool {
		raw, _ := os.ReadFile(file)
		// In /proc/PID/stat, the state, the parent and the process group follow the command name.
		fields := bytes.Fields(raw[bytes.LastIndexByte(raw, ')')+1:])
		return len(fields) > 2 && string(fields[0]) != "Z" && string(fields[2]) == strconv.Itoa(group)
	}
	for ; !errors.Is(syscall.Kill(-group, 0), syscall.ESRCH); time.Sleep(10 * time.Millisecond) {
		files, _ := filepath.Glob("/proc/[0-9]*/stat")
		if !slices.ContainsFunc(files, isLiveMember) {
			break
		}
		if ctx.Err() != nil {
			return fmt.Errorf("a hook or script (process group %d) was killed but has not exited", group)
		}
	}
	return nil
}

// readTail returns the last n bytes of a file, or "" if the file cannot be read.
func readTail(f *os.File, n int64) string {
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	var b bytes.Buffer
	_, _ = b.ReadFrom(io.NewSectionReader(f, max(info.Size()-n, 0), n))
	return b.String()
}
