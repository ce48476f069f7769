package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// Host is one machine of a lab.
type Host struct {
	lab       *Lab
	name, ip  string
	namespace string // empty on loopback
	mac       macAddress
	isBMC     bool
	power     power

	mu        sync.Mutex
	processes []*Process
	machine   *machine // nil unless booted
}

// Name is the host's name in the lab.
func (h *Host) Name() string { return h.name }

// IP is the host's address on the lab's bridge.
func (h *Host) IP() string { return h.ip }

// Namespace is the name of the host's network namespace as `ip netns` knows it.
func (h *Host) Namespace() string { return h.namespace }

// Command is a process to run in a host.
type Command struct {
	// Name names the log file; empty means the program's base name.
	Name string
	// User runs the process as this user; empty means root.
	User string
	// Dir is the working directory; empty means the lab's data directory.
	Dir string
	// Env is added to a minimal environment (PATH, HOME, LANG).
	Env []string
	// Argv is the program and its arguments.
	Argv []string
	// Stdin is what Exec types, and Combined makes it return standard error too.
	Stdin    string
	Combined bool
}

// Process is a running (or finished) process of a host.
type Process struct {
	// PID is its process id and its process group.
	PID int
	// LogPath is the path of its output.
	LogPath string
	// Dir is where it works.
	Dir string

	done chan struct{}
	err  error
}

// Done is closed when the process has ended and was waited for.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err is why the process ended; only to be read after Done.
func (p *Process) Err() error { return p.err }

// Exited says whether it is done.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Output is what it has written so far, and those before it under its name.
func (p *Process) Output() string {
	raw, _ := os.ReadFile(p.LogPath) // Start has made it
	return string(raw)
}

// Signal goes to the process alone, and to nobody once it has ended: the id may be somebody else's by then.
func (p *Process) Signal(s syscall.Signal) {
	if !p.Exited() {
		_ = syscall.Kill(p.PID, s) // gone already is fine
	}
}

// Kill sends signal 9 to the process and its group, and waits for its end.
func (p *Process) Kill() {
	if !p.Exited() {
		_ = syscall.Kill(-p.PID, syscall.SIGKILL) // gone already is fine
	}
	<-p.done
}

// Stop asks the process to end, as its supervisor would, and waits for that.
func (p *Process) Stop(t testing.TB) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
	case <-time.After(time.Minute):
		t.Fatalf("the process of %s does not end", p.LogPath)
	}
}

// Start runs a command in the host in a process group of its own, its output
// appended to LogDir/<host>-<name>.log. The process ends with KillAll, Kill or
// the lab's Cleanup.
func (h *Host) Start(c Command) (*Process, error) {
	name := c.Name
	if name == "" {
		name = filepath.Base(c.Argv[0])
	}
	path := filepath.Join(h.lab.logDir, h.name+"-"+name+".log")
	out, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the child has its own copy
	cmd := h.command(context.Background(), c)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s in %s: %w", name, h.name, err)
	}
	p := &Process{PID: cmd.Process.Pid, LogPath: path, Dir: cmd.Dir, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	h.mu.Lock()
	h.processes = append(h.processes, p)
	h.mu.Unlock()
	h.awaitInside(p)
	h.lab.log.Info("start", "host", h.name, "process", name, "pid", p.PID)
	return p, nil
}

// MustStart is Start for a test.
func (h *Host) MustStart(t testing.TB, c Command) *Process {
	t.Helper()
	p := must.Get(h.Start(c))(t)
	return p
}

// awaitInside waits until a process is in the host's namespace: before that a power loss would miss it.
func (h *Host) awaitInside(p *Process) {
	want, err := inode(filepath.Join("/run/netns", h.namespace))
	for range 60_000 { // milliseconds
		got, gerr := inode(fmt.Sprintf("/proc/%d/ns/net", p.PID))
		if h.namespace == "" || err != nil || gerr == nil && got == want {
			return
		}
		select {
		case <-p.done:
			return
		case <-time.After(time.Millisecond):
		}
	}
}

// Exec runs a command in the host to its end and returns its standard output.
// The error carries its standard error.
func (h *Host) Exec(ctx context.Context, c Command) (string, error) {
	cmd := h.command(ctx, c)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if c.Combined {
		cmd.Stderr = &stdout
	}
	if c.Stdin != "" {
		cmd.Stdin = strings.NewReader(c.Stdin)
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); err != nil {
		return stdout.String(), &ExecError{Argv: c.Argv, Stdout: stdout.String(), Stderr: stderr.String(), Err: err}
	}
	return stdout.String(), nil
}

// TryRun is Exec of a program as root.
func (h *Host) TryRun(ctx context.Context, argv ...string) (string, error) {
	return h.Exec(ctx, Command{Argv: argv})
}

// Run is Try for what has to succeed.
func (h *Host) Run(t testing.TB, argv ...string) string {
	t.Helper()
	out, err := h.TryRun(t.Context(), argv...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", h.name, err, out)
	}
	return out
}

// ExitCode is that of a command that Exec has run, and -1 if it did not come to one.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return -1
}

// ExecError is a command that ran and failed.
type ExecError struct {
	Argv           []string
	Stdout, Stderr string
	Err            error
}

// Error tells the command, its exit and what it wrote to standard error.
func (e *ExecError) Error() string {
	return fmt.Sprintf("%s: %v: %s", strings.Join(e.Argv, " "), e.Err, strings.TrimSpace(e.Stderr))
}

// Unwrap returns the underlying error, an *exec.ExitError if the command ran.
func (e *ExecError) Unwrap() error { return e.Err }

// command enters the namespace and drops to the user by programs that replace
// themselves, so that the started process keeps the recorded pid. Entering a
// booted host's process table needs one process more: the recorded pid is then
// that of the process group.
func (h *Host) command(ctx context.Context, c Command) *exec.Cmd {
	argv := h.enter()
	home := "/root"
	if c.User != "" {
		argv = append(argv, "setpriv", "--reuid", c.User, "--regid", c.User, "--init-groups", "--")
		home = "/var/lib/" + c.User
	}
	argv = append(argv, c.Argv...)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = c.Dir
	if cmd.Dir == "" {
		cmd.Dir = h.lab.dataDir
	}
	cmd.Env = append([]string{
		"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + home, "LANG=C.UTF-8",
		"QUORATE_NEVER_RESET=1", // hosts share this machine's kernel: no agent may touch its watchdog or sysrq
	}, c.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if h.namespace == "" { // the next run could not find what a killed test has left
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	return cmd
}

// KillAll is a power loss: it kills every process in the host's namespace, and
// nothing else, until none is left.
func (h *Host) KillAll(t testing.TB) {
	t.Helper()
	h.lab.log.Info("kill all", "host", h.name)
	ctx, cancel := context.WithTimeout(context.Background(), DefaultTimeout) // also when the test is over
	defer cancel()
	must.NoError(t, KillNamespace(ctx, h.namespace))
}

// PIDs returns the ids of the processes that run in the host.
func (h *Host) PIDs() ([]int, error) { return namespacePids(h.namespace) }

// wait returns when every started process of the host was waited for.
func (h *Host) wait() {
	h.mu.Lock()
	processes := h.processes
	h.mu.Unlock()
	for _, p := range processes {
		<-p.done
	}
}
