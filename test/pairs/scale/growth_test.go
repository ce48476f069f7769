//go:build integration

package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestManyLeases measures the load on the witnesses from many lease clusters whose replication
// positions change all the time. It uses the default TTL, TLS, and the agent's own client. No
// session may end.
//
// The full run needs most of two CPU cores. Whether renewals are late therefore depends on the speed
// of the machine, so they are only counted here. TestRecoveryFromOverload forbids them.
func TestManyLeases(t *testing.T) {
	witnesses := startWitnesses(t)
	fromOneAddress := func(string) dialFunc { return witnesses.Client.DialContext }
	clusters, span := layout{pairs: 2, leasesPerPair: 100, dialFrom: fromOneAddress}, 5*time.Second
	if lab.IsFullRun() {
		clusters.pairs, span = 100, time.Minute
	}
	c := startMembers(t, witnesses, clusters)
	cpuSeconds := func() (sum float64) {
		for _, n := range witnesses.Nodes {
			sum += n.CPUSeconds(t)
		}
		return sum
	}
	began := time.Now()
	before := cpuSeconds()
	calls := c.calls.Load()
	lab.Sleep(t, span)
	took := time.Since(began).Seconds()
	lab.BenchResult{
		Name: fmt.Sprint("leases-", clusters.leases()), Unit: "cores", Ours: (cpuSeconds() - before) / took, Peer: 1,
		Note: fmt.Sprintf("three witnesses together against one core; %.0f renewals a second; %d too late; %.0f MB",
			float64(c.calls.Load()-calls)/took, c.lateRenewals.Load(), witnesses.MaxMemoryMiB(t, "VmRSS")),
	}.Publish(t)
	must.Equal(t, c.ended.Load(), 0, "as the number of sessions that have ended")
}
