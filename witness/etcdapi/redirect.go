package etcdapi

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster/patroni"
)

// Patroni has no way to be told which server to use. It moves to the next one when a request fails.
// To move a standby, a witness therefore closes its connections and refuses new ones for a moment.
const (
	// redirectRefusalTime is how long new connections are refused. It covers the request with which
	// Patroni reloads its keys after it has lost its watch.
	redirectRefusalTime = 2 * time.Second
	// A client that comes back may be unable to reach another witness, so the pause between two
	// attempts doubles from minRedirectPause to maxRedirectPause.
	minRedirectPause = time.Minute
	maxRedirectPause = time.Hour
	// settleTime lets the standbys attach to a new primary first, because its commits may wait for
	// them.
	settleTime = 10 * time.Second
	// recheckEvery is the interval between checks of a watcher that should move but has not moved
	// yet.
	recheckEvery = 2 * time.Second
)

// redirector is a [Backend] that knows the sites of witnesses and clients.
type redirector interface {
	// CheckRedirect returns nil unless the watcher of a prefix should use another witness.
	CheckRedirect(prefix string, client netip.Addr) *Redirect
}

// Redirect describes a standby that would lose its witness together with its primary.
type Redirect struct {
	Reason RedirectReason
	Ready  bool // The standby can be moved now.
}

// RedirectReason identifies the situation in which a standby is moved to another witness.
type RedirectReason struct {
	Epoch uint64 // Epoch is the cluster's epoch, which increases with every promotion.
	Lease int64  // Lease is the ID of the standby's lease.
}

// CheckRedirect returns nil unless the client that watches a cluster's prefix is a standby that
// would lose this witness together with its primary, and a witness exists at another site. The
// redirect is ready once all witnesses are available and the primary has been in place for
// settleTime.
func (e *RaftBackend) CheckRedirect(prefix string, client netip.Addr) *Redirect {
	state := e.State()
	name, rest := state.ClusterOfKey(prefix)
	if name == "" || rest != "" || e.View == nil {
		return nil
	}
	c, site := state.Cluster(name), cmp.Or(state.Config.WitnessSite(e.Name), e.Site)
	if !patroni.WatchesFromOtherSite(&state.Registry, c, client, site) {
		return nil
	}
	hostName, _ := state.HostByAddress(client.String())
	_, memberName, _ := state.MemberOn(hostName)
	member := c.MemberNamed(memberName)
	view := e.View().Clusters()
	isElsewhere := func(witness string) bool { return view.WitnessSite(witness) != site }
	if member == nil || !slices.ContainsFunc(view.Voters, isElsewhere) {
		return nil
	}
	// Patroni chooses the next witness itself, and would lose time on one that is down.
	allUsable := len(view.Available()) == len(view.Voters)
	return &Redirect{
		Reason: RedirectReason{Epoch: c.Epoch, Lease: member.Lease},
		Ready:  allUsable && view.Now.Sub(c.PrimarySince) >= settleTime,
	}
}

// redirectAttempt is the latest attempt to move a client to another witness.
type redirectAttempt struct {
	reason RedirectReason
	at     time.Time
	pause  time.Duration // pause is the minimum time until the next attempt for the same reason.
}

// nextAttempt returns the attempt that follows r, and whether it is due. The pause doubles with
// each attempt. It is reset when the reason changes or the last attempt was long ago.
func (r redirectAttempt) nextAttempt(reason RedirectReason, now time.Time) (redirectAttempt, bool) {
	elapsed := now.Sub(r.at)
	if reason != r.reason || elapsed > 2*r.pause {
		return redirectAttempt{reason: reason, at: now, pause: minRedirectPause}, true
	}
	return redirectAttempt{reason: reason, at: now, pause: min(2*r.pause, maxRedirectPause)}, elapsed >= r.pause
}

// redirectIfNeeded moves the client of a Patroni watch to another witness. It is called whenever
// the keys of the cluster change.
func (ws *watchStream) redirectIfNeeded() {
	backend, ok := ws.backend.(redirector)
	if !ok {
		return
	}
	misplaced := backend.CheckRedirect(ws.watches[0].lo, ws.clientIP)
	if misplaced == nil {
		return
	}
	// Check again later even if no key changes, because the move may not be possible yet.
	ws.recheck = time.After(recheckEvery)
	if misplaced.Ready {
		ws.sessions.redirectClient(ws.clientIP, misplaced.Reason)
	}
}

// redirectClient closes the connections of a client, so that it moves to another witness. It does
// nothing if the last attempt was too recent.
func (s *sessions) redirectClient(client netip.Addr, reason RedirectReason) {
	s.mu.Lock()
	attempt, isDue := s.redirects[client].nextAttempt(reason, time.Now())
	var open []*countedConn
	if isDue {
		if s.redirects == nil {
			s.redirects = map[netip.Addr]redirectAttempt{}
		}
		s.redirects[client] = attempt
		open = slices.Clone(s.conns[client])
	}
	s.mu.Unlock()
	for _, conn := range open {
		_ = conn.Close() // The client is meant to see an error.
	}
}

// isRedirecting reports whether a client is being moved to another witness, so that its new
// connections must be refused.
func (s *sessions) isRedirecting(client netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.redirects[client].at) < redirectRefusalTime
}

// trackConn remembers an open connection of a client, so that redirectClient can close it.
func (s *sessions) trackConn(client netip.Addr, conn *countedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		s.conns = map[netip.Addr][]*countedConn{}
	}
	s.conns[client] = append(s.conns[client], conn)
}

// untrackConn forgets a connection that was closed.
func (s *sessions) untrackConn(client netip.Addr, conn *countedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns[client] = slices.DeleteFunc(s.conns[client], func(other *countedConn) bool { return other == conn })
	if len(s.conns[client]) == 0 {
		delete(s.conns, client)
	}
}
