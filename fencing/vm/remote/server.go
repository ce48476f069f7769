package remote

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
	"github.com/quorate/quorate/internal/panics"
)

// Driver creates a device from the result of the driver's entry in [vm.Parsers].
type Driver func(vm.Config) vm.Device

// NewDriver returns the [Driver] for the constructor of a device.
func NewDriver[C vm.Config, D vm.Device](build func(C) D) Driver {
	return func(config vm.Config) vm.Device { return build(config.(C)) }
}

// server is the child's end of the protocol.
type server struct {
	drivers map[string]Driver

	outputMu sync.Mutex
	output   *json.Encoder

	mu      sync.Mutex
	devices map[uint64]*servedDevice
	cancels map[uint64]context.CancelFunc // cancels has an entry for each running request.
}

// servedDevice is a device in the child. Only the request that has filled busy may use the other
// fields, because a device is not safe for concurrent use.
type servedDevice struct {
	busy   chan struct{}
	device vm.Device
	// panicked is set after a panic in the driver, whose state cannot be trusted afterwards.
	panicked error
}

// Serve executes the requests from in concurrently, and writes the responses to out. It returns
// when in ends, and the process must then exit. release is the version of the program.
func Serve(in io.Reader, out io.Writer, release string, drivers map[string]Driver) error {
	s := &server{
		drivers: drivers,
		output:  json.NewEncoder(out),
		devices: map[uint64]*servedDevice{},
		cancels: map[uint64]context.CancelFunc{},
	}
	if err := s.output.Encode(greeting{Protocol: protocolVersion, Release: release}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	lines := newLineScanner(in)
	for lines.Scan() {
		var req request
		if json.Unmarshal(lines.Bytes(), &req) != nil {
			// The parser's error could quote a secret.
			return errors.New("internal error: a request from witnessd is not valid JSON")
		}
		s.dispatchRequest(ctx, &req)
	}
	return lines.Err()
}

// dispatchRequest starts a request in the background, or cancels one.
func (s *server) dispatchRequest(ctx context.Context, req *request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if req.Method == methodCancel {
		if cancel := s.cancels[req.ID]; cancel != nil {
			cancel()
		}
		return
	}
	served := s.devices[req.Device]
	if served == nil {
		served = &servedDevice{busy: make(chan struct{}, 1)}
		s.devices[req.Device] = served
	}
	if req.Method == methodClose {
		delete(s.devices, req.Device)
	}
	ctx, cancel := newRequestContext(ctx, req)
	s.cancels[req.ID] = cancel
	panics.Go(func() {
		resp := response{ID: req.ID}
		resp.Error = encodeError(s.executeRequest(ctx, served, req, &resp))
		cancel()
		s.mu.Lock()
		delete(s.cancels, req.ID)
		s.mu.Unlock()
		s.writeResponse(&resp)
	})
}

// writeResponse sends a response, or an error if the response cannot be encoded. If the pipe is
// broken, the witness has exited, and Serve is about to return.
func (s *server) writeResponse(resp *response) {
	s.outputMu.Lock()
	defer s.outputMu.Unlock()
	if err := s.output.Encode(resp); err != nil {
		_ = s.output.Encode(response{ID: resp.ID, Error: encodeError(err)})
	}
}

// newRequestContext returns a context with the deadline and the address restriction of the caller.
func newRequestContext(ctx context.Context, req *request) (context.Context, context.CancelFunc) {
	if req.RemoteOnly {
		ctx = fencing.WithRemoteOnly(ctx)
	}
	if req.Deadline == nil {
		return context.WithCancel(ctx)
	}
	ctx, cancel := context.WithDeadline(ctx, decodeDeadline(*req.Deadline))
	return punctualContext{ctx}, cancel
}

// punctualContext is a context with a deadline that never appears to be active after that deadline.
// In a process that was suspended, the timer of an ordinary context fires only some time after the
// other goroutines have continued, and a driver could send its command in between.
type punctualContext struct{ context.Context }

func (c punctualContext) Done() <-chan struct{} {
	c.awaitOverdueTimer()
	return c.Context.Done()
}

func (c punctualContext) Err() error {
	c.awaitOverdueTimer()
	return c.Context.Err()
}

func (c punctualContext) awaitOverdueTimer() {
	if deadline, _ := c.Deadline(); !time.Now().Before(deadline) {
		<-c.Context.Done()
	}
}

// executeRequest waits until the device is free, creates it if necessary, and calls it.
func (s *server) executeRequest(ctx context.Context, served *servedDevice, req *request, resp *response) error {
	if req.Method == methodClose {
		// Close must drop the connections even if it is too late to log out. The witness kills this
		// process if the previous call never returns.
		served.busy <- struct{}{}
		defer func() { <-served.busy }()
		if served.device == nil {
			return nil
		}
		return panics.Try(func() error { return served.device.Close(ctx) })
	}
	select {
	case served.busy <- struct{}{}:
		defer func() { <-served.busy }()
	case <-ctx.Done():
		return markNotSent(req.Method, ctx.Err())
	}
	if served.panicked != nil {
		return markNotSent(req.Method, served.panicked)
	}
	var err error
	served.panicked = panics.Catch(func() {
		if served.device == nil {
			served.device, err = s.createDevice(req)
		}
		if err == nil {
			err = callDevice(ctx, served.device, req, resp)
		}
	})
	if served.panicked != nil {
		return served.panicked
	}
	return err
}

func (s *server) createDevice(req *request) (vm.Device, error) {
	parse, build := vm.Parsers[req.Driver], s.drivers[req.Driver]
	if parse == nil || build == nil {
		return nil, fmt.Errorf("%w: %s does not contain the driver %q. Install the version that matches witnessd",
			fencing.ErrPermanent, ProgramName, req.Driver)
	}
	config, err := parse(req.Settings, req.Purpose)
	if err != nil {
		return nil, fmt.Errorf("%w: the device settings are invalid: %w", fencing.ErrPermanent, err)
	}
	device := build(config)
	if tracker, ok := device.(fencing.StopTracker); ok {
		tracker.RecallUnfinishedStop(req.UnfinishedStop)
	}
	if recaller, ok := device.(fencing.VMRecaller); ok {
		recaller.RecallVM(req.History)
	}
	return device, nil
}

// callDevice calls the method of the request, unless ctx has ended, and stores the results in resp.
func callDevice(ctx context.Context, device vm.Device, req *request, resp *response) (err error) {
	if err := ctx.Err(); err != nil {
		return markNotSent(req.Method, err)
	}
	switch req.Method {
	case methodRead:
		resp.Reading, err = device.Read(ctx)
	case methodOff:
		err = device.Off(ctx)
	case methodOn:
		err = device.On(ctx)
	case methodCheck:
		resp.Readiness, err = device.Check(ctx)
	case methodFind:
		resp.VMs, err = device.FindVMs(ctx, req.Query)
	default:
		err = fmt.Errorf("%w: internal error. "+
			"The program %s does not know the method %q. Please report this bug",
			fencing.ErrPermanent, ProgramName, req.Method)
	}
	resp.Timing = new(device.TimingOverrides())
	if tracker, ok := device.(fencing.StopTracker); ok {
		resp.UnfinishedStop = tracker.UnfinishedStop()
	}
	return err
}

// markNotSent wraps the error of a command that has not reached the driver in [fencing.ErrNotSent].
// It returns the errors of other methods unchanged.
func markNotSent(m method, err error) error {
	if m.isCommand() {
		return fencing.WrapNotSent(err)
	}
	return err
}
