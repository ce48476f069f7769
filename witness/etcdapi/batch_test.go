package etcdapi

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestRoutineRequestsWaitOnlyWithManyMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var batcher routineBatcher
		disconnect := make(chan struct{})
		defer close(disconnect)
		watch := batcher.countWatches(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-disconnect }))
		delay := func() time.Duration {
			synctest.Wait()
			began := time.Now()
			batcher.wait(t.Context())
			return time.Since(began)
		}
		for range minWatchesForBatching {
			go watch.ServeHTTP(nil, nil)
		}
		if got := delay(); got == 0 || got > batchInterval {
			t.Errorf("with many members, a request waited for %s", got)
		}
		disconnect <- struct{}{}
		if got := delay(); got != 0 {
			t.Errorf("with fewer members, a request waited for %s", got)
		}
	})
}
