//go:build linux

package pid1

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/usererror"
)

// The witness runs as its own user.
const (
	uid, gid    = 990, 990
	bindLowPort = 10 // This is CAP_NET_BIND_SERVICE (capabilities(7)), which port 53 requires.
)

// children maps the ID of each process that startProcess has started to the channel for its exit
// status. All other processes are orphans, which init must reap as well.
var children = struct {
	sync.Mutex
	waiters map[int]chan unix.WaitStatus
}{waiters: map[int]chan unix.WaitStatus{}}

// reapChildren reaps every process that exits, and passes the status to its waiter, if any. This
// package does not use os/exec, which would compete for the same exit statuses.
func reapChildren() {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	for range ended {
		for {
			var status unix.WaitStatus
			// The lock ensures that no process is reaped before startProcess has registered it.
			children.Lock()
			pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
			if pid > 0 && err == nil {
				if c := children.waiters[pid]; c != nil {
					c <- status
					delete(children.waiters, pid)
				}
			}
			children.Unlock()
			if pid <= 0 && err != unix.EINTR {
				break
			}
		}
	}
}

// startProcess starts a program as the witness's user, and returns its ID and a channel that
// receives its exit status. input is its standard input, or nil for /dev/null. readOutput runs in a
// new goroutine with the program's standard output and standard error, and must close that file.
func startProcess(
	input *os.File, env []string, readOutput func(*os.File), args ...string,
) (pid int, ended <-chan unix.WaitStatus, err error) {
	if input == nil {
		if input, err = os.Open(os.DevNull); err != nil {
			return 0, nil, err
		}
		defer input.Close()
	}
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		return 0, nil, err
	}
	defer pipeWriter.Close()
	children.Lock()
	defer children.Unlock()
	pid, err = syscall.ForkExec(args[0], args, &syscall.ProcAttr{
		Dir: dataDir, Env: append([]string{"PATH=/bin", "HOME=" + dataDir}, env...),
		Files: []uintptr{input.Fd(), pipeWriter.Fd(), pipeWriter.Fd()},
		Sys: &syscall.SysProcAttr{
			Setsid: true, Credential: &syscall.Credential{Uid: uid, Gid: gid}, AmbientCaps: []uintptr{bindLowPort},
		},
	})
	if err != nil {
		_ = pipeReader.Close()
		return 0, nil, fmt.Errorf("cannot start %s: %w", args[0], err)
	}
	go readOutput(pipeReader)
	c := make(chan unix.WaitStatus, 1)
	children.waiters[pid] = c
	return pid, c, nil
}

// exitError reports that a program has exited unsuccessfully.
type exitError struct {
	program string
	status  unix.WaitStatus
	code    int
	output  string // output holds the last lines that the program printed.
}

func (e *exitError) Error() string { return e.program + " exited with " + describeExit(e.status) }

// rejectionMessage returns the output of witnessctl if err shows that a rule has rejected its
// request, in which case a retry is pointless. For any other error, and for nil, it returns "".
func rejectionMessage(err error) string {
	var e *exitError
	if errors.As(err, &e) && e.code == rejectedExitCode {
		return e.output
	}
	return ""
}

const (
	rejectedExitCode = 2  // See cmd/witnessctl/cli/app_exit.go.
	keptOutputLines  = 10 // runProgram keeps this many lines for an exitError.
)

// runProgram runs a program as the witness's user, logs its output, and waits for it to exit. It
// returns an *exitError if the program fails. If ctx is canceled, it kills the program.
func runProgram(ctx context.Context, args ...string) error {
	var lastLines []string
	outputDone := make(chan struct{})
	pid, ended, err := startProcess(nil, nil, func(out *os.File) {
		defer close(outputDone)
		readLines(out, func(line string) {
			writeLine(line)
			lastLines = append(lastLines[max(0, len(lastLines)+1-keptOutputLines):], line)
		})
	}, args...)
	if err != nil {
		return err
	}
	var status unix.WaitStatus
	select {
	case status = <-ended:
	case <-ctx.Done():
		_ = unix.Kill(pid, unix.SIGKILL)
		<-ended
		return context.Cause(ctx)
	}
	if status.ExitStatus() == 0 {
		return nil
	}
	<-outputDone
	return &exitError{
		args[0] + " " + args[1],
		status,
		status.ExitStatus(),
		// Unfold joins the lines into which our programs break an error message.
		usererror.Unfold(strings.Join(lastLines, "\n")),
	}
}

// describeExit formats an exit status as a signal name or an exit code.
func describeExit(s unix.WaitStatus) string {
	if s.Signaled() {
		return "signal " + unix.SignalName(s.Signal())
	}
	return fmt.Sprintf("exit code %d", s.ExitStatus())
}
