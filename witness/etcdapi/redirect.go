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
	// refuseFor covers the request with which Patroni reloads its keys after it has lost its watch.
	refuseFor = 2 * time.Second
	// A client that comes back may be unable to reach another witness, so the pause between two
	// attempts doubles from minRedirectPause to maxRedirectPause.
	minRedirectPause = time.Minute
	maxRedirectPause = time.Hour
	// settleTime lets the standbys attach to a new primary first, because its commits may wait for them.
	settleTime = 10 * time.Second
	// recheckEvery applies to a watcher that should move but has not moved yet.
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
	Epoch uint64 // of the cluster
	Lease int64  // of the standby
}

// CheckRedirect returns nil unless the watcher of a prefix is a standby that would lose this witness
// together with its primary.
func (e *RaftBackend) CheckRedirect(prefix string, client netip.Addr) *Redirect {
	s := e.State()
	name, rest := s.ClusterOfKey(prefix)
	if name == "" || rest != "" || e.View == nil {
		return nil
	}
	c, site := s.Cluster(name), cmp.Or(s.Config.WitnessSite(e.Name), e.Site)
	if !patroni.WatchesFromOtherSite(&s.Registry, c, client, site) {
		return nil
	}
	hostName, _ := s.HostByAddress(client.String())
	_, memberName, _ := s.MemberOn(hostName)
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

// redirect is the latest attempt to move a client to another witness.
type redirect struct {
	reason RedirectReason
	at     time.Time
	pause  time.Duration // until the next attempt for the same reason
}

// next returns the attempt that follows r, and whether it is due.
func (r redirect) next(reason RedirectReason, now time.Time) (redirect, bool) {
	elapsed := now.Sub(r.at)
	if reason != r.reason || elapsed > 2*r.pause {
		return redirect{reason: reason, at: now, pause: minRedirectPause}, true
	}
	return redirect{reason: reason, at: now, pause: min(2*r.pause, maxRedirectPause)}, elapsed >= r.pause
}

// redirectIfNeeded moves the client of a Patroni watch to another witness. It is called whenever the
// keys of the cluster change.
func (ws *watchStream) redirectIfNeeded() {
	backend, ok := ws.backend.(redirector)
	if !ok {
		return
	}
	misplaced := backend.CheckRedirect(ws.list[0].lo, ws.from)
	if misplaced == nil {
		return
	}
	ws.recheck = time.After(recheckEvery)
	if misplaced.Ready {
		ws.sessions.redirect(ws.from, misplaced.Reason)
	}
}

// redirect closes the connections of a client, unless the last attempt was too recent.
func (s *sessions) redirect(client netip.Addr, reason RedirectReason) {
	s.mu.Lock()
	attempt, isDue := s.redirects[client].next(reason, time.Now())
	var open []*countedConn
	if isDue {
		if s.redirects == nil {
			s.redirects = map[netip.Addr]redirect{}
		}
		s.redirects[client] = attempt
		open = slices.Clone(s.conns[client])
	}
	s.mu.Unlock()
	for _, conn := range open {
		_ = conn.Close() // The client is meant to see an error.
	}
}

// refuses reports whether a client is being moved to another witness.
func (s *sessions) refuses(client netip.Addr) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.redirects[client].at) < refuseFor
}

// track remembers an open connection of a client, for redirect.
func (s *sessions) track(client netip.Addr, conn *countedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		s.conns = map[netip.Addr][]*countedConn{}
	}
	s.conns[client] = append(s.conns[client], conn)
}

func (s *sessions) untrack(client netip.Addr, conn *countedConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns[client] = slices.DeleteFunc(s.conns[client], func(other *countedConn) bool { return other == conn })
	if len(s.conns[client]) == 0 {
		delete(s.conns, client)
	}
}
