//go:build integration

package scale

import (
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
)

// TestOverload starves three witnesses of CPU time while they serve 2,000 members. The overload
// must cost neither the Raft leadership, nor a lease, nor a host. The baseline is the control: it
// must lose its leader, or the overload was too mild to show anything.
func TestOverload(t *testing.T) {
	requireOwnNetwork(t)
	const clusters = 1000
	for _, software := range []system{systemQuorate, systemBaseline} {
		t.Run(string(software), func(t *testing.T) {
			c := newBenchCluster(t, software, clusters)
			results := runActiveClusters(c, clusters, func([]*fakepatroni.Member, func()) measurements {
				const elected = "this witness is now the Raft leader"
				before := float64(c.CountInLogs(c.t, elected))
				c.starveWitnesses(time.Minute)
				lab.Sleep(t, loopWait)
				return measurements{
					"elections":  float64(c.CountInLogs(c.t, elected)) - before,
					"power-offs": float64(c.CountInLogs(c.t, "event=planned-fence-off")),
				}
			})
			t.Log(results)
			elections, measured := results["elections"]
			switch {
			case !measured:
				t.Fatal("the clusters did not start")
			case software == systemBaseline && elections == 0:
				t.Error("the baseline kept its leader, so this overload proves nothing")
			case software == systemQuorate && elections+results["power-offs"]+results["leases-lost "] > 0:
				t.Error("the overload caused an election, a power-off or the loss of a lease")
			}
		})
	}
}

// starveWitnesses repeatedly stops each witness for a random time, as a saturated machine or a CPU
// quota does. The longest stop grows to 1.5 s within the first third of the period.
func (c *benchCluster) starveWitnesses(period time.Duration) {
	began := time.Now()
	var group sync.WaitGroup
	for _, n := range c.Nodes {
		group.Go(func() {
			for time.Since(began) < period {
				severity := min(1, 3*time.Since(began).Seconds()/period.Seconds())
				n.Signal(syscall.SIGSTOP)
				time.Sleep(time.Duration(severity * (0.5 + rand.Float64()) * float64(time.Second)))
				n.Signal(syscall.SIGCONT)
				time.Sleep(500*time.Millisecond + rand.N(time.Second))
			}
		})
	}
	group.Wait()
}
