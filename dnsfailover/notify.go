package dnsfailover

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// These constants control the retries of NOTIFY. RFC 1996 section 3.6 suggests a few attempts, but
// a failover during a network outage needs more. The delay between attempts is one eighth of the
// time that the change has been waiting, within the limits below.
const (
	notifyTimeout   = 2 * time.Second
	notifyMinDelay  = 500 * time.Millisecond
	notifyMaxDelay  = 30 * time.Second
	notifyWarnAfter = 15 * time.Second // A secondary that lags for longer is logged.
)

// notifier sends NOTIFY messages (RFC 1996) to one secondary name server until the secondary has
// the current serial of each zone.
type notifier struct {
	to Secondary
	// from is the source address, which the secondary knows as a master. The zero value means any
	// address.
	from         netip.Addr
	key          TSIGKey
	log          *slog.Logger
	wake         chan struct{} // wake holds one token after a change.
	latest       func() *publishedIndex
	countOutcome func(outcome string)
	// reportLag reports how long the secondary has lacked a change, or 0 if it is up to date.
	reportLag func(time.Duration)
	// send exchanges one message with the secondary. Tests replace it.
	send  func(ctx context.Context, m *dns.Msg) (*dns.Msg, error)
	zones map[string]*notifyState // zones is keyed by apex.
}

// notifyState tracks the delivery of one zone's current serial to the secondary.
type notifyState struct {
	zone     *zoneIndex
	done     bool // done is true if the secondary has this serial, or if further messages are pointless.
	answered bool // answered is true if the secondary has replied to a NOTIFY for this serial.
	refused  bool
	// since is when the oldest undelivered change was noticed.
	since time.Time
	// due is the time of the next attempt.
	due    time.Time
	reason string // reason explains why the secondary is outdated.
	warned bool   // warned is true if the lag has been logged.
}

// run sends notifications, and retries them when they are due, until ctx is done.
func (n *notifier) run(ctx context.Context) {
	n.zones = map[string]*notifyState{}
	if n.send == nil {
		n.send = n.exchangeUDP
	}
	for {
		var due <-chan time.Time
		next := n.nextDue()
		if next != nil {
			due = time.After(time.Until(next.due))
		}
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
			n.refreshZones()
		case <-due:
			n.pollAndNotify(ctx, next)
		}
	}
}

// refreshZones schedules an immediate notification for each zone whose serial has changed, and
// forgets zones that no longer exist. If the previous change is still undelivered, its lag carries
// over.
func (n *notifier) refreshZones() {
	current := n.latest()
	if current == nil {
		return
	}
	now := time.Now()
	for apex, z := range current.ix.zones {
		state := n.zones[apex]
		if state != nil && state.zone.soaRecord().Serial == z.soaRecord().Serial {
			continue
		}
		fresh := &notifyState{zone: z, since: now, due: now}
		if state != nil && !state.done {
			fresh.since, fresh.warned = state.since, state.warned
		}
		n.zones[apex] = fresh
	}
	for apex := range n.zones {
		if current.ix.zones[apex] == nil {
			delete(n.zones, apex)
		}
	}
}

// nextDue returns the unfinished zone whose next attempt is earliest, or nil if all are done.
func (n *notifier) nextDue() *notifyState {
	var first *notifyState
	for _, state := range n.zones {
		if !state.done && (first == nil || state.due.Before(first.due)) {
			first = state
		}
	}
	return first
}

// pollAndNotify makes one attempt for a zone. If the secondary has answered a NOTIFY, it first
// checks whether the secondary has caught up. Unless it has, it sends another NOTIFY. It then
// schedules the next attempt, logs a long lag or its end, and reports the longest lag of all zones.
func (n *notifier) pollAndNotify(ctx context.Context, state *notifyState) {
	state.done = state.answered && n.isUpToDate(ctx, state)
	if !state.done {
		n.sendNotify(ctx, state)
	}
	now := time.Now()
	waited := now.Sub(state.since)
	state.due = now.Add(min(max(waited/8, notifyMinDelay), notifyMaxDelay))
	expire := time.Duration(state.zone.soaRecord().Expire) * time.Second
	deservesWarning := waited > notifyWarnAfter || state.refused
	switch {
	case ctx.Err() != nil:
		return
	case state.done && state.warned:
		n.log.Info("a secondary DNS server has caught up with the zone",
			"secondary", n.to.Addr, "zone", state.zone.apex, "after", waited.Round(time.Second))
	case !state.done && waited > expire:
		// The zone has expired on the secondary, which no longer answers for it and polls on its
		// own.
		state.done = true
	case !state.done && !state.warned && deservesWarning:
		state.warned = true
		n.log.Warn("a secondary DNS server has an outdated copy of the zone. "+
			"That server may still send clients to a fenced host. The witness keeps notifying it of the change",
			"secondary", n.to.Addr, "key", n.key.Name, "zone", state.zone.apex, "reason", state.reason)
	}
	var longest time.Duration
	for _, state := range n.zones {
		if !state.done {
			longest = max(longest, now.Sub(state.since))
		}
	}
	n.reportLag(longest)
}

