package dnsfailover

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// Times of telling a secondary of a change. RFC 1996 section 3.6 has a few tries; a failover that falls
// into a cut needs more: the pauses are an eighth of the time that the change has been waiting.
const (
	notifyTimeout = 2 * time.Second
	notifyFirst   = 500 * time.Millisecond
	notifyLongest = 30 * time.Second
	notifyPatient = 15 * time.Second // then it is worth a word in the log
)

// notifier tells one secondary of changes until it has them.
type notifier struct {
	to      Secondary
	from    netip.Addr // of the server, which the secondary knows as a master; invalid = any
	key     TSIGKey
	log     *slog.Logger
	wake    chan struct{} // one token: something has changed
	latest  func() *published
	sent    func(outcome string)
	behind  func(time.Duration) // how long it has lacked a change; 0 = it has all
	ask     func(ctx context.Context, m *dns.Msg) (*dns.Msg, error)
	errands map[string]*errand // by apex
}

// errand is what a secondary has to learn of one zone.
type errand struct {
	zone    *zoneIndex
	done    bool // it has this serial, or will not get it by being told
	told    bool // it has answered a NOTIFY of this serial
	refused bool
	since   time.Time
	due     time.Time
	why     string // what is in its way
	said    bool   // in the log
}

// run notifies until ctx ends.
func (n *notifier) run(ctx context.Context) {
	n.errands = map[string]*errand{}
	if n.ask == nil {
		n.ask = n.exchange
	}
	for {
		var due <-chan time.Time
		next := n.next()
		if next != nil {
			due = time.After(time.Until(next.due))
		}
		select {
		case <-ctx.Done():
			return
		case <-n.wake:
			n.learn()
		case <-due:
			n.attend(ctx, next)
		}
	}
}

// learn finds what has changed.
func (n *notifier) learn() {
	p := n.latest()
	if p == nil {
		return
	}
	now := time.Now()
	for apex, z := range p.ix.zones {
		e := n.errands[apex]
		if e != nil && e.zone.soa().Serial == z.soa().Serial {
			continue
		}
		fresh := &errand{zone: z, since: now, due: now}
		if e != nil && !e.done {
			fresh.since, fresh.said = e.since, e.said
		}
		n.errands[apex] = fresh
	}
	for apex := range n.errands {
		if p.ix.zones[apex] == nil {
			delete(n.errands, apex)
		}
	}
}

// next returns what to do first; nil is nothing.
func (n *notifier) next() *errand {
	var first *errand
	for _, e := range n.errands {
		if !e.done && (first == nil || e.due.Before(first.due)) {
			first = e
		}
	}
	return first
}

// attend tells the secondary once more, unless it has the zone by now.
func (n *notifier) attend(ctx context.Context, e *errand) {
	if e.done = e.told && n.has(ctx, e); !e.done {
		n.tell(ctx, e)
	}
	now := time.Now()
	waited := now.Sub(e.since)
	e.due = now.Add(min(max(waited/8, notifyFirst), notifyLongest))
	expire := time.Duration(e.zone.soa().Expire) * time.Second
	switch {
	case ctx.Err() != nil:
		return
	case e.done && e.said:
		n.log.Info("a secondary DNS server has caught up with the zone", "secondary", n.to.Addr, "zone", e.zone.apex, "after", waited.Round(time.Second))
	case !e.done && waited > expire:
		e.done = true // it answers for the zone no more, and asks by itself
	case !e.done && !e.said && (waited > notifyPatient || e.refused):
		e.said = true
		n.log.Warn("a secondary DNS server has an outdated copy of the zone. It may still send clients to a fenced host. Retrying NOTIFY",
			"secondary", n.to.Addr, "key", n.key.Name, "zone", e.zone.apex, "reason", e.why)
	}
	var longest time.Duration
	for _, e := range n.errands {
		if !e.done {
			longest = max(longest, now.Sub(e.since))
		}
	}
	n.behind(longest)
}

// tell sends one NOTIFY.
func (n *notifier) tell(ctx context.Context, e *errand) {
	m := new(dns.Msg).SetNotify(e.zone.apex)
	m.Answer = []dns.RR{e.zone.soa()}
	if n.key.Name != "" {
		m.SetTsig(n.key.Name, n.key.Algorithm, 300, time.Now().Unix())
	}
	reply, err := n.ask(ctx, m)
	switch {
	case ctx.Err() != nil:
	case err == nil && reply.Rcode == dns.RcodeSuccess:
		n.sent("acknowledged")
		e.told, e.refused, e.why = true, false, "the secondary acknowledged NOTIFY but did not transfer the zone. Check that it can reach a witness over TCP"
	case reply != nil && reply.Rcode != dns.RcodeSuccess: // one that does not know the key cannot sign this
		n.sent("refused")
		e.told, e.refused = true, true
		e.why = "the secondary rejected NOTIFY (" + dns.RcodeToString[reply.Rcode] + "). Configure the secondary to accept NOTIFY from the address and TSIG key of this witness"
	default:
		n.sent("unanswered")
		e.why = err.Error()
	}
}

// has asks the secondary for its serial. One that does not tell, but takes NOTIFY, is believed.
func (n *notifier) has(ctx context.Context, e *errand) bool {
	q := new(dns.Msg).SetQuestion(e.zone.apex, dns.TypeSOA)
	q.RecursionDesired = false
	reply, err := n.ask(ctx, q)
	if err != nil || reply.Rcode == dns.RcodeServerFailure {
		return false // away, or the zone has expired there
	}
	for _, rr := range reply.Answer {
		if soa, ok := rr.(*dns.SOA); ok {
			return int32(soa.Serial-e.zone.soa().Serial) >= 0 // RFC 1982
		}
	}
	return !e.refused
}

// exchange sends one message and waits for the reply to it.
func (n *notifier) exchange(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	client := &dns.Client{Timeout: notifyTimeout}
	if n.from.IsValid() {
		client.Dialer = &net.Dialer{Timeout: notifyTimeout, LocalAddr: net.UDPAddrFromAddrPort(netip.AddrPortFrom(n.from, 0))}
	}
	if n.key.Name != "" {
		client.TsigSecret = map[string]string{n.key.Name: n.key.Secret}
	}
	reply, _, err := client.ExchangeContext(ctx, m, n.to.Addr.String())
	return reply, err
}

// sourceFor returns the address from which a secondary is told of changes: the first one of
// the server that can reach it. It is invalid if the server listens on all.
func sourceFor(to netip.Addr, listen []string) netip.Addr {
	for _, a := range listen {
		ap, err := netip.ParseAddrPort(a)
		from := ap.Addr().Unmap()
		if err == nil && !from.IsUnspecified() && from.Is4() == to.Unmap().Is4() && (!from.IsLoopback() || to.IsLoopback()) {
			return from
		}
	}
	return netip.Addr{}
}

// changed wakes the notifier.
func (n *notifier) changed() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}
