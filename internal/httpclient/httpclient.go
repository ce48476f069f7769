// Package httpclient provides the HTTP client for services outside the managed infrastructure:
// alert receivers, webhooks, DNS providers and identity providers. It uses the proxy that is
// configured for the process.
//
// Traffic to BMCs, PDUs, database hosts, health checks and other witnesses must not use this
// package. Fencing and failure detection must work while the proxy is down, and a proxy that delays
// or caches a response would distort what the witness observes.
package httpclient

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"
)

// DialFunc opens a connection, as [net.Dialer.DialContext] does.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Options are the settings of one client. The zero value is usable.
type Options struct {
	// Dial opens the connections that do not go through the proxy.
	Dial DialFunc
	// TLS verifies the server, also behind a proxy.
	TLS *tls.Config
	// KeepAlive reuses connections and allows HTTP/2. Without it, each request has a new
	// connection.
	KeepAlive bool
}

// New returns a client that follows no redirects, because they could carry credentials elsewhere.
func New(o Options) *http.Client {
	return &http.Client{
		Transport:     NewTransport(o),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Transport sends each request either directly or through the proxy.
type Transport struct{ direct, proxied *http.Transport }

// NewTransport returns the transport of [New].
func NewTransport(o Options) *Transport {
	build := func(dial DialFunc) *http.Transport {
		return &http.Transport{
			DialContext:         dial,
			TLSClientConfig:     o.TLS.Clone(),
			TLSHandshakeTimeout: 10 * time.Second,
			IdleConnTimeout:     10 * time.Second,
			DisableKeepAlives:   !o.KeepAlive,
			ForceAttemptHTTP2:   o.KeepAlive,
		}
	}
	t := &Transport{direct: build(o.Dial), proxied: build(dialProxy)}
	t.proxied.Proxy = func(r *http.Request) (*url.URL, error) { return proxyFor(r.URL), nil }
	return t
}

// RoundTrip implements [http.RoundTripper].
func (t *Transport) RoundTrip(r *http.Request) (response *http.Response, err error) {
	err = t.withTransportFor(r.URL, func(via *http.Transport) (err error) {
		response, err = via.RoundTrip(r)
		return err
	})
	return response, err
}

// Probe connects and completes the TLS handshake as a request would, but sends no request. For an
// http URL behind a proxy, it reaches only the proxy. It tests a destination, such as a webhook,
// without triggering anything there.
func (t *Transport) Probe(ctx context.Context, target *url.URL) error {
	port := target.Port()
	if port == "" {
		port = map[string]string{"http": "80", "https": "443"}[target.Scheme]
	}
	return t.withTransportFor(target, func(via *http.Transport) error {
		conn, err := via.NewClientConn(ctx, target.Scheme, net.JoinHostPort(target.Hostname(), port))
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}

// withTransportFor calls do with the direct or the proxied transport, whichever applies to target.
// If a proxy is used, the error names the proxy.
func (t *Transport) withTransportFor(target *url.URL, do func(*http.Transport) error) error {
	proxy := proxyFor(target)
	if proxy == nil {
		return do(t.direct)
	}
	if err := do(t.proxied); err != nil {
		return fmt.Errorf("the request failed. It was sent through the proxy %s. Details: %w", proxy.Host, err)
	}
	return nil
}
