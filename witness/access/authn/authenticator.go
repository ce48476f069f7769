// Package authn authenticates callers by a client certificate, a token, an identity provider, a
// break-glass code, or a browser session. Only [access.Directory.Authorize] decides what a caller
// may do.
//
// Token guessing is throttled by source address. So that an attacker cannot lock out all users,
// throttling never applies to a certificate, a break-glass code, a valid Quorate token, or an
// identity provider token that was recently accepted from the same address.
//
// Start at [Authenticator.Authenticate].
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

// Options configures an [Authenticator]. Node and Log are required.
type Options struct {
	Node witness.Node
	Log  *slog.Logger
	// Cluster is the name of the witness cluster, which certificates carry.
	Cluster string
	// OIDC is the identity provider, or nil if there is none.
	OIDC *Provider
	// Sealer is required for sessions.
	Sealer Sealer
	// AdvertiseURL is the URL of the HTTP API that is advertised to clients.
	AdvertiseURL string
	// RateLimit is the number of requests per second that one principal may send, and Burst is the
	// number that it may send at once. If RateLimit is zero, they default to 200 and 2000.
	RateLimit float64
	Burst     int
	// IsStale reports whether this witness may be behind the others, so that they may know a
	// credential that it does not. If IsStale is nil, the witness is never stale.
	IsStale func() bool
	// NoQuorumReason explains why this witness has no quorum. It may be nil.
	NoQuorumReason func() string
}

// Authenticator identifies the senders of requests. It is safe for concurrent use.
// [Authenticator.Run] must be running for logins and denials to be recorded in the Raft log.
type Authenticator struct {
	opts           Options
	throttle       *throttle
	activity       *activityCollector
	requestLimiter connlimit.RateLimiter
	signOutLimiter connlimit.RateLimiter

	mu sync.Mutex
	// isolatedSessions holds the break-glass sessions that were started without a quorum, by token
	// hash.
	isolatedSessions map[string]isolatedSession
	// unrecordedCodeUses holds the uses of break-glass codes that are not in the log yet.
	unrecordedCodeUses []access.UseBreakGlassCode
	// signedOut holds the sign-outs that may not be in the log yet, by token or login.
	signedOut map[string]access.SignOut
}

// New returns an Authenticator with the given options.
func New(opts Options) *Authenticator {
	if opts.RateLimit == 0 {
		opts.RateLimit = 200
		opts.Burst = 2000
	}
	if opts.IsStale == nil {
		opts.IsStale = func() bool { return false }
	}
	return &Authenticator{
		opts:             opts,
		throttle:         newThrottle(),
		activity:         newActivityCollector(),
		requestLimiter:   connlimit.RateLimiter{Rate: opts.RateLimit, Burst: opts.Burst},
		signOutLimiter:   connlimit.RateLimiter{Rate: 0.2, Burst: 10},
		isolatedSessions: map[string]isolatedSession{},
		signedOut:        map[string]access.SignOut{},
	}
}

// CheckRateLimit counts a request against the caller's rate limit. If the limit is exceeded, it
// records the denial and returns an [entry.Error] with [entry.CodeExhausted].
//
// The bucket "" is shared by all requests of a principal. Any other bucket is counted separately
// for each source address. The nodes of a cluster share one principal, and a misbehaving node must
// not use up the limit that the others need to fence it. All buckets of anonymous callers are
// counted by source address too.
func (g *Authenticator) CheckRateLimit(caller access.Caller, address, bucket string) error {
	key := caller.Name
	if bucket != "" || caller.Name == "" || caller.Name == access.AnonymousName {
		key += " " + bucket + " " + connlimit.NetworkKey(stripPort(address))
	}
	if caller.AuthDisabled || g.requestLimiter.Allow(key) {
		return nil
	}
	err := newError(entry.CodeExhausted, "access.rate",
		"%s has exceeded the limit of %.0f requests per second on this witness. Send fewer requests",
		cmp.Or(caller.Name, "an unauthenticated client"), g.opts.RateLimit)
	g.RecordDenial(caller, address, access.Decision{Rule: err.Rule, Reason: err.Msg})
	return err
}

