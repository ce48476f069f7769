package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/internal/childproc"
	"github.com/quorate/quorate/internal/panics"
)

const (
	// startTimeout limits the wait for the greeting. An appliance first unpacks the program.
	startTimeout = 2 * time.Minute
	// errorWait is how long a call that is not a command waits for the driver's own error after its
	// context has ended. That error names the server that did not respond.
	errorWait = 250 * time.Millisecond
)

var errHung = errors.New(ProgramName + " stopped responding and was killed. It restarts when it is next needed")

// child is one process of the program.
type child struct {
	// hangTimeout is how long the process may take to respond to a canceled request.
	hangTimeout time.Duration

	// alive ends when the process is being killed or has exited. Its cause is the reason.
	alive context.Context
	kill  context.CancelCauseFunc

	greeted chan struct{} // greeted is closed when the process has sent a valid greeting.
	release string        // release is the version in the greeting.
	exited  chan struct{} // exited is closed when the process no longer exists.

	requests chan *request

	mu      sync.Mutex
	lastID  uint64
	pending map[uint64]chan *response
}

// startChild starts the program at path in the background.
func startChild(path string, hangTimeout time.Duration) *child {
	c := &child{
		hangTimeout: hangTimeout,
		greeted:     make(chan struct{}),
		exited:      make(chan struct{}),
		requests:    make(chan *request),
		pending:     map[uint64]chan *response{},
	}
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

// runProcess runs the program, and returns the reason why it has ended.
func (c *child) runProcess(path string) error {
	cmd := childproc.Command(c.alive, path, ServeArgument)
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	// Start also closes the pipes if it fails.
	if err := errors.Join(inputErr, outputErr, cmd.Start()); err != nil {
		return describeStartError(path, err)
	}
	panics.Go(func() { c.writeRequests(input) })
	if err := c.readResponses(path, output); err != nil {
		c.kill(err)
	}
	_ = cmd.Process.Kill() // The process may have closed its output without exiting.
	_ = cmd.Wait()
	return fmt.Errorf("%s exited unexpectedly (%v). It restarts when it is next needed. "+
		"See the log of the witness for the cause", ProgramName, cmd.ProcessState)
}

func describeStartError(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: VMs cannot be fenced, because the program %s is not installed. "+
			"Copy the program from the release archive to %s", fencing.ErrPermanent, ProgramName, path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: VMs cannot be fenced, because the program %s is not executable. Run `chmod 755 %s`",
			fencing.ErrPermanent, ProgramName, path)
	}
	return fmt.Errorf("cannot start %s: %w", ProgramName, err)
}

func (c *child) writeRequests(input io.Writer) {
	encoder := json.NewEncoder(input)
	for {
		select {
		case req := <-c.requests:
			_ = encoder.Encode(req) // A write fails only if the process has exited, which runProcess reports.
		case <-c.alive.Done():
			return
		}
	}
}

// readResponses checks the greeting, and passes each response to its caller. It returns nil when
// the output ends, and an error if the output is invalid.
func (c *child) readResponses(path string, output io.Reader) error {
	timer := panics.AfterFunc(startTimeout, func() { c.kill(errHung) })
	defer timer.Stop()
	lines := newLineScanner(output)
	if !lines.Scan() {
		return lines.Err()
	}
	var hello greeting
	if json.Unmarshal(lines.Bytes(), &hello) != nil || hello.Protocol != protocolVersion {
		return fmt.Errorf("%w: VMs cannot be fenced, because %s has an incompatible version (%.40q). "+
			"Replace %s with the version that matches witnessd. If you have just upgraded, restart witnessd",
			fencing.ErrPermanent, ProgramName, hello.Release, path)
	}
	timer.Stop()
	c.release = hello.Release
	close(c.greeted)
	for lines.Scan() {
		resp := &response{}
		if json.Unmarshal(lines.Bytes(), resp) != nil {
			return errors.New(ProgramName + " sent an invalid response and was killed. Report this as a bug")
		}
		c.mu.Lock()
		if caller := c.pending[resp.ID]; caller != nil {
			caller <- resp
			delete(c.pending, resp.ID)
		}
		c.mu.Unlock()
	}
	return lines.Err()
}

func (c *child) hasEnded() bool { return c.alive.Err() != nil }

// awaitGreeting returns nil as soon as the process accepts requests.
func (c *child) awaitGreeting(ctx context.Context) error {
	select {
	case <-c.greeted:
		return nil
	case <-c.alive.Done():
		return context.Cause(c.alive)
	case <-ctx.Done():
		return fmt.Errorf("the helper program %s is still starting, so the fence device was not contacted. Try "+
			"again in a minute. Cause: %w",
			ProgramName, ctx.Err())
	}
}

// sendRequest waits for the greeting and hands req to the process. It returns the channel for the
// response. After an error, the process has certainly not received the request.
func (c *child) sendRequest(ctx context.Context, req *request) (<-chan *response, error) {
	if err := c.awaitGreeting(ctx); err != nil {
		return nil, err
	}
	result := make(chan *response, 1)
	c.mu.Lock()
	c.lastID++
	req.ID = c.lastID
	c.pending[req.ID] = result
	c.mu.Unlock()
	var err error
	select {
	case c.requests <- req:
		return result, nil
	case <-c.alive.Done():
		err = context.Cause(c.alive)
	case <-ctx.Done():
		err = ctx.Err()
	}
	c.mu.Lock()
	delete(c.pending, req.ID)
	c.mu.Unlock()
	return nil, err
}

// executeRequest sends a request and returns its response. The error describes a failure of the
// process or the end of ctx. An error of the driver is in the response.
func (c *child) executeRequest(ctx context.Context, req *request) (*response, error) {
	result, err := c.sendRequest(ctx, req)
	if err != nil {
		return nil, markNotSent(req.Method, err)
	}
	select {
	case resp := <-result:
		return resp, nil
	case <-c.exited:
		return nil, context.Cause(c.alive)
	case <-ctx.Done():
	}
	final := make(chan *response, 1)
	panics.Go(func() {
		defer close(final)
		final <- c.cancelRequest(req.ID, errors.Is(ctx.Err(), context.Canceled), result)
	})
	// A command waits without this limit. If it returned while the driver could still send it, a
	// late power-on could undo a later power-off.
	var limit <-chan time.Time
	if !req.Method.isCommand() {
		limit = time.After(errorWait)
	}
	select {
	case resp := <-final:
		if resp == nil {
			return nil, context.Cause(c.alive)
		}
		return resp, nil
	case <-limit:
		return nil, fmt.Errorf("%s did not respond in time: %w", ProgramName, ctx.Err())
	}
}

// cancelRequest returns the response to a request whose context has ended. If there is none within
// hangTimeout, it kills the process and returns nil. The process enforces deadlines itself, so
// only a cancellation needs a message.
func (c *child) cancelRequest(id uint64, needsMessage bool, result <-chan *response) *response {
	var requests chan *request
	if needsMessage {
		requests = c.requests
	}
	timeout := time.After(c.hangTimeout)
	for {
		select {
		case requests <- &request{ID: id, Method: methodCancel}:
			requests = nil
		case resp := <-result:
			return resp
		case <-c.exited:
			return nil
		case <-timeout:
			c.kill(errHung)
			// A process that is blocked in the kernel may take long to exit, but runs no more code.
			select {
			case <-c.exited:
			case <-time.After(c.hangTimeout):
			}
			return nil
		}
	}
}
