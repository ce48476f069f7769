// Package httpprobe provides the HTTP transport for frequent requests to hosts that may be down.
//
// Since Go 1.23, [http.Transport] continues to connect after a request has timed out, so that a later
// request can use the connection. Each request to a silent host then occupies a socket until the
// kernel gives up, and each TLS handshake with a frozen server occupies one indefinitely.
package httpprobe

import "net/http"

// Wrap returns a transport that stops connecting when a request fails. It then also closes the idle
// connections of t. Concurrent requests are not affected.
//
// Limit each request with its context. With a wrapped transport, [http.Client.Timeout] needs
// additional goroutines, and its error text varies.
func Wrap(t *http.Transport) http.RoundTripper { return transport{t} }

type transport struct{ *http.Transport }

func (t transport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.Transport.RoundTrip(request)
	if err != nil {
		t.CloseIdleConnections() // This cancels the dials and handshakes that no request waits for.
	}
	return response, err
}
