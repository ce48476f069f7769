// Package authn finds out who asks: by a client certificate, a token, an
// identity provider, a break-glass code, or the session that a browser has made of one.
// What they may do is decided by [witness.Authorize] alone.
//
// Whoever guesses is slowed down, by address. That never touches a certificate, a
// break-glass code or a right token, nor that of an identity provider which was good
// from the same address lately, so nobody can lock out everybody.
//
// Start at [Gate.Identify].
package authn

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/connlimit"
	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
)

// Options says how a gate works. Node and Log are required.
type Options struct {
	Node witness.Node
	Log  *slog.Logger
	// Cluster is the name of the witness cluster, which certificates carry.
	Cluster string
	// OIDC is an identity provider; nil = none.
	OIDC *Provider
	// Sealer is required for sessions.
	Sealer Sealer
	// AdvertiseURL is the URL of the HTTP API that clients are told.
	AdvertiseURL string
	// RateLimit is how many requests a second one principal may send, and Burst how
	// many at once; default 200 and 2000.
	RateLimit float64
	Burst     int
	// IsStale says whether the others may know somebody whom this witness does not; nil = never.
	IsStale func() bool
	// NoQuorumReason says why this witness has no majority; may be nil.
	NoQuorumReason func() string
}

// Authenticator knows who asks. Its methods may be called from anywhere; Run has to run
// for its events to get into the log.
type Authenticator struct {
	opts     Options
	throttle *throttle
	tally    *tally
	pace     connlimit.RateLimiter
	signOuts connlimit.RateLimiter

	mu         sync.Mutex
	isolated   map[string]isolated        // sessions of codes that were used without a quorum, by hash
	unrecorded []access.UseBreakGlassCode // that the log does not know of yet
	signedOut  map[string]access.SignOut  // likewise, by token or login
}

// New returns a gate.
func New(opts Options) *Authenticator {
	if opts.RateLimit == 0 {
		opts.RateLimit, opts.Burst = 200, 2000
	}
	if opts.IsStale == nil {
		opts.IsStale = func() bool { return false }
	}
	return &Authenticator{
		opts: opts, throttle: newThrottle(), tally: newTally(), pace: connlimit.RateLimiter{Rate: opts.RateLimit, Burst: opts.Burst},
		signOuts: connlimit.RateLimiter{Rate: 0.2, Burst: 10}, isolated: map[string]isolated{}, signedOut: map[string]access.SignOut{},
	}
}

// CheckRateLimit takes a request from a budget of its sender, or returns an exhausted *witness.Error. The common budget is ""; any
// other counts for each machine apart, since the nodes of a cluster share a principal and the one that runs wild is the
// one to be powered off. So do all budgets of those who have no name.
func (g *Authenticator) CheckRateLimit(who access.Caller, address, budget string) error {
	party := who.Name
	if budget != "" || who.Name == "" || who.Name == access.AnonymousName {
		party += " " + budget + " " + connlimit.NetworkKey(host(address))
	}
	if who.AuthDisabled || g.pace.Allow(party) {
		return nil
	}
	err := fail(entry.CodeExhausted, "access.rate", "%s has exceeded the limit of %.0f requests per second on this witness. Send fewer requests", cmp.Or(who.Name, "an unauthenticated client"), g.opts.RateLimit)
	g.RecordDenial(who, address, access.Decision{Rule: err.Rule, Reason: err.Msg})
	return err
}

// Authenticate returns who sends a request. Whoever shows a token is known by it
// alone: a wrong one is refused, whatever else is shown. A session goes before a certificate, and
// one that has ended is as none: its browser cannot help showing it. Errors are
// *witness.Error: unauthenticated, exhausted for who guesses, or no-quorum from a
// witness that is behind.
func (g *Authenticator) Authenticate(r *http.Request) (access.Caller, error) {
	from := host(r.RemoteAddr)
	if shown := r.Header.Values("Authorization"); len(shown) > 0 {
		kind, text, _ := strings.Cut(shown[0], " ")
		if len(shown) > 1 || !strings.EqualFold(kind, "Bearer") {
			return access.Caller{}, g.unknown("access.header", from, "", "the request must have exactly one Authorization header, in the form `Bearer TOKEN`")
		}
		return g.AuthenticateToken(r.Context(), strings.TrimSpace(text), from)
	}
	cookie := g.shown(r)
	behind := cookie != "" && g.opts.IsStale()
	if who, ok := g.resume(cookie, from); ok {
		return who, nil
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return g.AuthenticateCertificate(r.TLS.VerifiedChains[0][0], from)
	}
	if r.TLS == nil {
		if who, ok := g.opts.Node.State().AnonymousCaller(); ok {
			return who, nil
		}
	}
	if behind {
		return access.Caller{}, g.cannotTell(from, "session", "")
	}
	if cookie != "" {
		return access.Caller{}, errEnded
	}
	return access.Caller{}, fail(entry.CodeUnknown, "access.unknown", "authentication is required. Use a client certificate or a token (--token or QUORATE_TOKEN)")
}

