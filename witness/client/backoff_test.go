package client_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

const (
	hedgeDelay       = 200 * time.Millisecond
	maxOverloadDelay = 3 * time.Second
)

// slowWitness is an HTTPS server in virtual time.
type slowWitness struct {
	delay                 atomic.Int64 // delay is the time.Duration before each response.
	isOverloaded          atomic.Bool
	requests, connections atomic.Int32
}

func (w *slowWitness) ServeHTTP(res http.ResponseWriter, r *http.Request) {
	w.requests.Add(1)
	select {
	case <-time.After(time.Duration(w.delay.Load())):
	case <-r.Context().Done():
	}
	if w.isOverloaded.Load() {
		res.Header().Set(api.HeaderOverloaded, "true")
	}
}

// slowWitnesses are three witnesses and a client that calls them like an agent.
type slowWitnesses struct {
	t      *testing.T
	all    [3]slowWitness
	client *client.Client
}

// withSlowWitnesses runs a test in virtual time. The client already has a connection to the first
// witness, and none to the others.
func withSlowWitnesses(t *testing.T, test func(*testing.T, *slowWitnesses)) {
	synctest.Test(t, func(t *testing.T) {
		w := &slowWitnesses{t: t}
		var urls []string
		dialers := map[string]func(context.Context) (net.Conn, error){}
		opts := client.Options{HedgeDelay: hedgeDelay, RetryInterval: 2 * hedgeDelay, KeepAlive: true}
		for i := range w.all {
			listener := vmtest.NewListener()
			server := &httptest.Server{
				Listener: listener,
				Config:   &http.Server{Handler: &w.all[i], ErrorLog: log.New(io.Discard, "", 0)},
			}
			server.StartTLS()
			defer server.Close()
			opts.TLS = &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
			address := fmt.Sprint("example.com:", 1+i)
			urls = append(urls, "https://"+address)
			dialers[address] = func(ctx context.Context) (net.Conn, error) {
				w.all[i].connections.Add(1)
				return listener.Dial(ctx, "", "")
			}
		}
		opts.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { return dialers[address](ctx) }
		w.client = must.Get(client.New(urls, client.Identity{}, opts))(t)
		w.call(0)
		test(t, w)
		time.Sleep(2 * time.Minute) // The requests in the background and the idle connections must end.
	})
}

// set changes the behavior of all witnesses.
func (w *slowWitnesses) set(delay time.Duration, isOverloaded bool) {
	for i := range w.all {
		w.all[i].delay.Store(int64(delay))
		w.all[i].isOverloaded.Store(isOverloaded)
	}
}

// callResult describes the cost of one call of the client.
type callResult struct {
	took                  time.Duration
	requests, connections int32
}

// call makes one successful call, and waits for the requests that continue in the background.
func (w *slowWitnesses) call(work time.Duration) (result callResult) {
	began := time.Now()
	backoff := client.Backoff{Work: work, MaxOverloadDelay: maxOverloadDelay}
	must.Get(w.client.DoHedgedWithBackoff(w.t.Context(), client.Request{Method: "GET", Path: "/"}, backoff))(w.t)
	result.took = time.Since(began)
	time.Sleep(7 * time.Second)
	for i := range w.all {
		result.requests += w.all[i].requests.Swap(0)
		result.connections += w.all[i].connections.Swap(0)
	}
	return result
}

func TestOverloadedWitnessesGetOneRequest(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(500*time.Millisecond, true)
		must.Equal(t, w.call(0).requests, 3, "as the number of requests before the overload is known")
		must.Equal(t, w.call(0).requests, 1, "as the number of requests during the overload")
		w.set(0, true)
		w.call(0)
		w.set(900*time.Millisecond, true)
		must.Equal(t, w.call(0).requests, 1, "as the number of requests after one fast response")
	})
}

// A slow network must not make the client wait longer for a witness that may have failed.
func TestSlowResponsesWithoutOverloadAreHedged(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(500*time.Millisecond, true)
		w.call(0)
		w.set(500*time.Millisecond, false)
		w.call(0)
		w.set(0, false)
		w.all[0].delay.Store(int64(time.Hour))
		must.Equal(t, w.call(0).took, hedgeDelay, "as the time until the second witness responded")
	})
}

func TestWitnessFailsDuringOverload(t *testing.T) {
	for silence, wantDelay := range map[time.Duration]time.Duration{0: maxOverloadDelay, time.Minute: hedgeDelay} {
		withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
			w.set(5*time.Second, true)
			w.call(0)
			time.Sleep(silence)
			w.set(0, true)
			w.all[0].delay.Store(int64(time.Hour))
			must.Equal(t, w.call(0).took, wantDelay, "as the time until the second witness responded")
		})
	}
}

// Each new connection costs the witness a TLS handshake.
func TestSlowerRequestsKeepTheirConnections(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(500*time.Millisecond, false)
		must.Equal(t, w.call(0).connections, 2, "as the number of new connections in the first call")
		must.Equal(t, w.call(0).connections, 0, "as the number of new connections in the second call")
	})
}

// Only the first witness gets a second request, because its old connection may have broken.
func TestRequestOnNewConnectionIsNotRepeated(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(5*time.Second, false)
		must.Equal(t, w.call(0), callResult{took: 5 * time.Second, requests: 4, connections: 3})
	})
}

func TestHeavyRequestsBackOff(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(3*time.Second, false)
		must.Equal(t, w.call(time.Second).requests, 2, "as the number of requests")
	})
}
