package main

import (
	"context"
	"fmt"
	"sync"

	"github.com/quorate/quorate/fencing/simulated"
)

// machine is one simulated machine: a member on it, and a BMC that can really
// switch it off and on.
type machine struct {
	name    string
	member  *member
	bmc     *simulated.BMC
	bmcAddr string
	parent  context.Context

	mu   sync.Mutex
	stop context.CancelFunc // nil while it is off
	done chan struct{}
	err  error
}

func newHost(ctx context.Context, name, bmcAddr string, m *member) (*machine, error) {
	h := &machine{name: name, bmcAddr: bmcAddr, member: m, parent: ctx}
	bmc, err := simulated.New(simulated.Config{
		Listen:     bmcAddr + ":0",
		Systems:    []simulated.System{{HostName: name}},
		OnPowerOff: func(context.Context, string) error { h.cut(); return nil },
		OnPowerOn:  func(context.Context, string) error { h.boot(); return nil },
	})
	if err != nil {
		return nil, fmt.Errorf("cannot start the simulated BMC of %s: %w", name, err)
	}
	h.bmc = bmc
	return h, nil
}

// boot starts everything that runs on the host.
func (h *machine) boot() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stop != nil || h.parent.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(h.parent)
	done := make(chan struct{})
	h.stop, h.done = cancel, done
	go func() {
		defer close(done)
		if err := h.member.run(ctx); err != nil {
			h.mu.Lock()
			h.err = err
			h.mu.Unlock()
		}
	}()
}

// cut ends everything that runs on the host at once, and returns when nothing
// runs any more.
func (h *machine) cut() {
	h.mu.Lock()
	stop, done := h.stop, h.done
	h.stop = nil
	h.mu.Unlock()
	if stop != nil {
		stop()
		<-done
	}
}

func (h *machine) fault() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}
