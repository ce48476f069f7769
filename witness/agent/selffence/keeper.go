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

// A command that just runs needs no guard that acts. Its agent has the kernel kill it at the deadline ([Alarm]). At that, the
// kernel kills the agent's child, the keeper; and since that is the first process of a PID namespace, all others in there.
// The timer cannot be the keeper's: the first process ignores the SIGKILL of its own timer (sig_task_ignored in kernel/signal.c).

// SupervisedCommand is a command under its keeper, as the agent sees it.
type SupervisedCommand struct {
	HasPIDNamespace bool          // else the keeper has to find and kill what is left, and must live for that
	PID             int           // of the keeper
	Done            chan struct{} // closed when the command and all that it has started are gone
	ExitCode        int           // of the command, 128 + N for signal N; valid after Done
	ExitedAt        time.Duration // when it ended, by [Now]; valid after Done
	orders          *os.File
}

// StartSupervised starts a command that calls [Keep]: in a namespace if that is wished and allowed. This process must have no other child.
func StartSupervised(keeper func() *exec.Cmd, namespace bool) (*SupervisedCommand, error) {
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	k, started := &SupervisedCommand{HasPIDNamespace: namespace, Done: make(chan struct{}), orders: ours}, make(chan error)
	start := func(attr syscall.SysProcAttr) (*exec.Cmd, error) {
		cmd := keeper()
		cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{theirs}, &attr
		return cmd, cmd.Start()
	}
	go func() {
		runtime.LockOSThread() // the parent of Pdeathsig is a thread
		cmd, err := (*exec.Cmd)(nil), errors.ErrUnsupported
		if namespace {
			cmd, err = start(syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL})
		}
		if k.HasPIDNamespace = err == nil; err != nil {
			cmd, err = start(syscall.SysProcAttr{Pdeathsig: syscall.SIGCONT}) // it may be stopped, and has work to do then
		}
		if err == nil {
			k.PID = cmd.Process.Pid
		}
		if started <- err; err == nil {
			_ = cmd.Wait()
			k.ExitCode, k.ExitedAt = code(cmd.ProcessState.Sys().(syscall.WaitStatus)), Now()
			killChildren()
			close(k.Done)
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("cannot start the process that supervises the command: %w", err)
	}
	hurry()
	return k, nil
}

// hurry comes after the last fork: a command must not inherit the priority.
func hurry() { _, _ = lockMemory(), realTime() }

// Signal goes to the command.
func (k *SupervisedCommand) Signal(s syscall.Signal) { k.tell(order{Signal: int64(s)}) }

// KillAt gives the keeper a deadline of its own, by [Now]: a frozen or starved agent may be slow even to die.
func (k *SupervisedCommand) KillAt(at time.Duration) { k.tell(order{KillAt: at}) }

// order is what a keeper reads.
type order struct {
	Signal int64
	KillAt time.Duration
}

func (k *SupervisedCommand) tell(o order) { _ = binary.Write(k.orders, binary.NativeEndian, o) }

// Kill ends the keeper, and with it everything.
func (k *SupervisedCommand) Kill() { signalChildren() }

// Supervise is the life of the keeper. It returns the exit code of the command, or 126 if that cannot be run.
func Supervise(argv []string) (int, error) {
	runtime.LockOSThread()
	syscall.CloseOnExec(ordersFile)
	_ = os.WriteFile("/proc/self/comm", []byte("witness-keeper"), 0)
	// A terminal or a unit sends these to all three.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT)
	if os.Getpid() == 1 && syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_SLAVE, "") == nil {
		_ = syscall.Mount("proc", "/proc", "proc", syscall.MS_NOSUID|syscall.MS_NODEV|syscall.MS_NOEXEC, "") // or `ps` would show others
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdin, os.Stdout, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := errors.Join(unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0), cmd.Start()); err != nil {
		return 126, err
	}
	hurry()
	go func() {
		orders, timer := os.NewFile(ordersFile, "orders"), time.AfterFunc(time.Hour, func() { _ = cmd.Process.Kill() })
		for o := (order{}); binary.Read(orders, binary.NativeEndian, &o) == nil; {
			if o.Signal != 0 {
				_ = cmd.Process.Signal(syscall.Signal(o.Signal))
			} else {
				timer.Reset(o.KillAt - Now())
			}
		}
		_ = cmd.Process.Kill() // the agent is gone
	}()
	for {
		var status syscall.WaitStatus
		if pid, err := syscall.Wait4(-1, &status, 0, nil); pid == cmd.Process.Pid || errors.Is(err, syscall.ECHILD) {
			if os.Getpid() != 1 {
				killChildren()
			}
			return code(status), nil
		}
	}
}

func code(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}

// killChildren returns when there is none. For a subreaper the children of the dead become its own.
func killChildren() {
	for {
		pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG|unix.WALL, nil)
		if errors.Is(err, syscall.ECHILD) {
			return
		} else if pid <= 0 {
			signalChildren()
			time.Sleep(5 * time.Millisecond)
		}
	}
}

func signalChildren() {
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		raw, _ := os.ReadFile(file)
		if f := bytes.Fields(raw[bytes.LastIndexByte(raw, ')')+1:]); len(f) > 1 && string(f[1]) == strconv.Itoa(os.Getpid()) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
