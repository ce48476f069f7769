// Package selffence stops a service when its agent cannot, because the agent is stopped, starved of
// resources or dead. This keeps a primary from accepting writes after its lease has expired and
// another member has been promoted (split-brain).
//
// The self-fencing process is separate from the agent and tracks nothing but deadlines. The agent
// starts it with [Start], and the process itself runs [Serve]. A plain command is protected by
// [StartSupervised] instead. docs/dev/lease-agent.md lists the failures that are covered.
package selffence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/api"
)

// Guarantee describes how reliably and how quickly self-fencing stops a service. The agent reports
// it to the witnesses.
type Guarantee struct {
	// Method is the mechanism that enforces the deadline: software or a hardware watchdog.
	Method api.SelfFencingMethod
	// TimeoutSeconds is the longest time that a service may run after its deadline.
	TimeoutSeconds int64
	// MissingProtections lists the protections that the kernel denied. See [Harden].
	MissingProtections []string
}

// Request is a message from the agent to the self-fencing process about one term of a lease. A term
// corresponds to one promotion of the service. After a term has been disarmed or its deadline has
// passed, the term cannot be armed again.
type Request struct {
	// Lease is the name of the lease.
	Lease string
	Term  uint64 // Term identifies the promotion. A later promotion has a higher number.
	// Deadline is the time at which the service is stopped, on the clock of [Now]. Setting it
	// arms the term or extends its deadline.
	Deadline time.Duration `json:",omitempty"`
	// Scope is the environment for the commands that stop the service.
	Scope *hook.Scope `json:",omitempty"`
	// Group is a process group that must be killed before the service is stopped. A pointer to 0
	// clears the group, and nil leaves it unchanged.
	Group *int `json:",omitempty"`
	// Disarm reports that the service is down. If a stop is in progress, the reply is sent when
	// that stop has finished.
	Disarm bool `json:",omitempty"`
}

// numberedRequest is a Request as it is sent through the pipe. The reply repeats its ID.
type numberedRequest struct {
	ID uint64
	Request
}

// reply is a message from the self-fencing process to the agent. Err is empty on success. Guarantee
// is set only in the first reply, which reports that the process has started.
type reply struct {
	ID        uint64
	Err       string     `json:",omitempty"`
	Guarantee *Guarantee `json:",omitempty"`
}

// These are the file descriptors that the self-fencing process inherits from the agent.
const (
	requestsFD = 3 + iota
	repliesFD
	lockFD
)

// ErrExited means that the self-fencing process is no longer running.
var ErrExited = errors.New("the self-fencing process has exited")

// Process is the agent's handle to a running self-fencing process.
type Process struct {
	Guarantee
	process  *os.Process
	requests *os.File
	exited   chan struct{}

	// mu protects lastID and pendingReplies.
	mu             sync.Mutex
	lastID         uint64
	pendingReplies map[uint64]chan reply
}

// Start runs cmd, which must call [Serve], in a new session, and sends it the setup data. It
// returns when the process has reported its [Guarantee], or an error if the process cannot start.
//
// The process inherits the lock file and keeps it open. A new agent can therefore start only after
// the old self-fencing process has finished stopping its services.
func Start(cmd *exec.Cmd, lock *os.File, setup []byte) (*Process, error) {
	childRequests, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	replies, childReplies, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.ExtraFiles = []*os.File{childRequests, childReplies, lock}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(cmd.Start(), childRequests.Close(), childReplies.Close()); err != nil {
		return nil, fmt.Errorf("cannot start the self-fencing process: %w", err)
	}
	p := &Process{
		process:        cmd.Process,
		requests:       requests,
		exited:         make(chan struct{}),
		pendingReplies: map[uint64]chan reply{},
	}

	decoder := json.NewDecoder(replies)
	firstReply := reply{Err: ErrExited.Error()} // This error remains if the process exits without a reply.
	err = json.NewEncoder(requests).Encode(setup)
	if err == nil {
		err = decoder.Decode(&firstReply)
	}
	if err != nil || firstReply.Guarantee == nil {
		_ = requests.Close()
		_ = replies.Close()
		_ = cmd.Wait()
		return nil, errors.New(firstReply.Err)
	}
	p.Guarantee = *firstReply.Guarantee

	go func() {
		p.dispatchReplies(decoder)
		_ = replies.Close()
		_ = cmd.Wait()
		close(p.exited)
	}()
	return p, nil
}

// dispatchReplies passes each reply to the call of Send that waits for it. It returns when no more
// replies can be read, which happens when the self-fencing process exits.
func (p *Process) dispatchReplies(decoder *json.Decoder) {
	for {
		var r reply
		if decoder.Decode(&r) != nil {
			return
		}
		p.mu.Lock()
		if replyCh := p.pendingReplies[r.ID]; replyCh != nil {
			replyCh <- r
		}
		p.mu.Unlock()
	}
}

// Send sends a request and returns nil once the self-fencing process has confirmed it. It returns
// an error if the process rejects the request or ctx ends first, and [ErrExited] if the process has
// exited.
func (p *Process) Send(ctx context.Context, request Request) error {
	replyCh := make(chan reply, 1)
	p.mu.Lock()
	p.lastID++
	id := p.lastID
	p.pendingReplies[id] = replyCh
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.pendingReplies, id)
	}()
	// The write has its own goroutine, because the pipe to a frozen process may be full.
	go func() { _ = json.NewEncoder(p.requests).Encode(numberedRequest{id, request}) }()
	select {
	case r := <-replyCh:
		if r.Err != "" {
			return errors.New(r.Err)
		}
		return nil
	case <-p.exited:
		return ErrExited
	case <-ctx.Done():
		return fmt.Errorf("the self-fencing process is not responding (%w)", ctx.Err())
	}
}

// Exited returns a channel that is closed when the self-fencing process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Close tells the self-fencing process that the agent is exiting, and waits until the process has
// exited or ctx ends. The process first stops every service that is still armed.
func (p *Process) Close(ctx context.Context) {
	_ = p.requests.Close()
	_ = p.process.Signal(syscall.SIGCONT) // The process may have been stopped by a signal.
	select {
	case <-p.exited:
	case <-ctx.Done():
	}
}
