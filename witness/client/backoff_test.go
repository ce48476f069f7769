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
	hedgeDelay   = 200 * time.Millisecond
	maxExtraWait = 2 * time.Second
	callTimeout  = 5 * time.Second
)

// slowWitness is an HTTPS server in virtual time.
type slowWitness struct {
	delay                     atomic.Int64 // delay is the time.Duration before each response.
	isOverloaded, hasNoQuorum atomic.Bool
	requests, connections     atomic.Int32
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
	if w.hasNoQuorum.Load() {
		http.Error(res, `{"code": "no-quorum"}`, http.StatusServiceUnavailable)
	}
}

// slowWitnesses are three witnesses and a client that calls them like an agent.
type slowWitnesses struct {
	all     [3]slowWitness
	client  *client.Client
	backoff client.Backoff
	// generation is incremented to break all connections silently.
	generation atomic.Int32
	// resetsConnections makes all witnesses close a connection when they receive a request on it.
	resetsConnections atomic.Bool
}

// breakableConn discards what is written to it once it is broken.
type breakableConn struct {
	net.Conn
	isBroken func() bool
}

func (c breakableConn) Write(p []byte) (int, error) {
	if c.isBroken() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// withSlowWitnesses runs a test in virtual time. The client already has a connection to the first
// witness, and none to the others.
func withSlowWitnesses(t *testing.T, test func(*testing.T, *slowWitnesses)) {
	synctest.Test(t, func(t *testing.T) {
		w := &slowWitnesses{backoff: client.Backoff{MaxExtraWait: maxExtraWait, Deadline: callTimeout}}
		var urls []string
		dialers := map[string]func(context.Context) (net.Conn, error){}
		opts := client.Options{HedgeDelay: hedgeDelay, RetryInterval: 2 * hedgeDelay, KeepAlive: true}
		for i := range w.all {
			listener := vmtest.NewListener()
			handler := http.HandlerFunc(func(res http.ResponseWriter, r *http.Request) {
				if w.resetsConnections.Load() {
					panic(http.ErrAbortHandler)
				}
				w.all[i].ServeHTTP(res, r)
			})
			server := &httptest.Server{
				Listener: listener,
				Config:   &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)},
			}
			server.StartTLS()
			defer server.Close()
			opts.TLS = &tls.Config{RootCAs: server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs}
			address := fmt.Sprint("example.com:", 1+i)
			urls = append(urls, "https://"+address)
			dialers[address] = func(ctx context.Context) (net.Conn, error) {
				w.all[i].connections.Add(1)
				generation := w.generation.Load()
				conn, err := listener.Dial(ctx, "", "")
				return breakableConn{conn, func() bool { return w.generation.Load() != generation }}, err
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

// fail makes the witness with the given index stop responding.
func (w *slowWitnesses) fail(index int) { w.all[index].delay.Store(int64(time.Hour)) }

// callResult describes the cost of one call of the client.
type callResult struct {
	took                  time.Duration
	requests, connections int32
	hasFailed             bool
}

// call makes one call, and waits for the requests that continue in the background.
func (w *slowWitnesses) call(work time.Duration) (result callResult) {
	began := time.Now()
	w.backoff.Work = work
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	_, err := w.client.DoHedgedWithBackoff(ctx, client.Request{Method: "GET", Path: "/"}, w.backoff)
	result.took, result.hasFailed = time.Since(began), err != nil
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
		w.set(time.Millisecond, true)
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
		w.fail(0)
		must.Equal(t, w.call(0).took, hedgeDelay, "as the time until the second witness responded")
	})
}

// The extra wait is limited for the whole call, whatever fails during an overload.
func TestFailuresDuringOverload(t *testing.T) {
	for name, c := range map[string]struct {
		fault func(*slowWitnesses)
		want  time.Duration
	}{
		"one witness fails":       {func(w *slowWitnesses) { w.fail(0) }, maxExtraWait},
		"two witnesses fail":      {func(w *slowWitnesses) { w.fail(0); w.fail(1) }, maxExtraWait + hedgeDelay},
		"all connections break":   {func(w *slowWitnesses) { w.generation.Add(1) }, maxExtraWait + 3*hedgeDelay},
		"one witness fails later": {func(w *slowWitnesses) { time.Sleep(30 * time.Second); w.fail(0) }, hedgeDelay},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
				w.set(3*time.Second, true)
				w.call(0)
				w.set(0, true)
				c.fault(w)
				must.Equal(t, w.call(0).took, c.want, "as the time until a witness responded")
			})
		})
	}
}

// The remaining witnesses are too slow to respond after the extra wait, but not without it.
func TestFailedWitnessIsNotCalledFirstAgain(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(4*time.Second, true)
		w.call(0)
		w.fail(0)
		first := w.call(0)
		must.Equal(t, first.took, callTimeout, "as the time until the call failed")
		must.Equal(t, w.call(0).took, 4*time.Second, "as the time of the next call")
	})
}

// Each new connection costs the witness a TLS handshake. A caller with little time still closes the
// connections of slow requests, because it could not afford to find them broken.
func TestSlowerRequestsKeepTheirConnections(t *testing.T) {
	for extraWait, want := range map[time.Duration]int32{maxExtraWait: 0, 5 * hedgeDelay: 1} {
		withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
			w.backoff.MaxExtraWait = extraWait
			w.set(300*time.Millisecond, false)
			w.call(0)
			w.fail(0)
			w.all[1].delay.Store(0)
			must.Equal(t, w.call(0).connections, want, "as the number of new connections to the second witness")
		})
	}
}

