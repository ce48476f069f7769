package agent

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// killWait limits the wait for the output of a killed agent. A child process that has left the
// process group may keep the pipe open.
const killWait = 500 * time.Millisecond

// runProgram runs a program with input on its standard input and returns its exit code and the end
// of its combined output. The program gets no arguments, because every local user could read them.
// Its whole process group is killed when ctx ends or the program exits. The error is nil if the
// program exited with any exit code before ctx ended.
func runProgram(ctx context.Context, path, input string, env ...string) (code int, output string, err error) {
	if ctx.Err() != nil {
		return 0, "", context.Cause(ctx)
	}
	var out tailBuffer
	cmd := exec.Command(path)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = &out
	cmd.Stderr = &out
	// The witness's own environment is not inherited, because it may contain secrets and PCMK_
	// variables.
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C", "HOME=/"}
	cmd.Env = append(cmd.Env, env...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = killWait
	if err := cmd.Start(); err != nil {
		return 0, "", err
	}
	// WNOWAIT waits for the exit without reaping the process. Its ID therefore cannot be reused by
	// another process before the group is killed.
	group := cmd.Process.Pid
	stop := context.AfterFunc(ctx, func() { _ = unix.Kill(-group, unix.SIGKILL) })
	for {
		if err := unix.Waitid(unix.P_PID, group, nil, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			break
		}
	}
	stop()
	_ = unix.Kill(-group, unix.SIGKILL) // Kill any child processes that the program left behind.
	err = cmd.Wait()
	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		return 0, out.String(), fmt.Errorf("%w, so the fence agent was killed", context.Cause(ctx))
	case err == nil, errors.Is(err, exec.ErrWaitDelay):
		return 0, out.String(), nil
	case errors.As(err, &exit) && exit.Exited():
		return exit.ExitCode(), out.String(), nil
	default:
		return 0, out.String(), err
	}
}
