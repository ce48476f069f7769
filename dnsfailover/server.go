package dnsfailover

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/panics"
)

// Config configures a Server. Addrs and Source are required.
type Config struct {
	// Addrs are ip:port addresses, each served over UDP and TCP. Port 0 selects a free port.
	Addrs      []string
	Source     Source
	Log        *slog.Logger          // Log defaults to a logger that discards everything.
	Registerer prometheus.Registerer // Registerer defaults to a private registry.

	// ID and Version are the answers to the CH TXT queries id.server and version.server (RFC 4892).
	// If one is empty, its query is refused.
	ID, Version string
	// TLSAddrs are served over TLS (RFC 7858), with the certificate in the TLS field.
	TLSAddrs []string
	TLS      *tls.Config
	// MaxTCPConns is how many TCP connections may be open at once, not counting those of
	// secondaries. The default is 512. At the limit, a new connection evicts an older one (RFC 7766
	// section 6.2.3).
	MaxTCPConns int
	// TCPIdleTimeout is how long the server waits on a TCP connection for the next query, or for
	// the rest of one. The default is 10 s.
	TCPIdleTimeout time.Duration
	// RateLimit is how many UDP replies per second one network (/24 or /56) gets for one name
	// without a valid cookie. Zero means no limit.
	RateLimit uint32
	// Transfer configures which clients may transfer zones.
	Transfer TransferConfig
	// Updates configures which clients may write records.
	Updates UpdateConfig
	// Handshakes schedules the TLS handshakes on TLSAddrs. It may be nil.
	Handshakes *connlimit.HandshakeScheduler
	// OnDenied is called for refused updates and transfers, and for invalid signatures. The
	// argument who is the name of a TSIG key, or "", and from is the client's address.
	OnDenied func(who, reason, from string)
	// PortableUDP reads one datagram at a time through the net package, as on systems other than
	// Linux, instead of using batched system calls.
	PortableUDP bool
}

// Server answers DNS queries from the newest view of its Source. A view is an immutable snapshot of
// the DNS data, and the server compiles each view into an index for lookups.
type Server struct {
	cfg            Config
	responder      responder
	metrics        *metrics
	counters       *counterCollector
	cookies        *cookieSigner
	limiter        *limiter
	transferKeys   keyring
	updateKeys     keyring // updateKeys holds the keys of Config.Updates.
	trackers       changeTrackers
	updateSlots    chan struct{} // updateSlots holds one token for each UDP update in progress.
	notifiers      []*notifier
	began          time.Time
	current        atomic.Pointer[publishedIndex]
	ready          chan struct{}
	running        atomic.Bool
	addrs          []netip.AddrPort // addrs and tlsAddrs are written before ready is closed.
	tlsAddrs       []netip.AddrPort
	connLimiter    connlimit.Limiter
	requestLimiter connlimit.RateLimiter // requestLimiter limits updates and transfers.
	// trackingLimiter limits how many changed clusters are compared for propagation tracking. Of a
	// flood of changes, only maxTrackedChanges would be kept anyway.
	trackingLimiter connlimit.RateLimiter
	warningLimiter  connlimit.RateLimiter // warningLimiter limits log messages about failed updates.
}

// publishedIndex is the index that is being served, with the time of its publication.
type publishedIndex struct {
	ix        *index
	at        time.Time
	histories map[string]*history // histories is keyed by apex. It is nil unless transfers are enabled.
}

