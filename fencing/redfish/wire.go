package redfish

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/fencing"
)

// maxBody bounds what is read of one answer.
const maxBody = 1 << 20

var (
	errPin = errors.New("the BMC's certificate does not match the pinned fingerprint. " +
		"Someone may be intercepting the connection. If the certificate was renewed, update the fingerprint")
	errOrigin = errors.New("refusing to send credentials because the BMC redirects to another origin")
	errCircle = errors.New("the BMC returned too many redirects")
)

const maxRedirects = 3

// wire carries the requests of one device. gofish fixes its context when it connects and has no deadlines of its own
// (v0.20.0), so both are given here, for each request.
type wire struct {
	base   *http.Transport
	origin *url.URL
	limit  time.Duration                    // for one request and its answer
	call   context.Context                  // of the Device method that is running
	cert   atomic.Pointer[x509.Certificate] // the BMC's, as last seen
	ahead  atomic.Pointer[time.Duration]    // of our clock the BMC's, by the latest Date header; whole seconds
}

func newWire(c Config, origin *url.URL, config *tls.Config) *wire {
	w := &wire{base: fencing.NewTransport(config, c.DialTimeout, c.CallTimeout), origin: origin, limit: c.CallTimeout, call: context.Background()}
	w.base.IdleConnTimeout = 30 * time.Second
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		w.cert.Store(state.PeerCertificates[0])
		return verify(state)
	}
	return w
}

// fingerprint is the SHA-256 of the BMC's certificate as last seen, in the form of the setting cert_sha256.
func (w *wire) fingerprint() string {
	leaf := w.cert.Load()
	if leaf == nil {
		return "(no certificate seen)"
	}
	return fmt.Sprintf("%x", sha256.Sum256(leaf.Raw))
}

// client returns a client that stays on the BMC: gofish's session token is a header that Go would take along.
func (w *wire) client() *http.Client {
	return &http.Client{Transport: w, CheckRedirect: func(req *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return errCircle
		}
		return w.check(req.URL)
	}}
}

func (w *wire) check(u *url.URL) error {
	if u.Scheme != w.origin.Scheme || u.Host != w.origin.Host || u.User != nil {
		return errOrigin
	}
	return nil
}

// RoundTrip adds the deadline, keeps the connection for the next request, and bounds the answer.
func (w *wire) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := w.check(req.URL); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(w.call, w.limit, fmt.Errorf("no complete response within %v", w.limit))
	req = req.Clone(ctx)
	req.Close = false
	resp, err := w.follow(req)
	if err != nil {
		cancel()
		return nil, err
	}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		ahead := time.Until(date).Round(time.Second)
		w.ahead.Store(&ahead)
	}
	resp.Body = &body{Reader: io.LimitReader(resp.Body, maxBody), closer: resp.Body, cancel: cancel}
	return resp, nil
}

// body ends the request's deadline when it is closed. It reads what gofish leaves unread, so that the connection can
// serve the next request: a TLS handshake costs a BMC's small processor up to a second.
type body struct {
	io.Reader
	closer io.Closer
	cancel context.CancelFunc
}

func (b *body) Close() error {
	defer b.cancel()
	_, _ = io.Copy(io.Discard, b.Reader) // bounded in size and time; without it a new connection is made
	return b.closer.Close()
}

// distrusted reports whether err says that the BMC is not who it should be, which no retry changes.
func distrusted(err error) bool {
	var chain *tls.CertificateVerificationError
	return errors.Is(err, errPin) || errors.Is(err, errOrigin) || errors.As(err, &chain)
}
