package condition

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

func TestCachedConditionsMatchFullEvaluation(t *testing.T) {
	const clusters = 4*roundRobinBatch + 1
	w, random := newFixture(t, clusters), rand.New(rand.NewPCG(1, 2))
	for step := range 100 {
		c, m, polls := random.IntN(clusters), 1+random.IntN(3), 1
		switch choice := random.IntN(8); {
		case choice == 0: // This key belongs to a cluster that is not configured.
			w.putKey(clusters+step%3, "leader", fmt.Sprint("m", m), 0)
			polls = unconfiguredScanInterval
		case choice < 3:
			if lease, exists := w.State().KV.Lease(leaseID(c, m)); exists && !lease.Dead {
				w.ExpireLease(t, lease.ID)
			}
		default:
			kind := []string{host.SignalFence, host.SignalReach}[step%2]
			w.reportSignal(kind, fmt.Sprint("c", c, "-", m), choice < 6, witnessNames...)
		}
		v, healths := w.View(), map[string]health.Health{}
		for range polls {
			w.evaluator.Conditions(v)
		}
		for name := range v.State.Clusters() {
			healths[name] = v.Health(name)
		}
		must.Equal(t, fmt.Sprint(w.evaluator.LastConditions()), fmt.Sprint(w.evaluator.Evaluate(v, healths)), step)
	}
}

// TestWriteOutageIsEvaluatedAtOnce uses a cluster that is not in the next round-robin batch. Reports
// about writes do not change the version of a cluster.
func TestWriteOutageIsEvaluatedAtOnce(t *testing.T) {
	w := newFixture(t, 4*roundRobinBatch)
	w.evaluator.Conditions(w.View())
	c, now := w.State().Cluster("c9"), w.State().Elapsed()
	for _, name := range witnessNames[:2] {
		w.Must(t, cluster.WriteObservation{
			Witness: name, Cluster: c.Name, Epoch: c.Epoch, Member: c.Primary, After: now, Before: now,
		})
	}
	w.evaluator.Conditions(w.View())
	must.Contain(t, fmt.Sprint(w.evaluator.LastConditions()), "does not accept writes")
}
