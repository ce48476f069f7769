package selffence

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// This file implements self-fencing for a plain command, which needs no self-fencing process. The
// agent runs the command under a supervisor process, and sets a kernel timer ([Alarm]) that kills
// the agent itself at the deadline. When the agent dies, the kernel kills its child, the
// supervisor. The supervisor is PID 1 of a PID namespace, so the kernel then kills every other
// process in that namespace.
//
// The timer cannot belong to the supervisor, because PID 1 ignores a SIGKILL from its own timer
// (sig_task_ignored in kernel/signal.c).

// SupervisedCommand is the agent's handle to a command that runs under a supervisor process.
type SupervisedCommand struct {
	// HasPIDNamespace reports whether the supervisor runs in its own PID namespace. Without one,
	// the supervisor must stay alive to find and kill the remaining processes.
	HasPIDNamespace bool
	PID             int // PID is the process ID of the supervisor.
	// Done is closed when the command and all processes that it started have exited.
	Done chan struct{}
	// ExitCode is the command's exit code, or 128 + N for signal N. It is valid after Done is
	// closed.
	ExitCode int
	// ExitedAt is the time of the exit on the clock of [Now]. It is valid after Done is closed.
	ExitedAt time.Duration
	requests *os.File
}

// StartSupervised starts a supervisor process. newSupervisor must return a command that calls
// [Supervise]. If useNamespace is true and the kernel allows it, the supervisor gets its own PID
// and mount namespaces.
//
// The calling process must have no other children, because all its children are killed when the
// supervisor exits.
func StartSupervised(newSupervisor func() *exec.Cmd, useNamespace bool) (*SupervisedCommand, error) {
	childRequests, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer childRequests.Close()
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	supervised := &SupervisedCommand{HasPIDNamespace: useNamespace, Done: make(chan struct{}), requests: requests}
	started := make(chan error)
	start := func(attr syscall.SysProcAttr) (*exec.Cmd, error) {
		cmd := newSupervisor()
		cmd.ExtraFiles = []*os.File{childRequests}
		cmd.SysProcAttr = &attr
		return cmd, cmd.Start()
	}
	go func() {
		// The kernel sends Pdeathsig when the parent thread exits, so this goroutine keeps its
		// thread.
		runtime.LockOSThread()
		var cmd *exec.Cmd
		err := errors.ErrUnsupported
		if useNamespace {
			cmd, err = start(syscall.SysProcAttr{
				Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS,
				Pdeathsig:  syscall.SIGKILL,
			})
		}
		supervised.HasPIDNamespace = err == nil
		if !supervised.HasPIDNamespace {
			// Without a namespace, the supervisor must outlive the agent to kill the command.
			// SIGCONT wakes the supervisor if it is stopped at that time.
			cmd, err = start(syscall.SysProcAttr{Pdeathsig: syscall.SIGCONT})
		}
		if err != nil {
			started <- err
			return
		}
		supervised.PID = cmd.Process.Pid
		started <- nil

		_ = cmd.Wait()
		supervised.ExitCode = exitCode(cmd.ProcessState.Sys().(syscall.WaitStatus))
		supervised.ExitedAt = Now()
		killAndReapChildren()
		close(supervised.Done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("cannot start the process that supervises the command: %w", err)
	}
	lockMemoryAndRaisePriority()
	return supervised, nil
}

// lockMemoryAndRaisePriority keeps this process responsive on an overloaded host, as far as the
// kernel allows. Call it after the last fork, so that the command does not inherit the priority.
func lockMemoryAndRaisePriority() {
	_ = lockMemory()
	_ = setRealTimePriority()
}

// Signal asks the supervisor to send a signal to the command.
func (c *SupervisedCommand) Signal(s syscall.Signal) {
	c.sendRequest(supervisorRequest{Signal: int64(s)})
}

// KillAt asks the supervisor to kill the command at the given time on the clock of [Now]. The
// supervisor needs its own deadline, because a frozen or starved agent may be slow even to die.
func (c *SupervisedCommand) KillAt(at time.Duration) { c.sendRequest(supervisorRequest{KillAt: at}) }

// supervisorRequest is a message from the agent to the supervisor. If Signal is not 0, the
// supervisor sends that signal to the command. Otherwise KillAt replaces the command's deadline.
type supervisorRequest struct {
	Signal int64
	KillAt time.Duration
}

// sendRequest writes a request to the supervisor's pipe. It ignores write errors.
func (c *SupervisedCommand) sendRequest(request supervisorRequest) {
	_ = binary.Write(c.requests, binary.NativeEndian, request)
}

// Kill sends SIGKILL to the supervisor, which is the only child of this process. That also ends the
// command and all processes that the command started.
func (c *SupervisedCommand) Kill() { sendKillToChildren() }

// Supervise is the main function of the supervisor process. It runs the command argv, carries out
// the agent's requests, and returns the command's exit code. It returns 126 and an error if the
// command cannot be started.
func Supervise(argv []string) (int, error) {
	runtime.LockOSThread()
	syscall.CloseOnExec(requestsFD)
	_ = os.WriteFile("/proc/self/comm", []byte("witness-keeper"), 0)
	// A terminal or a systemd unit sends these signals to the agent, the supervisor and the command
	// alike. The supervisor catches them so that it keeps running.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	if os.Getpid() == 1 && syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SLAVE, "") == nil {
		// Without a new /proc, `ps` would show the processes outside the PID namespace.
		_ = syscall.Mount("proc", "/proc", "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, "")
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), cmd.Start()); err != nil {
		return 126, err
	}
	lockMemoryAndRaisePriority()
	go serveSupervisorRequests(cmd)

	// Reap all children, including adopted orphans, until the command itself exits.
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if pid == cmd.Process.Pid || errors.Is(err, syscall.ECHILD) {
			// When PID 1 exits, the kernel kills the rest of the namespace.
			if os.Getpid() != 1 {
				killAndReapChildren()
			}
			return exitCode(status), nil
		}
	}
}

// serveSupervisorRequests forwards signals from the agent to the command. It kills the command at
// the latest deadline that the agent has sent, or as soon as the agent exits.
func serveSupervisorRequests(cmd *exec.Cmd) {
	requests := os.NewFile(requestsFD, "orders")
	killTimer := time.AfterFunc(time.Hour, func() { _ = cmd.Process.Kill() })
	var request supervisorRequest
	for binary.Read(requests, binary.NativeEndian, &request) == nil {
		if request.Signal != 0 {
			_ = cmd.Process.Signal(syscall.Signal(request.Signal))
		} else {
			killTimer.Reset(request.KillAt - Now())
		}
	}
	_ = cmd.Process.Kill() // The pipe is closed, so the agent has exited.
}

// exitCode returns the exit code of a process, or 128 + N if signal N killed it.
func exitCode(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}

// killAndReapChildren kills and reaps child processes until none is left. The caller is a subreaper
// and adopts the children of each killed process, so this ends all its descendants.
func killAndReapChildren() {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG|unix.WALL, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		} else if pid <= 0 {
			sendKillToChildren()
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// sendKillToChildren sends SIGKILL to every direct child of this process. It finds them in /proc.
func sendKillToChildren() {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		raw, _ := os.ReadFile(file)
		// The command name in parentheses may contain spaces. The state and the parent's PID follow
		// it.
		fields := bytes.Fields(raw[bytes.LastIndexByte(raw, ')')+1:])
		if len(fields) > 1 && string(fields[1]) == strconv.Itoa(os.Getpid()) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
