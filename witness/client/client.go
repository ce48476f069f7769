// Package client calls the HTTP API of the witnesses. It depends on no server package, and other
// modules may import it.
//
// A [Client] knows all witnesses, and uses whichever one has a quorum. [Client.Fence] and
// [Client.Events] cover the common tasks. [Client.DoHedged] and [Client.DoSequential] call any
// other operation, and [Client.Send] calls one particular witness. A refusal by the witnesses is an
// [*api.Error].
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// handshakeTimeout limits a TCP or TLS handshake, so that an unreachable witness leaves time for
// the others.
const handshakeTimeout = 3 * time.Second

// Identity holds the credentials of a client. Every field is optional.
type Identity struct {
	CA        string `yaml:"ca"`         // A PEM file with the CA of the witnesses. It replaces the system's CAs.
	Cert      string `yaml:"cert"`       // A PEM file with the client certificate. It is read for every connection.
	Key       string `yaml:"key"`        // A PEM file with the key of Cert.
	TokenFile string `yaml:"token_file"` // A file with a bearer token.
	Token     string `yaml:"-"`          // A bearer token. It is used if TokenFile is empty.
}

// Options tune a [Client]. The zero value is usable.
type Options struct {
	// HedgeDelay is how long [Client.DoHedged] waits for one witness before it also calls the next
	// one. With 0, it calls the next witness only after a failure.
	HedgeDelay time.Duration
	// RetryInterval is the interval at which [Client.DoHedged] calls the witnesses again while a
	// request is still pending, because an election may have ended meanwhile. With 0, each witness
	// is called once.
	RetryInterval time.Duration
	// KeepAlive reuses connections.
	KeepAlive bool
	// Dial opens the connections. It may be nil.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS is the configuration to which the files of the [Identity] are added. It may be nil.
	TLS *tls.Config
	// Proxy selects an HTTP proxy. With nil, no proxy is used, whatever the environment says.
	Proxy func(*http.Request) (*url.URL, error)
}

// Client calls a cluster of witnesses. It is safe for concurrent use.
type Client struct {
	urls          atomic.Pointer[[]string] // The witness that responded last comes first.
	http          *http.Client
	token         string
	hedgeDelay    time.Duration // See Options.HedgeDelay.
	retryInterval time.Duration // See Options.RetryInterval.

	pacers map[string]*connectionPacer // pacers has an entry for each URL, and does not change.
	// slowestResponse is nil unless the last response has reported an overload.
	slowestResponse atomic.Pointer[slowResponse]
	responses       atomic.Uint64 // responses counts the responses, except those to long polls.
	// unresponsiveSince is the start of a series of calls with backoff during which witnesses accepted
	// connections, but sent no response. It is nil if the last call was not such a call.
	unresponsiveSince atomic.Pointer[time.Time]
}

// New returns a client for the witnesses at the given URLs, such as https://10.0.1.11:8080. It
// opens no connection. The error lists every URL and file that cannot be used.
func New(urls []string, id Identity, opts Options) (*Client, error) {
	var errs []error
	c := &Client{hedgeDelay: opts.HedgeDelay, retryInterval: opts.RetryInterval, token: id.Token}
	config := cmp.Or(opts.TLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	if id.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if pem, err := os.ReadFile(id.CA); err != nil {
			errs = append(errs, fmt.Errorf("cannot read the CA certificate of the witnesses: %w", err))
		} else if !config.RootCAs.AppendCertsFromPEM(pem) {
			errs = append(errs, fmt.Errorf("the CA file %s contains no certificate in PEM format", id.CA))
		}
	}
	if id.Cert != "" || id.Key != "" {
		initialCert, err := tls.LoadX509KeyPair(id.Cert, id.Key)
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot load the client certificate and its key: %w", err))
		}
		// The files are read again for each connection, because restarting an agent to load a
		// renewed certificate would cost the agent its leases. If the files cannot be read, the
		// initial certificate is used.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if cert, err := tls.LoadX509KeyPair(id.Cert, id.Key); err == nil {
				return &cert, nil
			}
			return &initialCert, nil
		}
	}
	if id.TokenFile != "" {
		raw, err := os.ReadFile(id.TokenFile)
		if err != nil {
			errs = append(errs, fmt.Errorf("cannot read the token file: %w", err))
		}
		c.token = strings.TrimSpace(string(raw))
	}
	if len(urls) == 0 {
		errs = append(errs,
			errors.New("no witness is specified. Provide the URL of each witness, such as https://10.0.1.11:8080"))
	}
	var baseURLs []string
	for _, u := range urls {
		if !isHTTPURL(u) {
			errs = append(errs,
				fmt.Errorf("%q is not a valid witness URL. Use a URL such as https://10.0.1.11:8080", u))
		}
		baseURLs = append(baseURLs, strings.TrimSuffix(u, "/"))
	}
	c.urls.Store(&baseURLs)
	c.pacers = map[string]*connectionPacer{}
	for _, u := range baseURLs {
		c.pacers[u] = new(connectionPacer)
	}
	if opts.Dial == nil {
		opts.Dial = (&net.Dialer{Timeout: handshakeTimeout}).DialContext
	}
	// The transport uses HTTP/1.1, which closes the connection of a request that is canceled or
	// times out, so a dead connection is not used again.
	c.http = &http.Client{Transport: &http.Transport{
		DialContext:         dialInTurn(opts.Dial),
		Proxy:               opts.Proxy,
		TLSHandshakeTimeout: handshakeTimeout,
		TLSClientConfig:     config,
		DisableKeepAlives:   !opts.KeepAlive,
		MaxIdleConnsPerHost: 32,
		// A witness closes the oldest unauthenticated connection when it has more than 64 of them.
		MaxConnsPerHost: 32,
		IdleConnTimeout: time.Minute,
	}}
	return c, errors.Join(errs...)
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && slices.Contains([]string{"http", "https"}, u.Scheme)
}