// NewServer validates cfg, applies its defaults, and registers the metrics. The error lists all
// invalid settings. The server does not listen until Run is called.
func NewServer(cfg Config) (*Server, error) {
	var errs []error
	if cfg.Source == nil {
		errs = append(errs, errors.New("no source of zone data is configured"))
	}
	if len(cfg.Addrs) == 0 {
		errs = append(errs, errors.New("no listen address is configured"))
	}
	if len(cfg.TLSAddrs) > 0 && cfg.TLS == nil {
		errs = append(errs, errors.New("DNS over TLS requires a certificate"))
	}
	for _, a := range slices.Concat(cfg.Addrs, cfg.TLSAddrs) {
		if _, err := netip.ParseAddrPort(a); err != nil {
			errs = append(errs,
				fmt.Errorf("the listen address %q must be an IP address and a port, such as 10.0.1.11:53", a))
		}
	}
	keys, keysErr := cfg.Transfer.buildKeyring()
	writers, writersErr := newKeyring(cfg.Updates.Keys)
	err := errors.Join(append(errs, keysErr, writersErr)...)
	if err != nil {
		return nil, fmt.Errorf("invalid DNS server configuration: %w", err)
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Registerer == nil {
		cfg.Registerer = prometheus.NewRegistry()
	}
	if cfg.MaxTCPConns <= 0 {
		cfg.MaxTCPConns = 512
	}
	if cfg.TCPIdleTimeout <= 0 {
		cfg.TCPIdleTimeout = 10 * time.Second
	}
	if cfg.OnDenied == nil {
		cfg.OnDenied = func(_, _, _ string) {}
	}
	cookies := newCookies()
	s := &Server{
		cfg:             cfg,
		responder:       responder{id: cfg.ID, version: cfg.Version, cookies: cookies},
		cookies:         cookies,
		transferKeys:    keys,
		updateKeys:      writers,
		updateSlots:     make(chan struct{}, maxUpdates),
		limiter:         newLimiter(cfg.RateLimit),
		began:           time.Now(),
		trackingLimiter: connlimit.RateLimiter{Rate: 2, Burst: maxTrackedChanges},
		requestLimiter:  connlimit.RateLimiter{Rate: updateRate},
		warningLimiter:  connlimit.RateLimiter{Rate: 0.1, Burst: 10},
		ready:           make(chan struct{}),
		connLimiter:     connlimit.Limiter{MaxUnauthenticated: cfg.MaxTCPConns, MaxAuthenticated: cfg.MaxTCPConns},
	}
	s.connLimiter.Handshakes = cfg.Handshakes
	s.metrics, s.counters, err = newMetrics(cfg.Registerer, s.viewAge, cfg.Source.QuorumContactAge)
	if err != nil {
		return nil, fmt.Errorf("cannot register the DNS server metrics: %w", err)
	}
	for _, to := range cfg.Transfer.Notify {
		s.notifiers = append(s.notifiers, &notifier{
			to:           to,
			from:         sourceFor(to.Addr.Addr(), cfg.Addrs),
			key:          keys[fqdn(to.Key)],
			log:          cfg.Log,
			wake:         make(chan struct{}, 1),
			latest:       s.current.Load,
			countOutcome: func(outcome string) { s.metrics.notifies.WithLabelValues(outcome).Inc() },
			reportLag: func(d time.Duration) {
				s.metrics.secondaryLag.WithLabelValues(to.Addr.String()).Set(d.Seconds())
			},
		})
	}
	return s, nil
}

// Ready returns a channel that is closed when the server listens on all addresses.
func (s *Server) Ready() <-chan struct{} { return s.ready }

// TLSAddrs returns the addresses that the server listens on for DNS over TLS. It is
// valid once Ready is closed.
func (s *Server) TLSAddrs() []netip.AddrPort { return s.tlsAddrs }

// Addrs returns the addresses that the server listens on, in the order of
// Config.Addrs, with the real ports. It is valid once Ready is closed.
func (s *Server) Addrs() []netip.AddrPort { return s.addrs }

// Run serves until ctx is done, and then returns nil. It may be called only once. It returns an
// error if it cannot listen on an address.
func (s *Server) Run(ctx context.Context) error {
	if s.running.Swap(true) {
		return errors.New("this DNS server has already been started")
	}
	// After a panic, followSource tries again.
	_ = panics.Catch(func() { s.publishView(s.cfg.Source.View()) })
	pairs, secure, err := s.listenAll()
	if err != nil {
		return err
	}
	group, ctx := panics.NewSupervisor(ctx)
	group.Go(func() error { s.followSource(ctx); return nil })
	for _, n := range s.notifiers {
		group.Go(func() error { n.run(ctx); return nil })
	}
	for _, p := range pairs {
		s.servePair(ctx, group, p)
	}
	for _, l := range secure {
		group.Go(func() error { return s.serveTCP(ctx, l, transportTLS) })
	}
	group.Go(func() error {
		<-ctx.Done()
		closeAll(pairs, secure)
		return nil
	})
	close(s.ready)
	s.cfg.Log.Info("DNS server is listening", "addrs", s.addrs, "tls", s.tlsAddrs)
	err = group.Wait()
	for range cap(s.updateSlots) {
		s.updateSlots <- struct{}{} // Taking every slot waits for the updates in progress.
	}
	return err
}

// servePair starts the jobs that answer queries on the sockets of one address.
func (s *Server) servePair(ctx context.Context, group *panics.Supervisor, p socketPair) {
	// A reader answers each packet before it reads again. Answering never blocks, so no goroutine
	// per packet is needed.
	serve := s.serveUDP
	if s.cfg.PortableUDP {
		serve = s.serveUDPPortable
	}
	for _, c := range p.udp {
		group.Go(func() error { return serve(ctx, c) })
	}
	group.Go(func() error { return s.serveTCP(ctx, p.tcp, transportTCP) })
}

// readerCount returns how many UDP sockets, each with its own reader, share one address.
func (s *Server) readerCount() int {
	if !shareable {
		return 1
	}
	return min(runtime.GOMAXPROCS(0), 4)
}

// followSource publishes each new view of the source until ctx is done. It pauses after each view
// to limit CPU use. It also rotates the cookie secret.
func (s *Server) followSource(ctx context.Context) {
	rotation := time.NewTicker(secretLifetime)
	defer rotation.Stop()
	var duty dutyCycle
	for {
		changed := s.cfg.Source.Changed() // Changed is called before View, so that no change is missed.
		began, before := time.Now(), s.current.Load()
		s.publishView(s.cfg.Source.View())
		if s.current.Load() != before {
			time.Sleep(max(duty.pauseAfter(began), minViewInterval))
		}
		select {
		case <-changed:
		case <-rotation.C:
			s.cookies.rotateSecret()
		case <-ctx.Done():
			return
		}
	}
}

// publishView compiles v, makes it the view from which queries are answered, and wakes the
// notifiers. It ignores a view that is older than the current one, because a delayed writer must
// not bring back an outdated answer, such as a former primary.
func (s *Server) publishView(v *View) {
	old := s.current.Load()
	if v == nil || old != nil && old.ix.view == v {
		return
	}
	if old != nil && v.Index < old.ix.view.Index {
		s.cfg.Log.Warn("ignoring an outdated copy of the DNS records. The DNS server keeps serving the newer records",
			"index", v.Index, "serving", old.ix.view.Index)
		return
	}
	var before *index
	if old != nil {
		before = old.ix
	}
	ix, err := compile(v, before)
	s.metrics.viewHasErrors.Set(0)
	if err != nil {
		s.metrics.viewHasErrors.Set(1)
		s.cfg.Log.Error("the DNS configuration has errors, so some names may be missing or answered incorrectly",
			"index", v.Index, "err", err)
	}
	if old != nil {
		s.trackChanges(old.ix, ix)
	}
	s.current.Store(&publishedIndex{ix: ix, at: time.Now(), histories: s.extendHistories(old, ix)})
	s.metrics.index.Set(float64(v.Index))
	for _, n := range s.notifiers {
		n.wakeUp()
	}
}

// extendHistories returns the change history of each zone for incremental transfers, extended by
// the change from old to ix. It returns nil if transfers are disabled, or if there is no old index.
func (s *Server) extendHistories(old *publishedIndex, ix *index) map[string]*history {
	if !s.cfg.Transfer.isEnabled() || old == nil {
		return nil
	}
	next := make(map[string]*history, len(ix.zones))
	for apex, z := range ix.zones {
		if before := old.ix.zones[apex]; before != nil {
			next[apex] = old.histories[apex].withChange(before, z)
		}
	}
	return next
}

// viewAge returns the time since the current view was published, or 0 if there is no view yet.
func (s *Server) viewAge() time.Duration {
	p := s.current.Load()
	if p == nil {
		return 0
	}
	return time.Since(p.at)
}

// answerSlow answers one packet on the slow path. Unlike the fast path, which copies prebuilt
// replies to common UDP queries, it parses and resolves each query and supports all of them. It
// verifies any TSIG signature, signs the reply accordingly, and updates the metrics. A nil reply
// means that nothing is sent. The index is loaded once, so that the answer comes from a single
// view.
func (s *Server) answerSlow(query []byte, via transport, client netip.Addr, now batchTime) ([]byte, queryResult) {
	var ix *index
	if p := s.current.Load(); p != nil {
		ix = p.ix
	}
	r := s.responder
	r.client, r.now = client, now.seconds
	sig, isUpdateKey := s.transferKeys.verifyTSIG(query), false
	// An update key may sign queries, but may not transfer zones.
	if sig != nil && sig.errCode == dns.RcodeBadKey && len(s.updateKeys) > 0 {
		sig, isUpdateKey = s.updateKeys.verifyTSIG(query), true
	}
	var reply []byte
	var res queryResult
	if sig != nil && sig.errCode != 0 {
		s.cfg.OnDenied("", "invalid TSIG signature", client.String())
		reply, res = sig.buildRefusal(query, via)
	} else {
		r.reservedBytes = sig.maxSize()
		r.mayTransfer = !isUpdateKey && s.cfg.Transfer.allowsClient(client, sig)
		reply, res = r.respond(ix, s.cfg.Source.QuorumContactAge(), query, via)
		if sig != nil && reply != nil {
			var err error
			if reply, err = sig.signBytes(reply); err != nil {
				reply, res = headerOnly(query, dns.RcodeServerFailure, 0)
			}
			res.verified = true // Like a cookie, a valid signature exempts the client from the rate limit.
		}
	}
	s.metrics.countResult(res, via)
	ix.recordSlowFetch(query, client)
	return reply, res
}

// answerTCP answers one message from a TCP or TLS connection, which may be an update, a zone
// transfer or a query. It returns false if the connection should be closed. It recovers from a
// panic, because a DNS packet must not be able to stop the witness.
func (s *Server) answerTCP(query []byte, client netip.AddrPort, via transport, write func([]byte) error) (ok bool) {
	defer func() {
		if recovered := recover(); recovered != nil {
			s.reportPanic(recovered, via, client, query)
			ok = false
		}
	}()
	if s.cfg.Updates.Write != nil && isUpdate(query) {
		reply, _ := s.answerUpdate(query, client.Addr(), via)
		return reply != nil && write(reply) == nil
	}
	if req := parseTransferQuery(query); req != nil {
		return s.serveTransfer(req, query, client, via, write) == nil
	}
	reply, _ := s.answerSlow(query, via, client.Addr(), s.readClock())
	return reply != nil && write(reply) == nil
}

// admitRequest reports whether an update or a transfer is within the rate limit of its key, or of
// the client's address if key is empty. Over TCP it waits up to one second. Over UDP it does not
// wait, because the request would occupy one of the few update slots that other keys need.
func (s *Server) admitRequest(key string, client netip.Addr, via transport) bool {
	wait := time.Second
	if via == transportUDP {
		wait = 0
	}
	requester := key
	if requester == "" {
		requester = client.String()
	}
	ok := s.requestLimiter.Wait(requester, wait)
	if !ok {
		s.cfg.OnDenied(key, "too many requests", client.String())
	}
	return ok
}
