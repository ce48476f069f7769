package risk_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert/check"
	"github.com/quorate/quorate/witness/cluster/memberdrift"
	"github.com/quorate/quorate/witness/hardware/monitor"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/service/risk"
)

const (
	fleetSize = 1000
	loopWait  = 10 * time.Second
)

// fleet runs the clusters of [fakepatroni.ServicesConfig] behind the HTTP API.
type fleet struct {
	*fixture
	backend *memapi.Backend
	turns   int // turns counts the calls of writeKeys.
}

func startFleet(b *testing.B) *fleet {
	cfg := fakepatroni.ServicesConfig(fleetSize, 5432)
	backend := memapi.NewThreeWitnesses(7001)
	f := &fleet{fixture: startClusters(b, backend.Witness("w1"), &cfg), backend: backend}
	for _, h := range cfg.Hosts {
		f.node.Must(b, host.Observe{Witness: "w1", Items: []host.Observation{{Host: h.Name, Kind: host.SignalSession}}})
	}
	f.runFor(3 * loopWait)
	return f
}

// runFor advances the time. Each cluster writes its keys once per loopWait.
func (f *fleet) runFor(d time.Duration) {
	for range d * fleetSize / loopWait {
		f.node.Advance(loopWait / fleetSize)
		f.writeKeys()
	}
}

// writeKeys lets the members of the next cluster publish a new WAL position.
func (f *fleet) writeKeys() {
	f.turns++
	i, position := f.turns%fleetSize, int64(5000+f.turns)
	name := fakepatroni.ClusterName(i)
	f.putKey(name, "status", fmt.Sprintf(`{"optime":%d}`, position))
	for j, m := range f.node.State().Cluster(name).Members {
		value := fakepatroni.MemberJSON(fakepatroni.MemberAddress(i, j), 8008, m.Role, position)
		f.node.Must(f.t, memlog.PutTxn("/service/"+name+"/members/"+m.Name, value, m.Lease))
	}
}

// newAPI returns an API with a new runner, which reads the same components as in the daemon.
func (f *fleet) newAPI() *httpapi.API {
	sources := f.sources()
	sources.Backups = new(check.Checker).Backups
	sources.LogicalSlots = memberdrift.NewStore().LogicalSlots
	sources.Hardware = (&monitor.Monitor{Node: f.node}).Host
	return httpapi.New(httpapi.Options{Backend: f.backend, Risks: risk.NewRunner(sources)})
}

// requestAnalysis returns the CPU time that the process uses during one request.
func requestAnalysis(b *testing.B, handler http.Handler) time.Duration {
	readCPUTime := func() time.Duration {
		var usage syscall.Rusage
		must.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	request, response := httptest.NewRequest("GET", "/v1/risks?refresh=true", nil), httptest.NewRecorder()
	request.Header.Set("Accept-Encoding", "gzip")
	before := readCPUTime()
	handler.ServeHTTP(response, request)
	must.Equal(b, response.Code, http.StatusOK)
	return readCPUTime() - before
}

// BenchmarkRequest measures GET /v1/risks?refresh=true for 1,000 running clusters. The elapsed time
// includes the pauses, so the cost is reported as cpu-ms/op.
func BenchmarkRequest(b *testing.B) {
	f := startFleet(b)
	for _, c := range []struct {
		name     string
		interval time.Duration // interval is the cluster time between two requests.
		isFirst  bool
	}{
		{"first", 0, true},
		{"after-1.7s", 1700 * time.Millisecond, false},
		{"after-10s", loopWait, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			handler := f.newAPI()
			requestAnalysis(b, handler)
			var cpuTime time.Duration
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				f.runFor(c.interval)
				if c.isFirst {
					handler = f.newAPI()
				}
				b.StartTimer()
				cpuTime += requestAnalysis(b, handler)
			}
			b.ReportMetric(1000*cpuTime.Seconds()/float64(b.N), "cpu-ms/op")
		})
	}
}
