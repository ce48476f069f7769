// Package selffence ends a service whose agent cannot: it is stopped, starved or dead. The guard is a process of its own that knows
// nothing but deadlines. [Start] is the agent's side, [Serve] the guard's. docs/dev/lease-agent.md says what it covers, and what not.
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

// Guarantee is what a guard is good for, as the witnesses are told.
type Guarantee struct {
	Guard  api.SelfFencingMethod
	Within int64    // seconds
	Lacks  []string // what it could not get from the kernel
}

// Request is what a guard is told about one term of a lease. A term that was struck or disarmed takes no more orders.
type Request struct {
	Lease  string
	Term   uint64        // rises
	Strike time.Duration `json:",omitempty"` // arms: when the service is stopped, by [Now]
	Scope  *hook.Scope   `json:",omitempty"` // for the commands that do so
	Group  *int          `json:",omitempty"` // a process group to kill before; 0 = none any more
	Disarm bool          `json:",omitempty"` // the service is down. The answer waits for a strike that is under way
}

type request struct {
	ID uint64
	Request
}

type reply struct {
	ID      uint64
	Err     string     `json:",omitempty"`
	Promise *Guarantee `json:",omitempty"`
}

// The files that a guard inherits.
const (
	ordersFile = 3 + iota
	repliesFile
	lockFile
)

// ErrExited means that the guard has ended.
var ErrExited = errors.New("the self-fencing process has exited")

// Process is a running guard, as the agent sees it.
type Process struct {
	Guarantee
	process *os.Process
	orders  *os.File
	gone    chan struct{}

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan reply
}

// Start runs a command that calls [Serve], in a session of its own, and hands it its setup. The guard keeps the lock open, so
// that a new agent begins only after the old guard has done its work.
func Start(cmd *exec.Cmd, lock *os.File, setup []byte) (*Process, error) {
	theirOrders, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	replies, theirReplies, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{theirOrders, theirReplies, lock}, &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(cmd.Start(), theirOrders.Close(), theirReplies.Close()); err != nil {
		return nil, fmt.Errorf("cannot start the self-fencing process: %w", err)
	}
	g := &Process{process: cmd.Process, orders: orders, gone: make(chan struct{}), waiting: map[uint64]chan reply{}}
	in, first := json.NewDecoder(replies), reply{Err: ErrExited.Error()}
	if json.NewEncoder(orders).Encode(setup) != nil || in.Decode(&first) != nil || first.Promise == nil {
		_, _, _ = orders.Close(), replies.Close(), cmd.Wait()
		return nil, errors.New(first.Err)
	}
	g.Guarantee = *first.Promise
	go func() {
		for r := (reply{}); in.Decode(&r) == nil; r = (reply{}) {
			g.mu.Lock()
			if to := g.waiting[r.ID]; to != nil {
				to <- r
			}
			g.mu.Unlock()
		}
		_, _ = replies.Close(), cmd.Wait()
		close(g.gone)
	}()
	return g, nil
}

// Send returns nil once the guard has confirmed an order.
func (g *Process) Send(ctx context.Context, o Request) error {
	answer := make(chan reply, 1)
	g.mu.Lock()
	g.last++
	id := g.last
	g.waiting[id] = answer
	g.mu.Unlock()
	defer func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.waiting, id)
	}()
	go func() { _ = json.NewEncoder(g.orders).Encode(request{id, o}) }() // the pipe to a frozen guard may be full
	select {
	case r := <-answer:
		if r.Err != "" {
			return errors.New(r.Err)
		}
		return nil
	case <-g.gone:
		return ErrExited
	case <-ctx.Done():
		return fmt.Errorf("the self-fencing process is not responding: %w", ctx.Err())
	}
}

// Exited is closed when the guard has ended.
func (g *Process) Exited() <-chan struct{} { return g.gone }

// Close tells the guard that its agent ends, and waits for it as long as the context lasts. It stops what is still armed.
func (g *Process) Close(ctx context.Context) {
	_, _ = g.orders.Close(), g.process.Signal(syscall.SIGCONT)
	select {
	case <-g.gone:
	case <-ctx.Done():
	}
}
