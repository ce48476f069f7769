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
	"github.com/quorate/quorate/internal/retry"
)

// maxBody is the maximum number of bytes that are read from one response.
const maxBody = 1 << 20

var (
	errPinMismatch = errors.New("the BMC's certificate does not match the pinned fingerprint. " +
		"Someone may be intercepting the connection. If the certificate was renewed, " +
		"update the fingerprint in the device's `cert_sha256` or `spki_sha256` setting")
	errForeignOrigin    = errors.New("refusing to send credentials because the BMC redirects to another address")
	errTooManyRedirects = errors.New("the BMC returned too many redirects")
)

const maxRedirects = 3

// transport is the http.RoundTripper of one device. It sends requests only to the configured
// origin, and gives each request a context and a timeout. That is necessary because gofish uses one
// context for all requests of a client, and has no deadlines of its own.
type transport struct {
	base    *http.Transport
	origin  *url.URL
	timeout time.Duration   // timeout limits one request, including its response.
	callCtx context.Context // callCtx is the context of the Device method that is currently running.
	// pause is the delay before each request. It is 0 for fencing, and slows down other readers.
	pause time.Duration
	// cert is the certificate that the BMC presented most recently.
	cert atomic.Pointer[x509.Certificate]
	// clockOffset is how far the BMC's clock is ahead of the local clock, in whole seconds,
	// according to the latest Date header.
	clockOffset atomic.Pointer[time.Duration]
}

// newTransport returns a transport for the BMC at origin. It modifies config to record the BMC's
// certificate before verifying it, so that warnings can show its fingerprint and expiry.
func newTransport(c Config, origin *url.URL, config *tls.Config) *transport {
	w := &transport{
		base:    fencing.NewTransport(config, c.DialTimeout, c.CallTimeout),
		origin:  origin,
		timeout: c.CallTimeout,
		callCtx: context.Background(),
	}
	w.base.IdleConnTimeout = 30 * time.Second
	verify := config.VerifyConnection
	config.VerifyConnection = func(state tls.ConnectionState) error {
		w.cert.Store(state.PeerCertificates[0])
		return verify(state)
	}
	return w
}

// certFingerprint returns the SHA-256 hash of the BMC's most recent certificate, in the format of
// the setting cert_sha256. Warnings show the hash, so that the operator can copy it to pin the
// certificate.
func (w *transport) certFingerprint() string {
	leaf := w.cert.Load()
	if leaf == nil {
		return "(no certificate seen)"
	}
	return fmt.Sprintf("%x", sha256.Sum256(leaf.Raw))
}

// newClient returns an HTTP client that refuses redirects to other servers. Go would otherwise
// forward gofish's session token, which is an ordinary header.
func (w *transport) newClient() *http.Client {
	return &http.Client{Transport: w, CheckRedirect: func(req *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects {
			return errTooManyRedirects
		}
		return w.checkOrigin(req.URL)
	}}
}

// checkOrigin returns errForeignOrigin if u points to another server than the configured one, or
// contains credentials.
func (w *transport) checkOrigin(u *url.URL) error {
	if u.Scheme != w.origin.Scheme || u.Host != w.origin.Host || u.User != nil {
		return errForeignOrigin
	}
	return nil
}

// RoundTrip sends a request to the BMC with the current call's context and the request timeout. It
// keeps the connection open for the next request, limits the size of the response, and records the
// offset of the BMC's clock.
func (w *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	if err := w.checkOrigin(req.URL); err != nil {
		return nil, err
	}
	if w.pause > 0 && !retry.Sleep(w.callCtx, w.pause) {
		return nil, context.Cause(w.callCtx)
	}
	ctx, cancel := context.WithTimeoutCause(w.callCtx, w.timeout,
		fmt.Errorf("no complete response within %v", w.timeout))
	req = req.Clone(ctx)
	req.Close = false
	resp, err := w.roundTripWithRedirects(req)
	if err != nil {
		cancel()
		return nil, err
	}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		ahead := time.Until(date).Round(time.Second)
		w.clockOffset.Store(&ahead)
	}
	resp.Body = &drainingBody{Reader: io.LimitReader(resp.Body, maxBody), closer: resp.Body, cancel: cancel}
	return resp, nil
}

// drainingBody is a response body that cancels the request's context when it is closed. Before
// that, it reads whatever gofish has left unread, so that the connection can be reused. A new TLS
// handshake takes up to a second on a BMC's slow CPU.
type drainingBody struct {
	io.Reader
	closer io.Closer
	cancel context.CancelFunc
}

func (b *drainingBody) Close() error {
	defer b.cancel()
	_, _ = io.Copy(io.Discard, b.Reader) // The size limit and the request timeout bound this read.
	return b.closer.Close()
}

// isTrustError reports whether err means that the server is not the configured BMC: its certificate
// is not trusted, or it points to another origin. No retry can fix such an error.
func isTrustError(err error) bool {
	var chain *tls.CertificateVerificationError
	return errors.Is(err, errPinMismatch) || errors.Is(err, errForeignOrigin) || errors.As(err, &chain)
}
