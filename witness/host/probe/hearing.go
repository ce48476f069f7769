package probe

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
)

// OverloadTracker remembers when this witness was itself the reason for a silence. It keeps only what concerns declared hosts, so
// a flood from elsewhere neither fills it nor excuses anybody. Probes work without one.
type OverloadTracker struct {
	State func() *witness.State

	mu       sync.Mutex
	lapses   map[party]lapse
	shortage lapse
	untold   map[string]bool // hosts, since the last call of concerned
	nameless time.Time       // the last lapse that is known by a principal only
}

// party is a declared host or, where the address is nobody's, as behind NAT, a principal.
type party struct{ host, principal string }

type lapse struct {
	at  time.Time
	why string
}

// RecordHTTPRejection is RecordRejection for the port by which members of leases are heard, and nobody else.
func (h *OverloadTracker) RecordHTTPRejection(remote, principal, why string) {
	s := h.State()
	ap, _ := netip.ParseAddrPort(remote)
	host, _ := s.HostByAddress(ap.Addr().Unmap().WithZone("").String())
	for c := range s.MembersOnHost(host) {
		if p := s.Principal(principal); c.Traits().AgentSessions && (p == nil || s.Authorize(access.Caller{Name: p.Name, Kind: p.Kind}, access.PermissionKeys, access.Target{Cluster: c.Name}).Allowed) {
			h.RecordRejection(remote, "", why)
			return
		}
	}
}

// RecordRejection notes that the client at remote, ip:port, got no place, budget or answer in time. principal may be "".
func (h *OverloadTracker) RecordRejection(remote, principal, why string) {
	s := h.State()
	ap, _ := netip.ParseAddrPort(remote) // what is no address is nobody's
	who := party{principal: principal}
	host, declared := s.HostByAddress(ap.Addr().Unmap().WithZone("").String())
	cluster, _, _ := s.MemberOn(host)
	switch p := s.Principal(principal); {
	case declared && (p == nil || s.Authorize(access.Caller{Name: p.Name, Kind: p.Kind}, access.PermissionKeys, access.Target{Cluster: cluster}).Allowed):
		who = party{host: host} // and not the program of a neighbour that runs there
	case p == nil:
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lapses == nil {
		h.lapses, h.untold = map[party]lapse{}, map[string]bool{}
	}
	if who.host == "" {
		h.nameless = time.Now()
	} else {
		h.untold[who.host] = true
	}
	h.lapses[who] = lapse{time.Now(), why}
}

// RecordError takes the error of an accept or a dial, and says whether this machine was short of something.
func (h *OverloadTracker) RecordError(err error) (local bool) {
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EAGAIN} {
		if !errors.Is(err, errno) {
			continue
		}
		if h != nil {
			h.mu.Lock()
			h.shortage = lapse{time.Now(), errno.Error()}
			h.mu.Unlock()
		}
		return true
	}
	return false
}

// ShortageSince says what this machine was short of since a moment, or "".
func (h *OverloadTracker) ShortageSince(since time.Time) string {
	if h == nil {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shortage.since(since)
}

func (l lapse) since(t time.Time) string {
	if l.at.Before(t) {
		return ""
	}
	return l.why
}

// concerned returns the hosts that were turned away since the last call, and whether any host may have been since a moment.
func (h *OverloadTracker) concerned(since time.Time) (hosts []string, anybody bool) {
	if h == nil {
		return nil, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	defer clear(h.untold)
	return slices.Collect(maps.Keys(h.untold)), !h.nameless.Before(since) || !h.shortage.at.Before(since)
}

// excuses says why a host may not have been heard. A reason lasts until the host has had one turn of its loop without it.
func (h *OverloadTracker) excuses(s *witness.State, host string, now time.Time) (turnedAway, deaf string) {
	name, _, ok := s.MemberOn(host)
	if h == nil || !ok {
		return "", ""
	}
	c := s.Cluster(name)
	turn := now.Add(-cluster.RenewalTimeout(c.Settings))
	h.mu.Lock()
	defer h.mu.Unlock()
	turnedAway = h.lapses[party{host: host}].since(turn)
	if lease, ok := s.KV.Lease(c.PrimaryLease); ok && turnedAway == "" && c.PrimaryHost == host {
		turnedAway = h.lapses[party{principal: lease.Owner}].since(turn)
	}
	return turnedAway, h.shortage.since(turn)
}

// WrapListener returns a listener whose failures are noted.
func (h *OverloadTracker) WrapListener(l net.Listener) net.Listener { return heeded{l, h} }

type heeded struct {
	net.Listener
	hearing *OverloadTracker
}

func (l heeded) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.hearing.RecordError(err)
	return conn, err
}

// whileAwake is context.WithTimeout by the time in which this process ran. After a stall a deadline and the answer that
// came long before it are due together; a ticker drops the ticks that nobody took, so a stall counts as one.
func whileAwake(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	const ticks = 5
	ctx, cancel := context.WithCancel(ctx)
	panics.Go(func() {
		defer cancel()
		ticker := time.NewTicker(max(limit/ticks, 1))
		defer ticker.Stop()
		for range ticks {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
		}
	})
	return ctx, cancel
}