// sendNotify sends one NOTIFY, counts its outcome, and records the outcome in state.
func (n *notifier) sendNotify(ctx context.Context, state *notifyState) {
	m := new(dns.Msg).SetNotify(state.zone.apex)
	m.Answer = []dns.RR{state.zone.soaRecord()}
	if n.key.Name != "" {
		m.SetTsig(n.key.Name, n.key.Algorithm, 300, time.Now().Unix())
	}
	reply, err := n.send(ctx, m)
	switch {
	case ctx.Err() != nil:
	case err == nil && reply.Rcode == dns.RcodeSuccess:
		n.countOutcome("acknowledged")
		state.answered = true
		state.refused = false
		state.reason = "the secondary acknowledged NOTIFY but did not transfer the zone. Check that the secondary " +
			"can reach a witness over TCP"
		// The error is ignored here, because a secondary that does not know the key cannot sign its
		// refusal.
	case reply != nil && reply.Rcode != dns.RcodeSuccess:
		n.countOutcome("refused")
		state.answered, state.refused = true, true
		state.reason = "the secondary rejected NOTIFY (" + dns.RcodeToString[reply.Rcode] +
			"). Configure the secondary to accept NOTIFY from the address and TSIG key of this witness"
	default:
		n.countOutcome("unanswered")
		state.reason = err.Error()
	}
}

// isUpToDate queries the secondary's SOA record, and reports whether its serial is at least the
// zone's serial. A secondary that does not reveal its serial counts as up to date, unless it has
// refused NOTIFY.
func (n *notifier) isUpToDate(ctx context.Context, state *notifyState) bool {
	q := new(dns.Msg).SetQuestion(state.zone.apex, dns.TypeSOA)
	q.RecursionDesired = false
	reply, err := n.send(ctx, q)
	if err != nil || reply.Rcode == dns.RcodeServerFailure {
		return false // The secondary is unreachable, or its copy of the zone has expired.
	}
	for _, rr := range reply.Answer {
		if soa, ok := rr.(*dns.SOA); ok {
			// This is serial number arithmetic (RFC 1982).
			return int32(soa.Serial-state.zone.soaRecord().Serial) >= 0
		}
	}
	return !state.refused
}

// exchangeUDP sends one message to the secondary, and waits up to notifyTimeout for the reply.
func (n *notifier) exchangeUDP(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	client := &dns.Client{Timeout: notifyTimeout}
	if n.from.IsValid() {
		client.Dialer = &net.Dialer{
			Timeout:   notifyTimeout,
			LocalAddr: net.UDPAddrFromAddrPort(netip.AddrPortFrom(n.from, 0)),
		}
	}
	if n.key.Name != "" {
		client.TsigSecret = map[string]string{n.key.Name: n.key.Secret}
	}
	reply, _, err := client.ExchangeContext(ctx, m, n.to.Addr.String())
	return reply, err
}

// sourceFor returns the source address for notifying the secondary at to. This is the first
// specific listen address that can reach the secondary. It returns the zero address if there is
// none, for example if the server listens only on wildcard addresses.
func sourceFor(to netip.Addr, listen []string) netip.Addr {
	for _, a := range listen {
		ap, err := netip.ParseAddrPort(a)
		if err != nil {
			continue
		}
		from := ap.Addr().Unmap()
		sameFamily := from.Is4() == to.Unmap().Is4()
		canReach := !from.IsLoopback() || to.IsLoopback()
		if !from.IsUnspecified() && sameFamily && canReach {
			return from
		}
	}
	return netip.Addr{}
}

// wakeUp tells the notifier that a new view has been published. It never blocks.
func (n *notifier) wakeUp() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}
