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

const maxBody = 256 << 10 // of an answer

// busyPause is between two requests to a device that has no place for a login: a Shelly makes one within 2 s.
const busyPause = 500 * time.Millisecond

// wire carries the requests of one device.
type wire struct {
	base   *http.Transport
	client *http.Client
	login  func() http.RoundTripper // begins without a nonce
}

// forget drops the login. A device may answer anything at all to one that it no longer knows: a Shelly with firmware 2.0.0
// says 429 for as long as it is used.
func (w *wire) forget() { w.client.Transport = w.login() }

func newWire(c Config, p protocol, config *tls.Config) *wire {
	base := fencing.NewTransport(config, c.DialTimeout, c.CallTimeout)
	w := &wire{base: base, login: func() http.RoundTripper { return base }}
	if p.auth == "digest" && c.Password != "" {
		w.login = func() http.RoundTripper {
			return &digest.Transport{Username: c.Username, Password: c.Password, Transport: base}
		}
	}
	w.client = &http.Client{
		Transport:     w.login(),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // an answer like any other: not 200
	}
	return w
}

// send sends a request, again while the device is too busy for a login. Its error means that there was no answer.
func (d *Device) send(ctx context.Context, r request) (status int, body []byte, err error) {
	limit := d.config.CallTimeout
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no complete response within %v", limit))
	defer cancel()
	for pause := time.Duration(0); ; pause = busyPause { // at once without the old login
		status, body, err = d.exchange(ctx, r)
		if err != nil || status < http.StatusBadRequest {
			return status, body, err
		}
		d.wire.forget()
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

// exchange sends one request. Errors never hold the address: Tasmota takes the password there.
func (d *Device) exchange(ctx context.Context, r request) (status int, body []byte, err error) {
	address := d.origin.Scheme + "://" + d.origin.Host + r.path
	login := d.config.Password != ""
	if login && d.protocol.auth == "query" {
		address += "&" + url.Values{"user": {d.config.Username}, "password": {d.config.Password}}.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method, address, strings.NewReader(r.body))
	if err != nil {
		return 0, nil, errors.New("cannot build the HTTP request")
	}
	if login && d.protocol.auth == "basic" {
		req.SetBasicAuth(d.config.Username, d.config.Password)
	}
	if r.body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := d.wire.client.Do(req)
	if err != nil {
		return 0, nil, d.unreached(ctx, err)
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err != nil {
		return 0, nil, d.unreached(ctx, fmt.Errorf("the response is incomplete (%w)", err))
	}
	return resp.StatusCode, body, nil
}

// unreached takes the address out of an error, and marks what no retry changes.
func (d *Device) unreached(ctx context.Context, err error) error {
	var wrapped *url.Error
	if errors.As(err, &wrapped) {
		err = wrapped.Err
	}
	var chain *tls.CertificateVerificationError
	switch {
	case errors.As(err, &chain), errors.Is(err, errPin):
		return fmt.Errorf("%w: cannot connect securely to the relay at %s: %w", fencing.ErrPermanent, d.origin.Host, err)
	case ctx.Err() != nil:
		return fmt.Errorf("the HTTP request to the relay at %s failed: %w", d.origin.Host, context.Cause(ctx))
	default:
		return fmt.Errorf("the HTTP request to the relay at %s failed: %w", d.origin.Host, err)
	}
}

var errPin = errors.New("the relay's certificate does not match the pinned fingerprint. " +
	"Someone may be intercepting the connection. If the certificate was renewed, update the fingerprint")
