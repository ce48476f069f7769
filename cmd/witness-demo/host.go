package main

import (
	"context"
	"fmt"
	"sync"

	"github.com/quorate/quorate/fencing/simulated"
)

// simulatedHost is a database host, with the member that runs on it and a simulated BMC that starts
// and stops the member.
type simulatedHost struct {
	name    string
	site    string
	member  *member
	bmc     *simulated.BMC
	bmcAddr string
	parent  context.Context

	mu   sync.Mutex
	stop context.CancelFunc // stop is nil while the host is off.
	done chan struct{}
	err  error
}

// newHost creates a host whose BMC listens on bmcAddr. The member does not run until powerOn is
// called.
func newHost(ctx context.Context, name, site, bmcAddr string, m *member) (*simulatedHost, error) {
	h := &simulatedHost{name: name, site: site, bmcAddr: bmcAddr, member: m, parent: ctx}
	bmc, err := simulated.New(simulated.Config{
		Listen:     bmcAddr + ":0",
		Systems:    []simulated.System{{HostName: name}},
		OnPowerOff: func(context.Context, string) error { h.powerOff(); return nil },
		OnPowerOn:  func(context.Context, string) error { h.powerOn(); return nil },
	})
	if err != nil {
		return nil, fmt.Errorf("cannot start the simulated BMC of %s: %w", name, err)
	}
	h.bmc = bmc
	return h, nil
}

// powerOn starts the member, unless it is already running or the demo has ended.
func (h *simulatedHost) powerOn() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stop != nil || h.parent.Err() != nil {
		return
	}
	ctx, cancel := context.WithCancel(h.parent)
	done := make(chan struct{})
	h.stop = cancel
	h.done = done
	go func() {
		defer close(done)
		if err := h.member.run(ctx); err != nil {
			h.mu.Lock()
			h.err = err
			h.mu.Unlock()
		}
	}()
}

// powerOff stops the member immediately and waits until it has exited.
func (h *simulatedHost) powerOff() {
	h.mu.Lock()
	stop, done := h.stop, h.done
	h.stop = nil
	h.mu.Unlock()
	if stop != nil {
		stop()
		<-done
	}
}

// lastError returns the error with which the member last failed, or nil.
func (h *simulatedHost) lastError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.err
}
