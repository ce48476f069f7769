package leader

import (
	"testing"
	"testing/synctest"
	"time"

	"quorate/witness"
	"quorate/witness/kv"
	"quorate/witness/sim"
)

type punctual struct {
	witness.Node
	asked int
}

func (p *punctual) SinceRenewal(int64) (time.Duration, bool) { p.asked++; return 0, true }

// An entry makes the leader look at its own cluster, and a site that fails is decided in few rounds.
func TestLoopOfAThousand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, v := new(punctual), witness.View{State: witness.New(), Voters: []string{"w1"}, Alive: []string{"w1"}}
		apply := func(cmds ...witness.Command) {
			for _, cmd := range cmds {
				var res witness.Result
				if v.State, res, _ = v.State.Apply(witness.Entry{Index: v.State.Index + 1, Term: 1, Cmd: cmd}); res.Err != nil {
					t.Fatal(res.Err)
				}
			}
		}
		apply(sim.Many(1000)...)
		l := &Loop{Node: node}
		for range 100 {
			l.due(t.Context(), v)
			apply(witness.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte("/service/c7/status"), Value: []byte(`{"optime":1}`)})})
			time.Sleep(tick)
		}
		if node.asked < 1000 || node.asked > 1100 {
			t.Errorf("%d looks at a cluster", node.asked)
		}
		for id := range int64(300) {
			apply(witness.LeaseRevoke{ID: id + 1})
		}
		for range 5 {
			for _, plan := range witness.DecideSome(v, maxPlans) {
				apply(witness.PlanCmd{Plan: *plan})
			}
		}
		if n := len(v.State.PendingActions()); n != 300 {
			t.Errorf("%d power-offs are planned; %s", n, witness.Judge(v, "c1").Sentence)
		}
	})
}
