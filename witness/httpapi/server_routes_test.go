package httpapi_test

import (
	"net/http"
	"runtime"
	"sync"
	"testing"

	"github.com/quorate/quorate/witness/httpapi"
)

// liveHeapBytes returns the size of all reachable objects.
func liveHeapBytes() int64 {
	runtime.GC()
	runtime.GC() // A sync.Pool keeps its contents for one collection.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// The schemas of all operations would take several megabytes.
func TestUnusedOperationsKeepNoSchemas(t *testing.T) {
	d := newDemo(t)
	before := liveHeapBytes()
	d.expectStatus(http.StatusOK, "GET", "/healthz", "")
	if kept := liveHeapBytes() - before; kept > 512<<10 {
		t.Errorf("the API keeps %d KiB after one request, want at most 512 KiB", kept>>10)
	}
	runtime.KeepAlive(d)
}

func TestIdleCompressorIsFreed(t *testing.T) {
	d := newDemo(t)
	d.addManyClusters()
	for range 2 { // The second response needs a new compressor.
		d.rebuildAPI(httpapi.Options{}) // A new API has no cached response.
		response, _ := d.doRequest("GET", "/v1/clusters", "", "Accept-Encoding", "gzip")
		if response.Header.Get("Content-Encoding") != "gzip" {
			t.Fatal("the response is not compressed")
		}
		runtime.GC()
		if httpapi.HasCompressor() {
			t.Error("the compressor is still in memory after a garbage collection")
		}
	}
}

// The race detector fails this test if the registration of an operation changes data that other
// requests read.
func TestConcurrentFirstRequests(t *testing.T) {
	d := newDemo(t)
	var requests sync.WaitGroup
	for range 4 {
		for _, path := range []string{"/healthz", "/openapi.json", "/v1/clusters", "/v1/events", "/v1/status"} {
			requests.Go(func() { d.expectStatus(http.StatusOK, "GET", path, "") })
		}
	}
	requests.Wait()
}
