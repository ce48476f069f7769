package client_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/client"
)

// The leader has lost power and never responds, and the other witness has no quorum at first.
func TestUnresponsiveWitnessDoesNotBlockHedgedRequest(t *testing.T) {
	var asked atomic.Int32
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
	}))
	defer silent.Close()
	electing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if asked.Add(1) == 1 {
			http.Error(w, `{"code": "no-quorum"}`, http.StatusServiceUnavailable)
		}
	}))
	defer electing.Close()
	w := must.Get(client.New([]string{silent.URL, electing.URL}, client.Identity{}, client.Options{
		HedgeDelay:    time.Millisecond,
		RetryInterval: 50 * time.Millisecond,
	}))(t)
	must.Get(w.DoHedged(t.Context(), http.MethodGet, "/", nil, 0))(t)
}

// Overloaded witnesses respond late. Each repetition of a request makes that worse.
func TestHeavyRequestsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		dial := func(context.Context, string, string) (net.Conn, error) {
			requests.Add(1)
			client, server := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, server) }()
			time.AfterFunc(5*time.Second, func() { _, _ = io.WriteString(server, "HTTP/1.1 204 No Content\r\n\r\n") })
			return client, nil
		}
		opts := client.Options{HedgeDelay: 200 * time.Millisecond, RetryInterval: 400 * time.Millisecond, Dial: dial}
		w := must.Get(client.New([]string{"http://w1", "http://w2", "http://w3"}, client.Identity{}, opts))(t)
		must.Get(w.DoHedgedWithBackoff(http.MethodGet, "/", nil, time.Second))(t)
		must.Equal(t, requests.Load(), 3, "as the number of requests")
		time.Sleep(time.Minute) // The slower requests must end before the test does.
	})
}
