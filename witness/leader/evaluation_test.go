package leader_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/sim"
)

// massFailure is a leader whose primaries are all late with their renewals.
type massFailure struct {
	*memlog.Node
	t    *testing.T
	core leader.Core
}

const failingClusters = 100

func newMassFailure(t *testing.T) *massFailure {
	f := &massFailure{Node: memlog.New(), t: t}
	f.FreezeClocks(time.Now())
	f.Must(t, sim.ManyClusterCommands(failingClusters)...)
	f.Must(t, memlog.MarkDevicesTested(f.State()))
	aMinuteAgo := func(int64) (time.Duration, bool) { return time.Minute, true }
	f.core = leader.Core{Name: "w1", SinceRenewal: aMinuteAgo, LastRenewal: aMinuteAgo}
	f.runPass()
	must.Equal(t, f.State().UnsettledClusterCount(), failingClusters)
	return f
}

func (f *massFailure) runPass() {
	for round := f.core.NextRound(f.View(), leader.Round{}); len(round.Commands) > 0; {
		f.Must(f.t, round.Commands...)
		round.Accepted = true
		round = f.core.NextRound(f.View(), round)
	}
}

func (f *massFailure) failAction(action *cluster.Action) {
	f.Must(f.t, cluster.ActionResult{Action: action.ID, Executor: "w1", Outcome: cluster.OutcomeUnknown})
}

// After each pass, an evaluation of all clusters must find nothing left to decide.
func TestPassMatchesFullEvaluation(t *testing.T) {
	f, random := newMassFailure(t), rand.New(rand.NewPCG(1, 2))
	for step := range 400 {
		c := f.State().Cluster(fmt.Sprint("c", random.IntN(failingClusters)))
		switch choice, pending := random.IntN(10), f.State().PendingActions(); {
		case choice == 0:
			f.Advance(time.Second)
		case choice == 1 && c.PendingFence == nil:
			f.ExpireLease(t, c.PrimaryLease)
		case choice < 5 && len(pending) > 0:
			f.failAction(pending[random.IntN(len(pending))])
		default:
			item := host.Observation{Kind: host.SignalReach, Host: c.Spec.Members[step%2].Host, Down: choice < 9}
			for _, name := range f.View().Voters {
				f.Must(t, host.Observe{Witness: name, Items: []host.Observation{item}})
			}
		}
		if random.IntN(3) == 0 {
			f.core.NextRound(f.View(), leader.Round{}) // The commands of this round are lost.
		}
		f.runPass()
		must.Equal(t, witness.Decide(f.View()), nil, step)
	}
}

func TestPassSkipsUnchangedClusters(t *testing.T) {
	f, evaluations := newMassFailure(t), 0
	f.core.Isolate = func(part func()) { evaluations++; part() }
	f.ExpireLease(t, 1)
	f.runPass()
	must.Equal(t, len(f.State().PendingActions()), 1)
	must.Equal(t, evaluations < failingClusters/10, true, evaluations)
}

func TestFirstPowerOffPrecedesRetries(t *testing.T) {
	f := newMassFailure(t)
	for id := range int64(failingClusters - 1) {
		f.ExpireLease(t, id+1)
	}
	f.runPass()
	for _, action := range f.State().PendingActions() {
		f.failAction(action)
	}
	f.Advance(cluster.FenceBackoff(1))
	f.ExpireLease(t, failingClusters)
	f.Must(t, f.core.NextRound(f.View(), leader.Round{}).Commands...)
	isForLastCluster := func(a *cluster.Action) bool { return a.Cluster == "c99" }
	must.Equal(t, slices.ContainsFunc(f.State().PendingActions(), isForLastCluster), true)
}