// Authenticate returns the sender of an HTTP request.
//
// A bearer token takes precedence, and an invalid token is rejected even if the request has other
// credentials. Next come the session cookie, the client certificate, and anonymous access on an
// unencrypted port. The cookie of an ended session does not block the later methods, because a
// browser sends it automatically.
//
// An error is an [entry.Error] with [entry.CodeUnauthenticated] (unauthenticated),
// [entry.CodeExhausted] (too many invalid tokens), or [entry.CodeNoQuorum] (this witness is behind
// the others).
func (g *Authenticator) Authenticate(r *http.Request) (access.Caller, error) {
	from := stripPort(r.RemoteAddr)
	if headers := r.Header.Values("Authorization"); len(headers) > 0 {
		scheme, text, _ := strings.Cut(headers[0], " ")
		if len(headers) > 1 || !strings.EqualFold(scheme, "Bearer") {
			return access.Caller{}, g.rejectUnauthenticated("access.header", from, "",
				"the request must have exactly one Authorization header, in the form `Bearer TOKEN`")
		}
		return g.AuthenticateToken(r.Context(), strings.TrimSpace(text), from)
	}
	cookie := g.sessionCookieValue(r)
	isStale := cookie != "" && g.opts.IsStale()
	if caller, ok := g.resumeSession(cookie, from); ok {
		return caller, nil
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		return g.AuthenticateCertificate(r.TLS.VerifiedChains[0][0], from)
	}
	if r.TLS == nil {
		if caller, ok := g.opts.Node.State().AnonymousCaller(); ok {
			return caller, nil
		}
	}
	if isStale {
		return access.Caller{}, g.rejectAsStale(from, "session", "")
	}
	if cookie != "" {
		return access.Caller{}, errSessionEnded
	}
	return access.Caller{}, newError(entry.CodeUnauthenticated, "access.unknown",
		"authentication is required. Use a client certificate or a token (--token or QUORATE_TOKEN)")
}

// AuthenticateCertificate returns the witness or the principal that a verified client certificate
// belongs to. A Quorate certificate is matched by its URI, and a certificate from the operator's
// own CA by its common name. The argument from is the client's address. The errors are those of
// [Authenticator.Authenticate].
func (g *Authenticator) AuthenticateCertificate(cert *x509.Certificate, from string) (access.Caller, error) {
	isStale := g.opts.IsStale()
	s := g.opts.Node.State()
	// A certificate is rejected if a removed witness could have forged it: that witness still has
	// the CA key, and there is no record of issuing the certificate.
	if err := pki.CheckRecorded(cert, s); err != nil && isStale {
		return access.Caller{}, g.rejectAsStale(from, "certificate", "")
	} else if err != nil {
		return access.Caller{}, g.rejectUnauthenticated("access.unrecorded", from, "",
			"the client certificate was rejected: %v", err)
	}
	kind, name, hasQuorateURI := g.certificateIdentity(cert)
	if hasQuorateURI && kind == pki.KindWitness {
		return access.Caller{
			Name:       access.KindWitness + ":" + name,
			Kind:       access.KindWitness,
			AuthMethod: access.AuthCertificate,
		}, nil
	}
	p := s.PrincipalByCertificate(name)
	if hasQuorateURI {
		p = s.Principal(name)
	}
	if p == nil && name != "" && isStale {
		reason := ""
		if hasQuorateURI && g.opts.NoQuorumReason != nil {
			reason = g.opts.NoQuorumReason()
		}
		return access.Caller{}, g.rejectAsStale(from, "certificate", reason)
	}
	// The break-glass principal is reserved for emergency codes, so no certificate may authenticate
	// as it.
	if p == nil || name == access.BreakGlassName {
		return access.Caller{}, g.rejectUnauthenticated("access.certificate", from, "",
			"the client certificate is for %q, but no user or service account has that name. "+
				"An admin can create one with `witnessctl access grant`", name)
	}
	caller := access.Caller{Name: p.Name, Kind: p.Kind, AuthMethod: access.AuthCertificate}
	if hasQuorateURI {
		// Record the identity provider accounts that created the certificate, so that their owner
		// does not count as a second person for an approval.
		caller.Accounts = s.CertificateAccounts(cert.SerialNumber.Text(16))
	}
	g.recordLogin(caller, "certificate", from)
	return caller, nil
}

// certificateIdentity returns the kind and the name of a certificate's owner. A certificate with a
// Quorate URI is identified by that URI alone, so the name is empty if the URI is malformed or
// belongs to another witness cluster. For all other certificates, the name is the common name.
func (g *Authenticator) certificateIdentity(cert *x509.Certificate) (kind, name string, hasQuorateURI bool) {
	cluster, kind, name, ok := pki.PrincipalOf(cert)
	switch {
	case ok && cluster == g.opts.Cluster:
		return kind, name, true
	case slices.ContainsFunc(cert.URIs, func(u *url.URL) bool { return u.Scheme == pki.URIScheme }):
		return "", "", true
	}
	return "", cert.Subject.CommonName, false
}

// RecordRejectedConn counts a connection that a port rejected, for the next activity report. The
// reason becomes part of a rule name, so it must come from a small, fixed set.
func (g *Authenticator) RecordRejectedConn(port, reason, from string) {
	g.activity.addDenial(access.DenialRecord{
		Kind:   access.DenialLogin,
		Rule:   port + "." + strings.ReplaceAll(reason, " ", "-"),
		Reason: describeRejectedConn(port, reason),
	}, stripPort(from))
}

