package probe

import (
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/host"
)

// Sessions reports which IP addresses have connections to this witness.
type Sessions interface {
	// SessionChanges returns the IP addresses that opened their first connection (true) or closed
	// their last one (false) since the previous call.
	SessionChanges() map[string]bool
}

// Connections reports when the kernel last received a packet on the connections that a host has
// opened to this witness. [SocketTracker] implements it and documents the methods.
type Connections interface {
	LastReceived(from netip.Addr, acceptedBefore time.Time) time.Time
	EnableKeepAlive(from netip.Addr)
}

const (
	// sessionGrace is how long a client may take to reconnect before its session counts as lost.
	sessionGrace = time.Second
	// sessionGraceChecks is the number of checks that must also pass, so that a stall of this
	// process cannot use up the grace period.
	sessionGraceChecks = 4

	// missedKeepAlive is the silence after which a connection has missed a TCP keepalive.
	missedKeepAlive = keepAlivePeriod * 5 / 4
	// inFlight allows for packets that were on their way when the first unanswered probe was sent.
	inFlight = 200 * time.Millisecond
	// recentFailureWindow is how long after the first unanswered probe a silence of the connections
	// is attributed to the same failure.
	recentFailureWindow = 10 * time.Second
)

// sessionLoss records when the last connection of a host ended, and how many checks have found none
// since.
type sessionLoss struct {
	at     time.Time
	checks int
}

// sessionFinding returns whether a host still has connections to this witness. The finding is
// undecided during the grace period, and for a host whose session this witness has never reported.
//
// The kernel needs four seconds to close the connections of a dead host. That wait is skipped if
// the connections and the probes fell silent at the same moment. Packets on the connections after
// that moment show that the probes fail for another reason, such as a firewall.
func (r *Reporter) sessionFinding(s *witness.State, h *host.Host, now time.Time) finding {
	// reach is the latest probe result. Its wasUp is set if the host is down now and has responded
	// earlier, and its since is when the first unanswered probe began.
	reach := r.reach[h.Name]
	justWentDown := reach.wasUp && now.Sub(reach.since) < recentFailureWindow
	if justWentDown {
		r.due.ScheduleBy(h.Name, now) // The finding can change with time alone.
	}
	if runsAgent(s, h.Name) {
		return r.agentSession(s, h, justWentDown, now)
	}
	if slices.ContainsFunc(h.Addresses, func(ip string) bool { return r.connected[ip] }) {
		delete(r.sessionLosses, h.Name)
		if justWentDown && fellSilent(r.lastHeard(h), reach.since, now) {
			return silentSession(reach)
		}
		return finding{known: true}
	}
	if justWentDown {
		if f := r.strandedSession(s, h.Name); f.known {
			return f
		}
	}
	if r.ownSignal(s, h.Name, host.SignalSession) == nil {
		return finding{}
	}
	loss := r.sessionLosses[h.Name]
	if loss == nil {
		loss = &sessionLoss{at: now}
		r.sessionLosses[h.Name] = loss
	}
	loss.checks++
	if loss.checks <= sessionGraceChecks || now.Sub(loss.at) < sessionGrace {
		r.due.ScheduleBy(h.Name, now)
		return finding{}
	}
	// The loss need not be repeated while the host is reachable and uses another witness.
	moved := !reach.down && len(r.otherSessions(s, h.Name)) > 0
	return finding{
		known:      true,
		down:       true,
		reportOnce: moved,
		since:      loss.at,
		detail:     "all its connections to this witness were closed",
	}
}

// agentSession is sessionFinding for a host that runs witness-agent to hold a lease. An agent opens
// and closes connections whenever a witness is slow, so their end alone is not reported. Its
// session is down only if the host has also just stopped answering probes (justWentDown). It is up
// if a packet has arrived since the probes began to fail, or at any time while they succeed.
// Otherwise the finding is undecided.
func (r *Reporter) agentSession(s *witness.State, h *host.Host, justWentDown bool, now time.Time) finding {
	reach := r.reach[h.Name]
	if !reach.known {
		return finding{}
	}
	heard := r.lastHeard(h)
	reported := r.ownSignal(s, h.Name, host.SignalSession)
	switch {
	case justWentDown && fellSilent(heard, reach.since, now):
		return silentSession(reach)
	case heard.After(reach.since.Add(inFlight)):
		return finding{known: true}
	case !justWentDown || !heard.IsZero():
		return finding{}
	case reported != nil:
		return finding{
			known:  true,
			down:   true,
			since:  reach.since,
			detail: "all its connections to this witness were closed",
		}
	}
	return r.strandedSession(s, h.Name)
}

// fellSilent reports whether connections that were last heard at heard have missed a keepalive, and
// have been silent since the first unanswered probe.
func fellSilent(heard, unanswered, now time.Time) bool {
	return !heard.IsZero() && heard.Before(unanswered.Add(inFlight)) && now.Sub(heard) > missedKeepAlive
}

// silentSession returns the finding for connections that are still open but stopped responding
// together with the probes.
func silentSession(reach finding) finding {
	return finding{
		known:  true,
		down:   true,
		since:  reach.since,
		detail: "its connections to this witness have stopped responding",
	}
}

// strandedSession reports the session of a host as down if the host was connected only to witnesses
// that no longer answer the leader. Those witnesses cannot report it, and a site failure often
// takes the primary and its witness together. Only the leader knows which witnesses are
// unresponsive.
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
	detail := "the host was connected to witness " + witnesses[0] + ", which is unreachable too"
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

// addressesOf returns the parsed addresses of a host, skipping invalid ones.
func addressesOf(h *host.Host) (out []netip.Addr) {
	for _, text := range h.Addresses {
		if addr, err := netip.ParseAddr(text); err == nil {
			out = append(out, addr.Unmap())
		}
	}
	return out
}
