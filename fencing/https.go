package fencing

import (
	"crypto/tls"
	"net/http"
	"time"
)

// NewTransport returns an HTTP transport for the requests to one device. It connects through
// [NewDialer] with dialTimeout. callTimeout limits the TLS handshake and the wait for response
// headers.
func NewTransport(config *tls.Config, dialTimeout, callTimeout time.Duration) *http.Transport {
	return &http.Transport{
		Proxy:                 nil, // A device is always reached directly, never through a proxy.
		DialContext:           NewDialer(dialTimeout).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   callTimeout,
		ResponseHeaderTimeout: callTimeout,
		MaxConnsPerHost:       1, // Many BMCs handle one connection well and two badly.
	}
}
