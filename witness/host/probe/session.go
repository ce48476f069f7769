package probe

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// Sessions tells which addresses keep connections to this witness.
type Sessions interface {
	// SessionChanges returns the IP addresses that got their first connection (true) or lost their last since the call before.
	SessionChanges() map[string]bool
}

// Connections tells when the kernel last received a packet on the connections that a host has
// opened to this witness. [Sockets] implements it.
type Connections interface {
	LastReceived(from netip.Addr, made time.Time) time.Time
	EnableKeepAlive(from netip.Addr)
}

const (
	sessionGrace = time.Second // a client that only reconnects is not gone
	sessionLooks = 4           // nor is one whose grace passed while this process stood still

	// missedKeepAlive is the silence after which a connection has missed a TCP keepalive.
	missedKeepAlive = keepAlivePeriod * 5 / 4
	// inFlight allows for packets that were on their way when the first unanswered probe was sent.
	inFlight = 200 * time.Millisecond
	// recentFall is how long after the first unanswered probe a silence of the connections is
	// attributed to the same failure.
	recentFall = 10 * time.Second
)

// loss is when the last session of a host ended, and how often it was missed since.
type loss struct {
	at    time.Time
	looks int
}

// session reports whether a host keeps connections to this witness.
//
// The kernel needs four seconds to close the connections of a dead host. That wait is skipped if the
// connections and the probes fell silent at the same moment. Connections that were heard after that
// moment show that the probes fail for another reason, such as a firewall.
func (r *Reporter) session(s *witness.State, h *host.Host, now time.Time) finding {
	reach := r.reach[h.Name]
	justFell := reach.fell && now.Sub(reach.since) < recentFall
	if justFell {
		r.due.ScheduleBy(h.Name, now) // the answer can change with time alone
	}
	if runsAgent(s, h.Name) {
		return r.agentSession(s, h, justFell, now)
	}
	if slices.ContainsFunc(h.Addresses, func(ip string) bool { return r.connected[ip] }) {
		delete(r.lostAt, h.Name)
		if justFell && fellSilent(r.lastHeard(h), reach.since, now) {
			return silentSession(reach)
		}
		return finding{known: true}
	}
	if justFell {
		if f := r.strandedSession(s, h.Name); f.known {
			return f
		}
	}
	if r.said(s, h.Name, host.SignalSession) == nil {
		return finding{}
	}
	l := cmp.Or(r.lostAt[h.Name], &loss{at: now})
	r.lostAt[h.Name] = l
	if l.looks++; l.looks <= sessionLooks || now.Sub(l.at) < sessionGrace {
		r.due.ScheduleBy(h.Name, now)
		return finding{}
	}
	// The loss is no news while the host is reachable and uses another witness.
	moved := !reach.down && len(r.otherSessions(s, h.Name)) > 0
	return finding{known: true, down: true, once: moved, since: l.at, detail: "all its connections to this witness were closed"}
}

// agentSession is session for the host of a lease member. An agent opens and closes connections
// whenever a witness is slow, so their end alone is not reported: its session is down only if the
// host has also just stopped answering probes.
func (r *Reporter) agentSession(s *witness.State, h *host.Host, justFell bool, now time.Time) finding {
	reach := r.reach[h.Name]
	if !reach.known {
		return finding{}
	}
	heard := r.lastHeard(h)
	said := r.said(s, h.Name, host.SignalSession)
	switch {
	case justFell && fellSilent(heard, reach.since, now):
		return silentSession(reach)
	case heard.After(reach.since.Add(inFlight)):
		return finding{known: true}
	case !justFell || !heard.IsZero():
		return finding{}
	case said != nil:
		return finding{known: true, down: true, since: reach.since, detail: "all its connections to this witness were closed"}
	}
	return r.strandedSession(s, h.Name)
}

// fellSilent reports whether connections that were last heard at heard have missed a keepalive, and
// have been silent since the first unanswered probe.
func fellSilent(heard, unanswered, now time.Time) bool {
	return !heard.IsZero() && heard.Before(unanswered.Add(inFlight)) && now.Sub(heard) > missedKeepAlive
}

func silentSession(reach finding) finding {
	return finding{known: true, down: true, since: reach.since, detail: "its connections to this witness have stopped responding"}
}

// strandedSession reports the session of a host as down if the host was connected only to witnesses
// that no longer answer the leader. Those witnesses cannot report it, and a site failure often takes
// the primary and its witness together. Only the leader knows which witnesses are unresponsive.
func (r *Reporter) strandedSession(s *witness.State, name string) finding {
	witnesses := r.otherSessions(s, name)
	if len(witnesses) == 0 {
		return finding{}
	}
	unresponsive := r.Node.View().Unresponsive
	for _, w := range witnesses {
		if !slices.Contains(unresponsive, w) {
			return finding{}
		}
	}
	detail := "it was connected to " + witnesses[0] + ", which is unreachable too"
	return finding{known: true, down: true, since: r.reach[name].since, detail: detail}
}

// otherSessions lists the other witnesses whose last report says that a host is connected to them.
func (r *Reporter) otherSessions(s *witness.State, name string) (witnesses []string) {
	for _, sig := range s.Host(name).Signals {
		if sig.Kind == host.SignalSession && !sig.Down && sig.Witness != r.Node.Name() {
			witnesses = append(witnesses, sig.Witness)
		}
	}
	return witnesses
}

// lastHeard returns when a packet last arrived on an open connection of a host, or the zero time.
func (r *Reporter) lastHeard(h *host.Host) (last time.Time) {
	for _, addr := range addressesOf(h) {
		if at := r.Connections.LastReceived(addr, time.Time{}); at.After(last) {
			last = at
		}
	}
	return last
}

// enableKeepAlive makes the idle connections of a host show whether the host is alive.
func (r *Reporter) enableKeepAlive(s *witness.State, name string) {
	if h := s.HostSpec(name); h != nil {
		for _, addr := range addressesOf(h) {
			r.Connections.EnableKeepAlive(addr)
		}
	}
}

func addressesOf(h *host.Host) (out []netip.Addr) {
	for _, text := range h.Addresses {
		if addr, err := netip.ParseAddr(text); err == nil {
			out = append(out, addr.Unmap())
		}
	}
	return out
}