func TestKeptConnectionsBreakTogether(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(4*time.Second, false)
		for range 3 {
			w.call(0)
		}
		w.set(0, false)
		w.generation.Add(1)
		must.Equal(t, w.call(0).took, 4*hedgeDelay, "as the time until the first repeated request succeeded")
	})
}

// The first witness needs no second connection, because the other two form a majority.
func TestRequestOnNewConnectionIsNotRepeatedSoon(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(1900*time.Millisecond, false)
		result := w.call(0)
		must.Equal(t, result.took, 1900*time.Millisecond, "as the time until the first witness responded")
		must.Equal(t, result.connections, 2, "as the number of new connections")
		// A waiting repeat may or may not take the first witness's connection just before the call ends.
		if result.requests < 3 || result.requests > 4 {
			t.Errorf("the witnesses received %d requests, want 3 or 4", result.requests)
		}
	})
}

// The old connection to the first witness breaks, and only that witness can respond in time.
func TestOldConnectionIsReplacedWhileAMajorityIsSlow(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.fail(1)
		w.fail(2)
		w.generation.Add(1)
		must.Equal(t, w.call(0).took, maxExtraWait*3/2, "as the time until a repeated request succeeded")
	})
}

// New connections can break too, so the request is repeated later.
func TestRequestOnNewConnectionIsRepeatedLater(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(time.Hour, false)
		time.AfterFunc(time.Second, func() { w.set(0, false) })
		must.Equal(t, w.call(0).took, maxExtraWait*3/2, "as the time until a repeated request succeeded")
	})
}

// The loss of a site can make a firewall lose its state during the election. The failed witness
// still accepts connections, as it would behind a proxy, and must not be the only one that is retried.
func TestNewConnectionsBreakDuringElection(t *testing.T) {
	for _, idleTime := range []time.Duration{0, 2 * time.Minute} { // The idle connection closes after a minute.
		withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
			time.Sleep(idleTime)
			w.set(time.Hour, false)
			time.AfterFunc(time.Second, func() {
				w.generation.Add(1)
				w.set(0, false)
				w.fail(0)
			})
			must.Equal(t, w.call(0).took, maxExtraWait*3/2, "as the time until a repeated request succeeded")
		})
	}
}

// An agent with many leases makes several calls at once. They share the limit on new connections.
func TestConcurrentCallsOpenFewConnections(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(time.Hour, false)
		ctx, cancel := context.WithTimeout(t.Context(), maxExtraWait)
		defer cancel()
		for range 20 {
			request := client.Request{Method: "GET", Path: "/"}
			go func() { _, _ = w.client.DoHedgedWithBackoff(ctx, request, w.backoff) }()
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		for i := range w.all {
			must.Equal(t, w.all[i].connections.Load(), 1, "as the number of new connections to witness", i)
		}
	})
}

// Severely overloaded witnesses accept connections, but cannot report their overload.
func TestUnresponsiveWitnessesGetFewerRequests(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		// With the usual value, a connection would be opened at the very moment when the call times out.
		w.backoff.MaxExtraWait += hedgeDelay
		w.set(time.Hour, false)
		must.Equal(t, w.call(0).requests, 6, "as the number of requests in the first call")
		must.Equal(t, w.call(0).requests, 2, "as the number of requests in the second call")
		w.set(0, false)
		w.fail(2) // The two timeouts have moved this witness to the front.
		must.Equal(t, w.call(0).took, 2*w.backoff.MaxExtraWait, "as the time until another witness responded")
		w.set(0, false)
		w.fail(0)
		must.Equal(t, w.call(0).took, hedgeDelay, "as that time after the witnesses have recovered")
	})
}

// After a call that fails quickly, the primary still has time, which a longer wait would use up.
func TestQuickFailureDoesNotLengthenTheWait(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.resetsConnections.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
		defer cancel()
		request := client.Request{Method: "POST", Path: "/"}
		if _, err := w.client.DoHedgedWithBackoff(ctx, request, w.backoff); err == nil {
			t.Fatal("the call succeeded")
		}
		w.resetsConnections.Store(false)
		w.fail(0)
		must.Equal(t, w.call(0).took, hedgeDelay, "as the time until the second witness responded")
	})
}

// A witness that has responded with an error is called again without the extra wait.
func TestRequestIsRepeatedAfterElection(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.fail(0)
		w.fail(2)
		w.all[1].hasNoQuorum.Store(true)
		time.AfterFunc(2*hedgeDelay, func() { w.all[1].hasNoQuorum.Store(false) })
		must.Equal(t, w.call(0).took, 5*hedgeDelay, "as the time until the second witness responded")
	})
}

// The duration of a long poll says nothing about the load.
func TestLongPollDoesNotLengthenTheWait(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(time.Second, true)
		must.Get(w.client.DoHedged(t.Context(), "GET", "/", nil, time.Minute))(t)
		w.set(0, true)
		w.fail(0)
		must.Equal(t, w.call(0).took, hedgeDelay, "as the time until the second witness responded")
	})
}

func TestHeavyRequestsBackOff(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.set(3*time.Second, false)
		must.Equal(t, w.call(time.Second).requests, 2, "as the number of requests")
	})
}

func TestHeavyRequestGetsPastFailedWitness(t *testing.T) {
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.fail(0)
		must.Equal(t, w.call(time.Minute).took, hedgeDelay+maxExtraWait, "as the time until another witness responded")
	})
	// Before an agent knows its TTL, the wait has no limit, but the next call starts elsewhere.
	withSlowWitnesses(t, func(t *testing.T, w *slowWitnesses) {
		w.backoff = client.Backoff{}
		w.fail(0)
		must.Equal(t, w.call(time.Minute).hasFailed, true, "as the failure of the first call")
		must.Equal(t, w.call(time.Minute).hasFailed, false, "as the failure of the second call")
	})
}
