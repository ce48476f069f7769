package ceph

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/childproc"
	"github.com/quorate/quorate/internal/panics"
)

const (
	// maxParallel limits the ceph processes of a device. sshd allows ten on one connection.
	maxParallel = 8
	// maxOutput limits each output stream of a command, in bytes.
	maxOutput = 32 << 20

	exitAccessDenied = 13  // The ceph program exits with the number of the error, here EACCES.
	exitNotFound     = 127 // A shell exits with this code if a program does not exist.
)

// transport runs the ceph program in one place.
type transport interface {
	// connect prepares the transport, and does nothing if it is connected.
	connect(ctx context.Context) error
	// runCeph returns the exit code of ceph. It may be called concurrently. ctx has a deadline.
	runCeph(ctx context.Context, args []string, stdin string, stdout, stderr io.Writer) (int, error)
	disconnect()
}

func newPermanentError(format string, args ...any) error {
	return fmt.Errorf("%w: %w", fencing.ErrPermanent, fmt.Errorf(format, args...))
}

// runCommand runs a command on the transport that the last readMap has selected.
func (d *Device) runCommand(ctx context.Context, result any, command ...string) error {
	return d.runOn(ctx, d.selected, result, command...)
}

// runOn runs a command, and decodes the first JSON value of its output unless result is nil. The
// key is passed on standard input, because every local user can read the arguments of a process.
func (d *Device) runOn(ctx context.Context, t transport, result any, command ...string) error {
	ctx, cancel := context.WithTimeout(ctx, d.config.CallTimeout)
	defer cancel()
	args := append([]string{
		"--conf=/dev/null", "--keyring=/dev/null", "--keyfile=-", "--format=json",
		"--name=" + d.config.User, "--mon-host=" + strings.Join(d.monitors, ","),
	}, command...)
	var stdout, stderr limitedBuffer
	code, err := t.runCeph(ctx, args, d.config.Secret, &stdout, &stderr)
	label := "`ceph " + strings.Join(command, " ") + "`"
	// Ceph quotes a key that it cannot decode. The last line has the error, after any log messages.
	message := strings.TrimSpace(strings.ReplaceAll(string(stderr.data), d.config.Secret, "(secret)"))
	message = message[strings.LastIndexByte(message, '\n')+1:]
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s timed out: %w", label, fencing.ErrNoResponse)
	case err != nil:
		return fmt.Errorf("%s did not finish.\n%w", label, err)
	case code == exitNotFound:
		return newPermanentError("the program ceph is not installed. Install ceph-common on the witnesses, " +
			"or list hosts that have it in `ssh_hosts`")
	case code == exitAccessDenied:
		return newPermanentError("%s was denied. Check `secret`, and the capabilities of %s.\n%s",
			label, d.config.User, message)
	case code != 0:
		return fmt.Errorf("%s failed with exit code %d.\n%s", label, code, message)
	case result == nil:
		return nil
	}
	if err := json.NewDecoder(bytes.NewReader(stdout.data)).Decode(result); err != nil {
		return fmt.Errorf("%s returned unexpected output.\n%w", label, err)
	}
	return nil
}

// runParallel calls f for each index below n, and returns the results in the same order.
func runParallel(n int, f func(i int) error) []error {
	errs := make([]error, n)
	slots := make(chan struct{}, maxParallel)
	var group panics.Group
	for i := range n {
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			errs[i] = f(i)
		})
	}
	group.Wait()
	return errs
}

// limitedBuffer collects up to maxOutput bytes.
type limitedBuffer struct{ data []byte }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > maxOutput {
		return 0, fmt.Errorf("the output exceeds %d bytes", maxOutput)
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// localTransport runs ceph on the witness.
type localTransport struct{ program, monitors []string }

func (l *localTransport) connect(ctx context.Context) error {
	for _, monitor := range l.monitors {
		host, _, _ := net.SplitHostPort(monitor) // parseServers has built the address.
		if err := fencing.ResolveAndCheckAddress(ctx, host); err != nil {
			return err
		}
	}
	return nil
}

func (l *localTransport) disconnect() {}

func (l *localTransport) runCeph(
	ctx context.Context, args []string, stdin string, stdout, stderr io.Writer,
) (int, error) {
	// The process must end with the witness. Otherwise a delayed removal could undo a later fence.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := childproc.Command(ctx, l.program[0], l.program[1:]...)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C", "HOME=/"}
	cmd.Dir = "/"
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.WaitDelay = time.Second
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), nil
	}
	if errors.Is(err, exec.ErrNotFound) {
		return exitNotFound, nil
	}
	return 0, err
}