// AuthenticateCertificate returns who a verified client certificate belongs to: by its URI,
// or, from the user's own CA, by its common name.
func (g *Authenticator) AuthenticateCertificate(cert *x509.Certificate, from string) (access.Caller, error) {
	behind := g.opts.IsStale()
	s := g.opts.Node.State()
	if err := pki.CheckRecorded(cert, s); err != nil && behind {
		return access.Caller{}, g.cannotTell(from, "certificate", "")
	} else if err != nil {
		return access.Caller{}, g.unknown("access.unrecorded", from, "", "the client certificate was rejected: %v", err)
	}
	kind, name, ours := g.named(cert)
	if ours && kind == pki.KindWitness {
		return access.Caller{Name: access.KindWitness + ":" + name, Kind: access.KindWitness, AuthMethod: access.AuthCertificate}, nil
	}
	p := s.PrincipalByCertificate(name)
	if ours {
		p = s.Principal(name)
	}
	if p == nil && name != "" && behind {
		why := ""
		if ours && g.opts.NoQuorumReason != nil {
			why = g.opts.NoQuorumReason()
		}
		return access.Caller{}, g.cannotTell(from, "certificate", why)
	}
	if p == nil || name == access.BreakGlassName {
		return access.Caller{}, g.unknown("access.certificate", from, "", "the client certificate is for %q, which is not a principal. "+
			"An admin can create the principal with `witnessctl access grant`", name)
	}
	who := access.Caller{Name: p.Name, Kind: p.Kind, AuthMethod: access.AuthCertificate}
	if ours {
		who.Accounts = s.CertificateAccounts(cert.SerialNumber.Text(16))
	}
	g.seen(who, "certificate", from)
	return who, nil
}

// named returns what a certificate says of its owner. One that has a URI of ours,
// even of another cluster, is judged by that alone.
func (g *Authenticator) named(cert *x509.Certificate) (kind, name string, ours bool) {
	cluster, kind, name, ok := pki.PrincipalOf(cert)
	switch {
	case ok && cluster == g.opts.Cluster:
		return kind, name, true
	case slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return u.Scheme == pki.URIScheme }):
		return "", "", true
	}
	return "", cert.Subject.CommonName, false
}

// RecordRejectedConn notes a connection that was not let in at a port, for one of a few
// reasons.
func (g *Authenticator) RecordRejectedConn(port, reason, from string) {
	g.tally.refuse(access.DenialRecord{Kind: access.DenialLogin, Rule: port + "." + strings.ReplaceAll(reason, " ", "-"), Reason: port + ": " + reason}, host(from))
}

// DenialRecorder returns what notes the requests that a port refuses, each for one of a few reasons. who is "" for a stranger.
func (g *Authenticator) DenialRecorder(port string) func(who, reason, from string) {
	return func(who, reason, from string) {
		g.RecordDenial(access.Caller{Name: who}, from, access.Decision{Rule: port + "." + strings.ReplaceAll(reason, " ", "-"), Reason: port + ": " + reason})
	}
}

// RecordDenial notes that somebody was refused something.
func (g *Authenticator) RecordDenial(who access.Caller, address string, why access.Decision) {
	g.tally.refuse(access.DenialRecord{Kind: access.DenialAccess, Principal: cmp.Or(who.Name, access.AnonymousName), Rule: why.Rule, Reason: why.Reason}, host(address))
}

// seen notes the first login within an hour.
func (g *Authenticator) seen(who access.Caller, how, from string) {
	g.tally.login(g.opts.Node.State(), access.LoginRecord{Principal: who.Name, Token: who.TokenID, AuthMethod: how, Address: from})
}

func (g *Authenticator) unknown(rule, from, token, format string, args ...any) error {
	err := fail(entry.CodeUnknown, rule, format, args...)
	g.tally.refuse(access.DenialRecord{Kind: access.DenialLogin, Principal: token, Rule: err.Rule, Reason: err.Msg}, from)
	return err
}

// cannotTell sends somebody who is not known on to the next witness. Ask Options.IsStale before the
// state is read: it may catch up between the two.
func (g *Authenticator) cannotTell(from, what, why string) error {
	err := fail(entry.CodeNoQuorum, "access.behind", "this witness cannot verify the %s, because it has not caught up with the others", what)
	g.tally.refuse(access.DenialRecord{Kind: access.DenialLogin, Rule: err.Rule, Reason: err.Msg}, from)
	if err.Msg += ". Use another witness, try again, or start the witnesses that are down"; why != "" {
		err.Msg += ". Details: " + why
	}
	return err
}

func (g *Authenticator) paused(from, token string, wait time.Duration) error {
	err := fail(entry.CodeExhausted, "access.paused", "too many invalid tokens came from this address. Try again in %s. "+
		"A valid Quorate token, client certificate or break-glass code is still accepted", wait.Round(time.Second))
	g.tally.refuse(access.DenialRecord{Kind: access.DenialLogin, Principal: token, Rule: err.Rule, Reason: "too many invalid tokens"}, from)
	return err
}

func fail(code entry.Code, rule, format string, args ...any) *entry.Error {
	return &entry.Error{Code: code, Rule: rule, Msg: fmt.Sprintf(format, args...)}
}

// host returns an address without its port.
func host(address string) string {
	if h, _, err := net.SplitHostPort(address); err == nil {
		return h
	}
	return address
}
