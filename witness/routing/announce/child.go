package announce

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/childproc"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/routing/bgpproto"
)

const (
	// stopTimeout is how long the child may take to close its sessions.
	stopTimeout = 2 * time.Second
	// maxMessageBytes keeps a faulty child from using up the memory of the witness.
	maxMessageBytes = 1 << 20
)

var errHung = newChildError("stopped responding and was killed. It restarts automatically")

// newChildError returns an error whose cause is a sentence about the program, without its subject.
func newChildError(format string, args ...any) error {
	return fmt.Errorf("this witness announces no routes. The program %s %s",
		bgpproto.ProgramName, fmt.Sprintf(format, args...))
}

// child is one process of witness-bgp. None of its methods waits for the process, except stop.
type child struct {
	// alive ends when the process is being killed or has exited. Its cause is the reason.
	alive  context.Context
	kill   context.CancelCauseFunc
	exited chan struct{} // exited is closed when the process no longer exists.

	// pending is the state that has not been written yet. A newer state replaces it.
	pending    atomic.Pointer[bgpproto.State]
	hasRequest chan struct{} // Closing hasRequest closes the input of the process.
	// openRequests counts the requests without a report. A child that sends more reports is killed,
	// so that it cannot keep the witness busy.
	openRequests atomic.Int64

	report atomic.Pointer[bgpproto.Report] // report is the latest report that has not been collected.
	wake   chan<- struct{}
}

// startChild starts the program in the background, and signals wake after each report. An empty path
// selects the installed program.
func startChild(path string, wake chan<- struct{}) *child {
	c := &child{exited: make(chan struct{}), hasRequest: make(chan struct{}, 1), wake: wake}
	c.alive, c.kill = context.WithCancelCause(context.Background())
	panics.Go(func() {
		defer close(c.exited)
		// The kernel kills the process when this thread ends, so no other goroutine may end it.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		c.kill(panics.Try(func() error { return c.runProcess(path) }))
	})
	return c
}

// send queues a state, or a heartbeat if state is nil. The caller must not change the state.
func (c *child) send(state *bgpproto.State) {
	if state != nil {
		c.pending.Store(state)
	}
	signalOnce(c.hasRequest)
}

// stop lets the process apply the queued state and exit. It kills a process that takes too long.
func (c *child) stop() {
	close(c.hasRequest)
	select {
	case <-c.exited:
	case <-time.After(stopTimeout):
		c.kill(errHung)
	}
}

// signalOnce makes a channel with one buffer slot readable, without waiting.
func signalOnce(channel chan<- struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}

// runProcess runs the program, and returns the reason why it has ended.
func (c *child) runProcess(path string) (err error) {
	if path == "" {
		if path, err = childproc.FindProgram(bgpproto.ProgramName); err != nil {
			return err
		}
	}
	cmd := childproc.Command(c.alive, path, bgpproto.ServeArgument)
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	// Start also closes the pipes if it fails.
	switch err := errors.Join(inputErr, outputErr, cmd.Start()); {
	case errors.Is(err, fs.ErrNotExist):
		return newChildError("is not installed. Copy it from the release archive to %s", path)
	case errors.Is(err, fs.ErrPermission):
		return newChildError("is not executable. Run `chmod 755 %s`", path)
	case err != nil:
		return newChildError("cannot be started. Replace %s with the file from the release archive.\n%v", path, err)
	}
	if err := c.exchangeMessages(path, input, output); err != nil {
		c.kill(err)
	}
	_ = cmd.Process.Kill() // The process may have closed its output without exiting.
	_ = cmd.Wait()
	return newChildError("exited unexpectedly (%v), and restarts automatically. "+
		"See the log of the witness for the cause", cmd.ProcessState)
}

// exchangeMessages checks the greeting, starts to write requests, and reads the reports. It returns
// nil when the output ends, and an error if the output is invalid.
func (c *child) exchangeMessages(path string, input io.WriteCloser, output io.Reader) error {
	reader := bufio.NewReaderSize(output, maxMessageBytes)
	var greeting bgpproto.Greeting
	if err := readMessage(reader, &greeting); errors.Is(err, io.EOF) {
		return nil
	} else if err != nil || greeting.Protocol != bgpproto.Version {
		return newChildError("has an incompatible version (%.40q). "+
			"Replace %s with the file from the same release as witnessd. If you have just upgraded, restart witnessd",
			greeting.Release, path)
	}
	panics.Go(func() { c.writeRequests(input) })
	for {
		report := &bgpproto.Report{}
		if err := readMessage(reader, report); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil || c.openRequests.Add(-1) < 0 {
			return newChildError("sent an invalid status message and was killed. Report this as a bug")
		}
		c.report.Store(report)
		signalOnce(c.wake)
	}
}

// readMessage decodes the next line, which must fit into the buffer of the reader.
func readMessage(reader *bufio.Reader, message any) error {
	line, err := reader.ReadSlice('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, message)
}

func (c *child) writeRequests(input io.WriteCloser) {
	defer input.Close()
	encoder := json.NewEncoder(input)
	for {
		select {
		case _, isOpen := <-c.hasRequest:
			if !isOpen {
				return
			}
			c.openRequests.Add(1)
			// A write fails only if the process has exited, which runProcess reports.
			_ = encoder.Encode(bgpproto.Request{State: c.pending.Swap(nil)})
		case <-c.alive.Done():
			return
		}
	}
}
