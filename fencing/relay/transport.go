package relay

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/icholy/digest"

	"github.com/quorate/quorate/fencing"
)

const maxBody = 256 << 10 // maxBody limits the bytes that are read from one response.

// busyPause is the delay between requests to a device that has no free login slot. A Shelly frees
// one within 2 s.
const busyPause = 500 * time.Millisecond

// transport holds the HTTP client of one device.
type transport struct {
	base   *http.Transport
	client *http.Client
	// newRoundTripper returns a round tripper that has no cached digest nonce.
	newRoundTripper func() http.RoundTripper
}

// resetLogin discards the cached digest nonce, so that the next request logs in again. A device may
// respond with any status to a nonce that it no longer knows. A Shelly with firmware 2.0.0 responds
// with 429 for as long as the old nonce is used.
func (w *transport) resetLogin() { w.client.Transport = w.newRoundTripper() }

// newTransport returns a transport that uses digest authentication if the protocol needs it and a
// password is set. It never follows redirects.
func newTransport(c Config, p protocol, config *tls.Config) *transport {
	base := fencing.NewTransport(config, c.DialTimeout, c.CallTimeout)
	w := &transport{base: base, newRoundTripper: func() http.RoundTripper { return base }}
	if p.auth == "digest" && c.Password != "" {
		w.newRoundTripper = func() http.RoundTripper {
			return &digest.Transport{Username: c.Username, Password: c.Password, Transport: base}
		}
	}
	w.client = &http.Client{
		Transport: w.newRoundTripper(),
		// A redirect is handled like any other response whose status is not 200.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return w
}

// sendWithRetry sends a request, and repeats it while the device responds with 429 because it has
// no free login slot. Every HTTP error status resets the login. All attempts share one CallTimeout.
// An error means that no response arrived, and the caller must check the status.
func (d *Device) sendWithRetry(ctx context.Context, r request) (status int, body []byte, err error) {
	limit := d.config.CallTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no complete response within %v", limit))
	defer cancel()
	// The first retry has no pause, because discarding the old login may be enough.
	for pause := time.Duration(0); ; pause = busyPause {
		status, body, err = d.sendOnce(ctx, r)
		if err != nil || status < http.StatusBadRequest {
			return status, body, err
		}
		d.transport.resetLogin()
		if status != http.StatusTooManyRequests {
			return status, body, nil
		}
		select {
		case <-ctx.Done():
			return status, body, nil
		case <-time.After(pause):
		}
	}
}

// sendOnce sends one request with the credentials, and returns the status and body of the response.
// Its errors never contain the URL, because Tasmota takes the password in the query.
func (d *Device) sendOnce(ctx context.Context, r request) (status int, body []byte, err error) {
	address := d.origin.Scheme + "://" + d.origin.Host + r.path
	hasPassword := d.config.Password != ""
	if hasPassword && d.protocol.auth == "query" {
		address += "&" + url.Values{"user": {d.config.Username}, "password": {d.config.Password}}.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method, address, strings.NewReader(r.body))
	if err != nil {
		// The original error is omitted, because it quotes the URL, which can contain the password.
		return 0, nil, errors.New("no request was sent to the relay, because its URL is invalid. " +
			"Check the setting `url`")
	}
	if hasPassword && d.protocol.auth == "basic" {
		req.SetBasicAuth(d.config.Username, d.config.Password)
	}
	if r.body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := d.transport.client.Do(req)
	if err != nil {
		return 0, nil, d.connectionError(ctx, err)
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err != nil {
		return 0, nil, d.connectionError(ctx, fmt.Errorf("the response is incomplete (%w)", err))
	}
	return resp.StatusCode, body, nil
}

// connectionError describes a failed request without its URL, which may contain the password. It
// marks certificate errors as permanent, because no retry can fix them.
func (d *Device) connectionError(ctx context.Context, err error) error {
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err
	}
	var chain *tls.CertificateVerificationError
	switch {
	case errors.As(err, &chain), errors.Is(err, errPinMismatch):
		return fmt.Errorf("%w: cannot connect securely to the relay at %s. Cause: %w",
			fencing.ErrPermanent, d.origin.Host, err)
	case ctx.Err() != nil:
		return fmt.Errorf("the HTTP request to the relay at %s failed: %w", d.origin.Host, context.Cause(ctx))
	default:
		return fmt.Errorf("the HTTP request to the relay at %s failed: %w", d.origin.Host, err)
	}
}

var errPinMismatch = errors.New("the relay's certificate does not match the pinned fingerprint. " +
	"Someone may be intercepting the connection. If the certificate was renewed, " +
	"update the fingerprint in the device's `cert_sha256` setting")
