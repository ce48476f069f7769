package fencing

import (
	"crypto/tls"
	"net/http"
	"time"
)

// NewTransport carries the requests to one device, by [Dialer]; call is the limit for one of them.
func NewTransport(config *tls.Config, dial, call time.Duration) *http.Transport {
	return &http.Transport{
		Proxy:                 nil, // never: a device is reached directly, or not at all
		DialContext:           NewDialer(dial).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   call,
		ResponseHeaderTimeout: call,
		MaxConnsPerHost:       1, // many BMCs serve one connection well and two badly
	}
}
