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

// OverloadTracker remembers when this witness was itself the reason why a host seemed silent, so
// that the host is not fenced for it. It records only rejections of configured hosts and known
// principals. A flood of requests from elsewhere can therefore neither fill the tracker nor block a
// failover. The probes also work with a nil tracker.
type OverloadTracker struct {
	State func() *witness.State

	mu         sync.Mutex
	rejections map[clientID]incident
	shortage   incident
	// pendingHosts is the set of hosts that were rejected since the last call of takeRejectedHosts.
	pendingHosts map[string]bool
	// lastRejectionByPrincipal is the time of the last rejection for which only the principal is
	// known, not the host.
	lastRejectionByPrincipal time.Time
}

// clientID identifies a rejected client by its configured host. If the address belongs to no host,
// as behind NAT, the principal identifies the client.
type clientID struct{ host, principal string }

// incident is the time and the reason of a rejection or a resource shortage.
type incident struct {
	at     time.Time
	reason string
}

// RecordHTTPRejection is like RecordRejection for the HTTP API port. Only members of lease clusters
// renew through that port, so the rejection is recorded only if the address belongs to the host of
// such a member.
func (h *OverloadTracker) RecordHTTPRejection(remote, principal, reason string) {
	s := h.State()
	addrPort, _ := netip.ParseAddrPort(remote)
	host, _ := s.HostByAddress(addrPort.Addr().Unmap().WithZone("").String())
	for c := range s.MembersOnHost(host) {
		if c.Traits().AgentSessions && couldBeMember(s, s.Principal(principal), c.Name) {
			h.RecordRejection(remote, "", reason)
			return
		}
	}
}

// couldBeMember reports whether a client may be a member of the cluster. That is the case if its
// principal is unknown (nil), or is allowed to use the keys of the cluster.
func couldBeMember(s *witness.State, principal *access.Principal, clusterName string) bool {
	if principal == nil {
		return true
	}
	caller := access.Caller{Name: principal.Name, Kind: principal.Kind}
	return s.Authorize(caller, access.PermissionKeys, access.Target{Cluster: clusterName}).Allowed
}

// RecordRejection records that this witness lacked the capacity, quota or time to serve the client
// at remote (ip:port). principal may be "". The rejection is attributed to the host at that address
// if the client could be its member, and otherwise to the principal. It is ignored if neither is
// known.
func (h *OverloadTracker) RecordRejection(remote, principal, reason string) {
	s := h.State()
	addrPort, _ := netip.ParseAddrPort(remote) // An invalid address matches no host.
	client := clientID{principal: principal}
	host, isConfigured := s.HostByAddress(addrPort.Addr().Unmap().WithZone("").String())
	cluster, _, _ := s.MemberOn(host)
	switch p := s.Principal(principal); {
	case isConfigured && couldBeMember(s, p, cluster):
		// Another tenant's client that runs on the same host must not count as the host.
		client = clientID{host: host}
	case p == nil:
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.rejections == nil {
		h.rejections = map[clientID]incident{}
		h.pendingHosts = map[string]bool{}
	}
	if client.host == "" {
		h.lastRejectionByPrincipal = time.Now()
	} else {
		h.pendingHosts[client.host] = true
	}
	h.rejections[client] = incident{time.Now(), reason}
}

// RecordError reports whether an error from accept or dial means that this machine ran out of a
// resource, such as file descriptors or memory. If so, it records the shortage. The tracker may be
// nil.
func (h *OverloadTracker) RecordError(err error) (local bool) {
	for _, errno := range []syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EAGAIN,
	} {
		if !errors.Is(err, errno) {
			continue
		}
		if h != nil {
			h.mu.Lock()
			h.shortage = incident{time.Now(), errno.Error()}
			h.mu.Unlock()
		}
		return true
	}
	return false
}

// ShortageSince describes the last resource shortage of this machine if it happened at or after
// since. Otherwise, or if the tracker is nil, it returns "". Fencing does not rely on a host's
// silence during a shortage, because this witness may have missed the signs of life.
func (h *OverloadTracker) ShortageSince(since time.Time) string {
	if h == nil {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shortage.reasonSince(since)
}

// reasonSince returns the reason of the incident, or "" if the incident happened before t.
func (l incident) reasonSince(t time.Time) string {
	if l.at.Before(t) {
		return ""
	}
	return l.reason
}

// takeRejectedHosts returns and forgets the hosts that were rejected since the last call.
// anyHostAffected is true if an incident that names no host, and so may affect any host, happened
// at or after since. The reporter uses the result to decide which hosts to evaluate again.
func (h *OverloadTracker) takeRejectedHosts(since time.Time) (hosts []string, anyHostAffected bool) {
	if h == nil {
		return nil, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	defer clear(h.pendingHosts)
	anyHostAffected = !h.lastRejectionByPrincipal.Before(since) || !h.shortage.at.Before(since)
	return slices.Collect(maps.Keys(h.pendingHosts)), anyHostAffected
}

// silenceCauses returns the reasons why this witness may have failed to hear a host: a rejection of
// the host or of the principal that owns its primary lease, and a resource shortage. Each is "" if
// there was none. A reason lasts for one renewal timeout, which gives the host one loop in which to
// renew again.
func (h *OverloadTracker) silenceCauses(s *witness.State, host string, now time.Time) (rejection, shortage string) {
	name, _, ok := s.MemberOn(host)
	if h == nil || !ok {
		return "", ""
	}
	c := s.Cluster(name)
	cutoff := now.Add(-cluster.RenewalTimeout(c.Settings))
	h.mu.Lock()
	defer h.mu.Unlock()
	rejection = h.rejections[clientID{host: host}].reasonSince(cutoff)
	if lease, ok := s.KV.Lease(c.PrimaryLease); ok && rejection == "" && c.PrimaryHost == host {
		rejection = h.rejections[clientID{principal: lease.Owner}].reasonSince(cutoff)
	}
	return rejection, h.shortage.reasonSince(cutoff)
}

// WrapListener returns a listener that passes its accept errors to RecordError.
func (h *OverloadTracker) WrapListener(l net.Listener) net.Listener { return overloadListener{l, h} }

// overloadListener records resource shortages that make Accept fail.
type overloadListener struct {
	net.Listener
	tracker *OverloadTracker
}

func (l overloadListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	l.tracker.RecordError(err)
	return conn, err
}

// withAwakeTimeout is like context.WithTimeout, but counts only the time in which this process was
// running. After a stall, an ordinary deadline would fire together with a response that arrived
// long before it. A ticker drops the ticks that were not received, so a stall of any length counts
// as one tick.
func withAwakeTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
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