// describeRejectedConn puts the metric labels of a rejected connection into words.
func describeRejectedConn(port, reason string) string {
	switch port {
	case "join":
		switch reason {
		case "join.address":
			return "a new witness tried to join with the address or name of another witness (rule join.address)"
		case "join.used":
			return "a machine tried to join the witness cluster with an already used invitation (rule join.used)"
		case "join.expired":
			return "a machine tried to join the witness cluster with an expired invitation (rule join.expired)"
		case "join.revoked":
			return "a machine tried to join the witnesses, but its invitation is no longer valid (rule join.revoked)"
		case "join.unknown":
			return "a machine tried to join the witnesses with an unknown or expired invitation (rule join.unknown)"
		}
		return "a machine tried to join the witness cluster, and was refused by rule " + reason
	case "peer":
		port = "witness-to-witness"
	case "http":
		port = "HTTP API"
	case "sentinel":
		port = "Redis Sentinel"
	}
	if reason == "rejected by peer" {
		return fmt.Sprintf("the client aborted the TLS handshake on the %s port. The client may not trust the "+
			"witness's certificate. Quorate counts an aborted handshake as a refused login", port)
	}
	return fmt.Sprintf("a connection to the %s port failed (%s)", port, reason)
}

// DenialRecorder returns a function that counts the requests that a port denies. Its argument
// caller is "" for an unauthenticated client, and reason must come from a small, fixed set.
func (g *Authenticator) DenialRecorder(port string) func(caller, reason, from string) {
	return func(caller, reason, from string) {
		g.RecordDenial(access.Caller{Name: caller}, from, access.Decision{
			Rule:   port + "." + strings.ReplaceAll(reason, " ", "-"),
			Reason: port + ": " + reason,
		})
	}
}

// RecordDenial counts a denied request for the next activity report.
func (g *Authenticator) RecordDenial(caller access.Caller, address string, reason access.Decision) {
	g.activity.addDenial(access.DenialRecord{
		Kind:      access.DenialAccess,
		Principal: cmp.Or(caller.Name, access.AnonymousName),
		Rule:      reason.Rule,
		Reason:    reason.Reason,
	}, stripPort(address))
}

// recordLogin adds a login to the next activity report, if it is the caller's first in this hour.
func (g *Authenticator) recordLogin(caller access.Caller, method, from string) {
	g.activity.addLogin(g.opts.Node.State(), access.LoginRecord{
		Principal:  caller.Name,
		Token:      caller.TokenID,
		AuthMethod: method,
		Address:    from,
	})
}

// rejectUnauthenticated counts a failed login, and returns the error for the client. tokenID is the
// ID of the presented token, or "".
func (g *Authenticator) rejectUnauthenticated(rule, from, tokenID, format string, args ...any) error {
	err := newError(entry.CodeUnauthenticated, rule, format, args...)
	g.activity.addDenial(
		access.DenialRecord{Kind: access.DenialLogin, Principal: tokenID, Rule: err.Rule, Reason: err.Msg}, from,
	)
	return err
}

// rejectAsStale counts a failed login, and returns an error that tells the client to try another
// witness, because this witness may not know the credential yet.
//
// Callers must call Options.IsStale before they read the state. In the other order, the witness
// could catch up in between, and reject a valid credential as unknown.
func (g *Authenticator) rejectAsStale(from, credentialKind, reason string) error {
	err := newError(entry.CodeNoQuorum, "access.behind",
		"this witness cannot verify the %s, because it has not caught up with the other witnesses", credentialKind)
	g.activity.addDenial(access.DenialRecord{Kind: access.DenialLogin, Rule: err.Rule, Reason: err.Msg}, from)
	err.Msg += ". Try again, or use another witness. If any witnesses are down, start them"
	if reason != "" {
		err.Msg += ". Details: " + reason
	}
	return err
}

// rejectThrottled counts a failed login, and returns an error that tells the client how long to
// wait because too many invalid tokens came from its address.
func (g *Authenticator) rejectThrottled(from, tokenID string, wait time.Duration) error {
	err := newError(entry.CodeExhausted, "access.paused",
		"too many invalid tokens came from this address. Try again in %s, or switch to a valid Quorate token, client "+
			"certificate or break-glass code",
		wait.Round(time.Second))
	g.activity.addDenial(access.DenialRecord{
		Kind:      access.DenialLogin,
		Principal: tokenID,
		Rule:      err.Rule,
		Reason:    "too many invalid tokens",
	}, from)
	return err
}

func newError(code entry.Code, rule, format string, args ...any) *entry.Error {
	return &entry.Error{Code: code, Rule: rule, Msg: fmt.Sprintf(format, args...)}
}

// stripPort returns the host part of an address. An address without a port is returned unchanged.
func stripPort(address string) string {
	if h, _, err := net.SplitHostPort(address); err == nil {
		return h
	}
	return address
}
