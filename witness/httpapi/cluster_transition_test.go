package httpapi_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

func (d *demo) getTransition(id uint64) adminapi.TransitionBody {
	return expectJSON[adminapi.TransitionBody](d, http.StatusOK, "GET", fmt.Sprint("/v1/clusters/demo/runs/", id), "")
}

// A failover stores the results of its rules, because they cannot be evaluated again afterward.
func TestFailoverStoresItsRuleResultsAndEvents(t *testing.T) {
	d := newDemo(t)
	d.expirePrimaryLease()
	id := d.mem.DemoCluster().CurrentTransition().ID
	d.runLeader(cluster.OutcomeUnknown, host.EvidenceUnknown, "no answer")
	held := d.getTransition(id).Transition
	must.Equal(t, held.Phase("blocked").Rule, "fence.unconfirmed")
	must.Equal(t, held.Events[len(held.Events)-1].Kind, "blocked")

	d.mem.Advance(cluster.FenceBackoff(1))
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	d.mem.Promote(t, "pg2", 2)
	d.mustApply(cluster.PrepareCluster{Cluster: "demo", State: entry.OverridePrepare, By: "ann", Reason: "later"})
	run := d.getTransition(id).Transition
	must.Equal(t,
		slices.Contains(run.Rules, api.Finding{
			Rule:    "candidate.exists",
			Verdict: health.Yes,
			Inputs:  "eligible=pg2,pg3 ineligible=[]",
			Text:    "pg2 and pg3 can take over from pg1",
		}), true, run.Rules)
	var phases, events []string
	for _, p := range run.Phases {
		phases = append(phases, fmt.Sprint(p.Name, " ", len(p.Findings) > 0))
	}
	for _, ev := range run.Events {
		events = append(events, ev.Kind)
	}
	must.Equal(t, fmt.Sprint(phases), "[lease-lost false decided false fencing-unconfirmed false blocked true "+
		"decided true fenced false released false promoted false]")
	must.Equal(t, fmt.Sprint(events), "[lease-lost planned-fence-off fence-off-unknown blocked planned-fence-off "+
		"fence-off-confirmed released promoted]")
	d.expectStatus(http.StatusNotFound, "GET", "/v1/clusters/demo/runs/1", "")

	// After ten more transitions, the list has the newest ones, and the first one has lost its
	// rules.
	for i := range 10 {
		giveUp := kv.DeleteTxn(kv.DeleteRequest{Key: []byte("/service/demo/leader")})
		giveUp.Compare = []kv.Compare{
			{Key: []byte("/service/demo/leader"), Target: kv.CompareValue, Value: []byte(d.mem.DemoCluster().Primary)},
		}
		d.mustApply(cluster.Txn{Req: giveUp})
		d.mem.Promote(t, []string{"pg3", "pg2"}[i%2], int64(3-i%2))
		must.Equal(t, len(d.getTransition(id).Transition.Rules) > 0, i < 9, i)
	}
	runs, all := expectJSON[api.TransitionList](d, http.StatusOK, "GET", "/v1/runs?limit=3", "").Transitions,
		d.mem.DemoCluster().Transitions
	must.Equal(t, fmt.Sprint(len(runs), runs[0].ID, runs[2].ID), fmt.Sprint(3, all[10].ID, all[8].ID))
}
