package ceph

import (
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
	// maxParallel limits the concurrent commands of a device. Each is a thread of the helper.
	maxParallel = 32
	// maxOutput limits the response to a command, in bytes.
	maxOutput = 32 << 20

	// These are the Linux error numbers EPERM, EACCES and ETIMEDOUT.
	codeNotPermitted = 1
	codeAccessDenied = 13
	codeTimedOut     = 110

	exitNotFound = 127 // A shell exits with this code if a program does not exist.
)

// transport runs Ceph commands from one place.
type transport interface {
	// connect logs in, and does nothing if it has done so. After an error, call disconnect.
	connect(ctx context.Context) error
	// runCeph takes the arguments of the ceph program. It may be called concurrently. ctx has a
	// deadline.
	runCeph(ctx context.Context, command []string) (response, error)
	disconnect()
}

// response is the result of a command.
type response struct {
	ID      int
	Code    int // Code is an error number, or zero.
	Output  string
	Message string
}

func newPermanentError(format string, args ...any) error {
	return fmt.Errorf("%w: %w", fencing.ErrPermanent, fmt.Errorf(format, args...))
}

// runCommand runs a command on the transport that the last readMap has selected.
func (d *Device) runCommand(ctx context.Context, result any, command ...string) error {
	return d.runOn(ctx, d.selected, result, command...)
}

// runOn runs a command, and decodes the first JSON value of its output unless result is nil.
func (d *Device) runOn(ctx context.Context, t transport, result any, command ...string) error {
	ctx, cancel := context.WithTimeout(ctx, d.config.CallTimeout)
	defer cancel()
	label := "`ceph " + strings.Join(command, " ") + "`"
	r, err := t.runCeph(ctx, command)
	if err = d.config.explainFailure(label, r, err); err != nil || result == nil {
		return err
	}
	if err := json.NewDecoder(strings.NewReader(r.Output)).Decode(result); err != nil {
		return fmt.Errorf("%s returned unexpected output.\n%w", label, err)
	}
	return nil
}

// explainFailure returns nil if the request with this label has succeeded.
func (c *Config) explainFailure(label string, r response, err error) error {
	message := strings.TrimSpace(strings.ReplaceAll(r.Message, c.Secret, "(secret)"))
	switch {
	case errors.Is(err, fencing.ErrNoResponse) || r.Code == codeTimedOut:
		return fmt.Errorf("%s timed out: %w", label, fencing.ErrNoResponse)
	case err != nil:
		return err
	case r.Code == codeAccessDenied || r.Code == codeNotPermitted:
		return newPermanentError("%s was denied. Check `secret`, and the capabilities of %s.\n%s",
			label, c.User, message)
	case r.Code != 0:
		return fmt.Errorf("%s failed with error number %d.\n%s", label, r.Code, message)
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

// launchLocally is the launcher for the witness itself.
func (d *Device) launchLocally(ctx context.Context, args []string, stdin io.Reader, stdout io.Writer) (int, error) {
	for _, monitor := range d.monitors {
		host, _, _ := net.SplitHostPort(monitor) // parseServers has built the address.
		if err := fencing.ResolveAndCheckAddress(ctx, host); err != nil {
			return 0, err
		}
	}
	// The process must end with the witness. Otherwise a delayed removal could undo a later fence.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := childproc.Command(ctx, d.config.Program[0], d.config.Program[1:]...)
	cmd.Args = append(cmd.Args, args...)
	cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C", "HOME=/"}
	cmd.Dir = "/"
	cmd.Stdin = stdin
	cmd.Stdout = stdout
	cmd.Stderr = nil // Ceph logs a key that it cannot decode.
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
