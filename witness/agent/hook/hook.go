// Package hook runs the commands of operators: the hooks of a lease, and the verbs of the script driver.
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

// Scope is on whose behalf commands run.
type Scope struct {
	Member string // on this machine
	Holder driver.Holder
	More   []string `json:",omitempty"` // variables of the environment, each NAME=value
	// Watch, if not nil, is given the process group of a command before that may begin, and 0 after its end. So the guard can
	// end a command that would open the service after the lease, even if the agent is stopped.
	Watch func(ctx context.Context, group int) error `json:"-"`
}

type scopeKey struct{}

// WithScope returns a context whose commands run in the scope.
func WithScope(ctx context.Context, s Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// Env is the scope as variables of the environment. docs/guides/custom-services.md lists them.
func (s Scope) Env() []string {
	h, port := s.Holder, ""
	if h.Port != 0 {
		port = strconv.Itoa(int(h.Port))
	}
	return append([]string{
		"QUORATE_LEASE=" + h.Lease, "QUORATE_MEMBER=" + s.Member, "QUORATE_EPOCH=" + strconv.FormatUint(h.Epoch, 10), "QUORATE_EPOCH_TOKEN=" + h.Token,
		"QUORATE_PRIMARY=" + h.Member, "QUORATE_PRIMARY_ADDRESS=" + h.Address, "QUORATE_PRIMARY_PORT=" + port,
	}, s.More...)
}

// ExitError is a command that ended by itself, but not with 0.
type ExitError struct {
	Code   int
	Stderr string // the end of its standard error
}

// Error has the code, and what the command said.
func (e *ExitError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", e.Code, e.Stderr), ": ")
}

// ExitCode returns the exit code that an error of [Run] stands for: 0 for nil, -1 if the command did not end by itself.
func ExitCode(err error) int {
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e.Code
	} else if err != nil {
		return -1
	}
	return 0
}

// RunShell runs a line with /bin/sh. An empty one succeeds.
func RunShell(ctx context.Context, line string) error {
	if line == "" {
		return nil
	}
	_, err := Run(ctx, "/bin/sh", "-c", line)
	return err
}

// Run runs a command in a process group of its own and returns its standard output. When the context ends the group is killed.
// What a command leaves running when it ends by itself stays: that may be the service.
func Run(ctx context.Context, argv ...string) (string, error) { return capture(ctx, 64<<10, argv) }

// Output is Run for a program whose output is needed whole, and not only its last 64 KiB.
func Output(ctx context.Context, argv ...string) (string, error) {
	return capture(ctx, math.MaxInt64, argv)
}

func capture(ctx context.Context, most int64, argv []string) (string, error) {
	scope, _ := ctx.Value(scopeKey{}).(Scope)
	if scope.Watch != nil {
		argv = append([]string{"/bin/sh", "-c", `read -r _ && exec "$@" </dev/null`, "gate"}, argv...)
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), scope.Env()...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// No pipes: a daemon that inherits one would keep us waiting, or die of SIGPIPE once we have closed it.
	var files [2]*os.File
	for i := range files {
		fd, err := unix.MemfdCreate("hook", unix.MFD_CLOEXEC)
		if err != nil {
			return "", fmt.Errorf("cannot create a buffer for the command's output: %w", err)
		}
		files[i] = os.NewFile(uintptr(fd), "hook")
		defer files[i].Close()
	}
	cmd.Stdout, cmd.Stderr = files[0], files[1]
	err := run(ctx, cmd, scope)
	out := tail(files[0], most)
	exit, ended := errors.AsType[*exec.ExitError](err)
	switch {
	case ended && exit.Exited():
		err = &ExitError{exit.ExitCode(), escape.Line(strings.TrimSpace(tail(files[1], 300)))}
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("the command did not finish in time: %w", ctx.Err())
	}
	return out, err
}

func run(ctx context.Context, cmd *exec.Cmd, scope Scope) error {
	if scope.Watch == nil {
		return cmd.Run()
	}
	gate, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	refused := scope.Watch(ctx, cmd.Process.Pid)
	if refused == nil {
		_, refused = io.WriteString(gate, "\n")
	}
	_ = gate.Close()
	if err = cmd.Wait(); err != nil && ctx.Err() != nil { // for as long as it takes: the guard has the deadline
		_ = WaitForGroupExit(context.Background(), cmd.Process.Pid)
	}
	_ = scope.Watch(context.WithoutCancel(ctx), 0)
	if refused != nil {
		return refused
	}
	return err
}

// WaitForGroupExit waits until a process group that was killed has nothing but zombies: a mount, say, goes on inside the kernel.
func WaitForGroupExit(ctx context.Context, group int) error {
	member := func(file string) bool {
		raw, _ := os.ReadFile(file)
		f := bytes.Fields(raw[bytes.LastIndexByte(raw, ')')+1:])
		return len(f) > 2 && string(f[0]) != "Z" && string(f[2]) == strconv.Itoa(group)
	}
	for ; !errors.Is(syscall.Kill(-group, 0), syscall.ESRCH); time.Sleep(10 * time.Millisecond) {
		if files, _ := filepath.Glob("/proc/[0-9]*/stat"); !slices.ContainsFunc(files, member) {
			break
		} else if ctx.Err() != nil {
			return fmt.Errorf("a hook or script (process group %d) was killed but has not exited", group)
		}
	}
	return nil
}

func tail(f *os.File, n int64) string {
	info, err := f.Stat()
	if err != nil {
		return ""
	}
	var b bytes.Buffer
	_, _ = b.ReadFrom(io.NewSectionReader(f, max(info.Size()-n, 0), n))
	return b.String()
}
