package leaseclient

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/fencing/vm/vmtest"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// Calls that arrive one by one behind a slow batch share the next batch, and wait for at most a
// fifth of the TTL.
func TestCallsBehindSlowBatchAreCombined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batches atomic.Int32
		listener := vmtest.NewListener()
		witness := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			switch {
			case r.URL.Path != "/v1/leases/renew":
				fmt.Fprint(w, `{"lease": "first", "ttl": 10}`)
			case bytes.Contains(body, []byte(`"slow"`)):
				time.Sleep(5 * time.Second)
			default:
				batches.Add(1)
			}
		})}
		go func() { _ = witness.Serve(listener) }()
		defer witness.Close()
		c := must.Get(New(Config{Witnesses: []string{"http://w1"}, Dial: listener.Dial}))(t)
		must.Get(c.Call(t.Context(), "first", "renew", api.ReleaseRequest{}))(t)

		// The responses are empty, so only the number and the duration of the calls are of interest.
		renew := func(name string) { _, _ = c.Call(context.Background(), name, "renew", api.ReleaseRequest{}) }
		go renew("slow")
		time.Sleep(2100 * time.Millisecond)

		began := time.Now()
		var calls sync.WaitGroup
		for i := range 10 {
			calls.Go(func() { renew(fmt.Sprint("lease", i)) })
			time.Sleep(100 * time.Millisecond)
		}
		calls.Wait()
		must.Equal(t, batches.Load(), 1, "as the number of batches behind the slow one")
		must.Equal(t, time.Since(began), gatherTime+2*time.Second, "as the time until the calls had ended")
		time.Sleep(2 * time.Minute) // The slow batch and the idle connections must end.
	})
}
