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

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
)

// Host is one machine of a lab.
type Host struct {
	lab       *Lab
	name, ip  string
	namespace string // namespace is empty in a loopback lab.
	mac       macAddress
	isBMC     bool
	power     power
	isNice    bool

	mu        sync.Mutex
	processes []*Process
	machine   *machine // machine is nil unless Boot or BootSystemd was called.
}

// Name returns the host's name in the lab.
func (h *Host) Name() string { return h.name }

// IP returns the host's address in the lab's network.
func (h *Host) IP() string { return h.ip }

// Namespace returns the name of the host's network namespace, as `ip netns` lists it.
func (h *Host) Namespace() string { return h.namespace }

// LowerPriority gives the processes that start later a lower CPU priority than the test process. A
// busy host then does not delay the WAN and the watchdogs, which run in the test process.
func (h *Host) LowerPriority() { h.isNice = true }

// Command describes a process to run on a host.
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
	// Stdin is the standard input for Exec. Combined makes Exec return standard error together with
	// standard output.
	Stdin    string
	Combined bool
}

// Process is a running (or finished) process of a host.
type Process struct {
	// PID is the ID of the process and of its process group.
	PID int
	// LogPath is the file that receives the output of the process.
	LogPath string
	// Dir is the working directory of the process.
	Dir string

	done chan struct{}
	err  error
}

// Done returns a channel that is closed when the process has exited and has been reaped.
func (p *Process) Done() <-chan struct{} { return p.done }

// Err returns the exit error of the process. Call it only after the channel of Done is closed.
func (p *Process) Err() error { return p.err }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Output returns the output of the process so far, preceded by that of earlier processes with the
// same name on the same host.
func (p *Process) Output() string {
	raw, _ := os.ReadFile(p.LogPath) // Start has created the file.
	return usererror.Unwrap(string(raw))
}

// Signal sends a signal to the process, but not to its group. It does nothing after the process has
// exited, because the PID may have been reused.
func (p *Process) Signal(s syscall.Signal) {
	if !p.Exited() {
		_ = syscall.Kill(p.PID, s) // The process may have just exited.
	}
}

// Kill sends SIGKILL to the process and its group, and waits until the process has exited.
func (p *Process) Kill() {
	if !p.Exited() {
		_ = syscall.Kill(-p.PID, syscall.SIGKILL) // The process may have just exited.
	}
	<-p.done
}

// Stop sends SIGTERM to the process, as a supervisor would. It fails the test unless the process
// exits within a minute.
func (p *Process) Stop(t testing.TB) {
	t.Helper()
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
	case <-time.After(time.Minute):
		t.Fatalf("the process of %s does not end", p.LogPath)
	}
}

// Start runs a command on the host in a new process group, and appends its output to
// LogDir/<host>-<name>.log. [Host.KillAll], [Process.Kill] and [Lab.Cleanup] end the process.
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
	defer out.Close() // The child has its own copy of the descriptor.
	cmd := h.buildCommand(context.Background(), c)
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
	h.waitUntilInNamespace(p)
	h.lab.log.Info("start", "host", h.name, "process", name, "pid", p.PID)
	return p, nil
}

// MustStart is like [Host.Start], but fails the test on an error.
func (h *Host) MustStart(t testing.TB, c Command) *Process {
	t.Helper()
	p := must.Get(h.Start(c))(t)
	return p
}

// waitUntilInNamespace waits until a process has entered the host's network namespace or has
// exited, for about a minute at most. Until then, a simulated power loss would miss the process.
func (h *Host) waitUntilInNamespace(p *Process) {
	want, err := statNamespace(filepath.Join("/run/netns", h.namespace))
	if h.namespace == "" || err != nil {
		return
	}
	for range 60_000 { // Each iteration waits one millisecond.
		got, err := statNamespace(fmt.Sprintf("/proc/%d/ns/net", p.PID))
		if err == nil && got == want {
			return
		}
		select {
		case <-p.done:
			return
		case <-time.After(time.Millisecond):
		}
	}
}

// Exec runs a command on the host, waits for it, and returns its standard output. If the command
// fails, the error is an [*ExecError] that contains its standard error.
func (h *Host) Exec(ctx context.Context, c Command) (string, error) {
	cmd := h.buildCommand(ctx, c)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if c.Combined {
		cmd.Stderr = &stdout
	}
	if c.Stdin != "" {
		cmd.Stdin = strings.NewReader(c.Stdin)
	}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err := cmd.Run()
	// Where a line is wrapped depends on names and times, so tests search the joined lines.
	out := usererror.Unwrap(stdout.String())
	if err != nil {
		return out, &ExecError{Argv: c.Argv, Stdout: out, Stderr: usererror.Unwrap(stderr.String()), Err: err}
	}
	return out, nil
}

// TryRun runs a program as root with [Host.Exec].
func (h *Host) TryRun(ctx context.Context, argv ...string) (string, error) {
	return h.Exec(ctx, Command{Argv: argv})
}

// Run is like [Host.TryRun], but fails the test if the program fails.
func (h *Host) Run(t testing.TB, argv ...string) string {
	t.Helper()
	out, err := h.TryRun(t.Context(), argv...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", h.name, err, out)
	}
	return out
}

// ExitCode returns the exit code for an error from [Host.Exec]. It returns 0 for nil, and -1 if the
// command did not start or was killed by a signal.
func ExitCode(err error) int {
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return -1
}

// ExecError is the error that [Host.Exec] returns for a failed command.
type ExecError struct {
	Argv           []string
	Stdout, Stderr string
	Err            error
}

// Error returns the command line, the exit status and the standard error output.
func (e *ExecError) Error() string {
	return fmt.Sprintf("%s: %v: %s", strings.Join(e.Argv, " "), e.Err, strings.TrimSpace(e.Stderr))
}

// Unwrap returns the underlying error, an *exec.ExitError if the command ran.
func (e *ExecError) Unwrap() error { return e.Err }

// buildCommand returns a command that runs c on the host. The wrapper programs that enter the
// namespace and switch the user replace themselves, so the program keeps the PID that Start
// records. Entering the PID namespace of a booted host needs one more process, and the recorded PID
// then identifies the process group.
func (h *Host) buildCommand(ctx context.Context, c Command) *exec.Cmd {
	argv := h.commandPrefix()
	if h.isNice {
		argv = append([]string{"nice"}, argv...)
	}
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
		"QUORATE_NEVER_RESET=1", // Hosts share the local kernel, so no agent may use its watchdog or sysrq.
	}, c.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	// Without a namespace, the next run could not find the processes that a killed test has left.
	if h.namespace == "" {
		cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	return cmd
}

// KillAll simulates a power loss. It kills every process in the host's network namespace, and no
// others, and returns when none is left.
func (h *Host) KillAll(t testing.TB) {
	t.Helper()
	h.lab.log.Info("kill all", "host", h.name)
	// The test's own context is not used, because KillAll must also work during cleanup.
	ctx, cancel := context.WithTimeout(context.Background(), DefaultTimeout)
	defer cancel()
	must.NoError(t, KillNamespace(ctx, h.namespace))
}

// PIDs returns the IDs of the processes that run on the host.
func (h *Host) PIDs() ([]int, error) { return namespacePids(h.namespace) }

// waitForProcesses waits until every process that was started on the host has exited.
func (h *Host) waitForProcesses() {
	h.mu.Lock()
	processes := h.processes
	h.mu.Unlock()
	for _, p := range processes {
		<-p.done
	}
}
