// Package fakelibvirt is a set of fake libvirt daemons that host one VM. The daemons speak libvirt's
// RPC protocol, and share no code with the driver or its client library. Tests use them for the
// cases that a real daemon cannot produce on demand, such as each phase of a migration. The behavior
// follows observations of libvirt 9.0 and 12.8. Start reading at [New].
package fakelibvirt

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/panics"
)

// UUID identifies the VM.
const UUID = "6f1c2a9e-3b7d-4e58-9a10-5c2d8e7f4b31"

// These are the values of virDomainState and virDomainShutoffReason that the fake uses.
const (
	stateRunning    = 1
	statePaused     = 3
	stateInShutdown = 4
	stateShutOff    = 5
	stateSuspended  = 7

	reasonUnknown   = 0
	reasonShutdown  = 1
	reasonDestroyed = 2
	reasonMigrated  = 4
	reasonSaved     = 5
	reasonFailed    = 6
)

// Cluster is a set of hypervisors with shared storage. It is safe for concurrent use.
type Cluster struct {
	Hosts []*Host

	created time.Time
	closed  chan struct{}
	jobs    panics.Jobs

	mu        sync.Mutex // mu also guards the hosts.
	listeners []net.Listener
	writers   []*writer
	trace     []string
}

// writer is something that can write to the VM's disk now or later: the memory of a QEMU process, a
// managed save image, or a write that waits in the kernel.
type writer struct {
	bootedAt time.Time // bootedAt is when the VM booted. A migration or a resume keeps the time.
	endsAt   time.Time // endsAt is zero while no end is known.
}

// New returns hypervisors with the given names. None of them knows the VM yet.
func New(names ...string) *Cluster {
	c := &Cluster{created: time.Now(), closed: make(chan struct{})}
	for _, name := range names {
		c.Hosts = append(c.Hosts, &Host{Name: name, cluster: c, vmName: "db1"})
	}
	return c
}

// CouldWrite reports whether a run of the VM that booted before bootedBefore could write to its
// disk at any time after since. A paused or saved VM can write, because it may be resumed.
func (c *Cluster) CouldWrite(since, bootedBefore time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(c.writers, func(w *writer) bool {
		return w.bootedAt.Before(bootedBefore) && (w.endsAt.IsZero() || w.endsAt.After(since))
	})
}

// CanWrite reports whether the VM can write to its disk now or later, without booting again.
func (c *Cluster) CanWrite() bool { return c.CouldWrite(time.Now(), time.Now().Add(time.Second)) }

// Trace returns the events and the commands so far, one on each line.
func (c *Cluster) Trace() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Join(c.trace, "\n")
}

// Go runs f in a goroutine for which Close waits.
func (c *Cluster) Go(f func()) { c.jobs.Go(f) }

// Sleep waits for the duration. It returns false if the cluster was closed first.
func (c *Cluster) Sleep(duration time.Duration) bool {
	if duration <= 0 {
		return true
	}
	select {
	case <-time.After(duration):
		return true
	case <-c.closed:
		return false
	}
}

// Close closes all listeners and connections, and waits for all goroutines.
func (c *Cluster) Close() {
	close(c.closed)
	c.mu.Lock()
	for _, listener := range c.listeners {
		_ = listener.Close() // The test may have closed it.
	}
	for _, h := range c.Hosts {
		h.stopDaemon(time.Hour)
	}
	c.mu.Unlock()
	c.jobs.Wait()
}

// addWriter records a new writer. The caller holds c.mu.
func (c *Cluster) addWriter(bootedAt time.Time) *writer {
	w := &writer{bootedAt: bootedAt}
	c.writers = append(c.writers, w)
	return w
}

// recordEvent adds a line to the trace. The caller holds the cluster's lock.
func (h *Host) recordEvent(text string) {
	c := h.cluster
	c.trace = append(c.trace, fmt.Sprintf("%9.3f s %s: %s", time.Since(c.created).Seconds(), h.Name, text))
}
