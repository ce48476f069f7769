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

// The witness runs as a user of its own.
const (
	uid, gid    = 990, 990
	bindLowPort = 10 // CAP_NET_BIND_SERVICE, capabilities(7): port 53
)

// children are the processes that somebody waits for. All others are orphans,
// which the first process has to bury as well.
var children = struct {
	sync.Mutex
	ended map[int]chan unix.WaitStatus
}{ended: map[int]chan unix.WaitStatus{}}

// reap buries every process that ends. os/exec would wait for the same processes,
// so nothing here uses it.
func reap() {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	for range ended {
		for {
			var status unix.WaitStatus
			children.Lock() // no process ends before it is in the list
			pid, err := unix.Wait4(-1, &status, unix.WNOHANG, nil)
			if pid > 0 && err == nil {
				if c := children.ended[pid]; c != nil {
					c <- status
					delete(children.ended, pid)
				}
			}
			children.Unlock()
			if pid <= 0 && err != unix.EINTR {
				break
			}
		}
	}
}

// launch starts a program as the witness's user, with its input unless that is nil; hear gets its output.
func launch(input *os.File, env []string, hear func(*os.File), args ...string) (pid int, ended <-chan unix.WaitStatus, err error) {
	if input == nil {
		if input, err = os.Open(os.DevNull); err != nil {
			return 0, nil, err
		}
		defer input.Close()
	}
	out, in, err := os.Pipe()
	if err != nil {
		return 0, nil, err
	}
	defer in.Close()
	children.Lock()
	defer children.Unlock()
	pid, err = syscall.ForkExec(args[0], args, &syscall.ProcAttr{
		Dir: dataDir, Env: append([]string{"PATH=/bin", "HOME=" + dataDir}, env...),
		Files: []uintptr{input.Fd(), in.Fd(), in.Fd()},
		Sys: &syscall.SysProcAttr{
			Setsid: true, Credential: &syscall.Credential{Uid: uid, Gid: gid}, AmbientCaps: []uintptr{bindLowPort},
		},
	})
	if err != nil {
		_ = out.Close()
		return 0, nil, fmt.Errorf("cannot start %s: %w", args[0], err)
	}
	go hear(out)
	c := make(chan unix.WaitStatus, 1)
	children.ended[pid] = c
	return pid, c, nil
}

// exit says how a program has ended, and what it said.
type exit struct {
	program string
	status  unix.WaitStatus
	code    int
	said    string // the end of it
}

func (e *exit) Error() string { return e.program + " exited with " + describe(e.status) }

// refused returns what witnessctl said if a rule forbids what it was to do: then there
// is no use to try again.
func refused(err error) string {
	var e *exit
	if errors.As(err, &e) && e.code == refusedCode {
		return e.said
	}
	return ""
}

const (
	refusedCode = 2  // see cmd/witnessctl/cli/app_exit.go
	heardLines  = 10 // that call remembers
)

// call runs a program to its end. The error is an *exit if it was not content.
func call(ctx context.Context, args ...string) error {
	var said []string
	heard := make(chan struct{})
	pid, ended, err := launch(nil, nil, func(out *os.File) {
		defer close(heard)
		relay(out, func(line string) {
			writeLine(line)
			said = append(said[max(0, len(said)+1-heardLines):], line)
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
	<-heard
	return &exit{args[0] + " " + args[1], status, status.ExitStatus(), usererror.Unfold(strings.Join(said, "\n"))}
}

func describe(s unix.WaitStatus) string {
	if s.Signaled() {
		return "signal " + unix.SignalName(s.Signal())
	}
	return fmt.Sprintf("exit code %d", s.ExitStatus())
}
