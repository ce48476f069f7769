package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// component returns a report in the history h.
func component(state api.ComponentState, seqno uint64, claim, answers string) api.Component {
	return api.Component{State: state, History: "h", Seqno: seqno, Claim: claim, Answers: answers}
}

// expectVote sends a member's report, and requires that owner then has the deciding vote.
func (env *testEnv) expectVote(member string, own api.Component, owner string) {
	env.T.Helper()
	update := env.newUpdate("db/"+member, lease.MemberReport{
		Component: own,
		Ready:     own.State.IsPrimary(),
		Primary:   own.State.IsPrimary() && env.State().Cluster("db").Primary == member,
	})
	update.Acquire = true
	env.MustApply(update)
	if vote := lease.StateOf(env.State().Cluster("db")).Tiebreak; vote.Owner != owner {
		env.T.Fatalf("after %+v of %s, the vote is %+v, want the owner %q", own, member, vote, owner)
	}
}

// newMultiPrimary returns a pair whose component was formed at 10. Member a holds the lease.
func newMultiPrimary(t *testing.T) *testEnv {
	env := newTestEnv(t, leaseSpec("db", "ab", func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }))
	for _, member := range []string{"a", "b", "a"} {
		env.expectVote(member, component(api.ComponentPaired, 10, "", ""), "")
	}
	return env
}

func TestVoteIsExclusiveAndNeverExpires(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "")
	env.expectVote("a", component(api.ComponentWaiting, 10, "a1", ""), "a")
	env.expireAndFence("db/a")
	env.advanceTime(time.Hour)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "a")
	env.expectPrimary("db", "a", "may be committing writes alone")
}

func TestLeaseFollowsVoteWithoutFencing(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "")
	env.advanceTime(2 * time.Second)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "b")
	env.expireSessions("db/a")
	env.runDecisions("")
	env.expectVote("b", component(api.ComponentAlone, 20, "b1", ""), "b")
	env.expectPrimary("db", "b", "")
}

func TestOutdatedComponentGetsNoVote(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("b", component(api.ComponentAlone, 20, "b1", ""), "b")
	rejoined := component(api.ComponentPaired, 30, "", "")
	rejoined.Returned = "an older claim"
	env.expectVote("b", rejoined, "b")
	rejoined.Returned = "b1"
	env.expectVote("b", rejoined, "")
	env.expectVote("a", component(api.ComponentWaiting, 10, "a1", ""), "")
	env.expectVote("a", component(api.ComponentWaiting, 30, "a1", ""), "a")
}

func TestUnsafeSettingOutlastsAgentRestart(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("b", api.Component{State: api.ComponentPaired, Unsafe: "pc.weight"}, "")
	env.expectPrimary("db", "a", "pc.weight")
	env.expectVote("b", api.Component{State: api.ComponentUnknown}, "")
	env.expectVote("a", component(api.ComponentWaiting, 10, "a1", ""), "")
}

func TestBootstrapRequiresNewestData(t *testing.T) {
	for name, test := range map[string]struct {
		own   uint64
		peer  api.Component
		owner string
	}{
		"newest":        {15, component(api.ComponentInactive, 14, "a1", "b1"), "b"},
		"equal":         {15, component(api.ComponentInactive, 15, "a1", "b1"), "b"},
		"behind":        {15, component(api.ComponentInactive, 16, "a1", "b1"), ""},
		"old report":    {15, component(api.ComponentInactive, 14, "a1", "b0"), ""},
		"starting":      {15, component(api.ComponentUnknown, 14, "", "b1"), ""},
		"both restored": {9, component(api.ComponentInactive, 8, "a1", "b1"), ""},
		"no position":   {15, api.Component{State: api.ComponentInactive, Answers: "b1"}, ""},
		"other history": {15, api.Component{State: api.ComponentInactive, History: "x", Answers: "b1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			env := newMultiPrimary(t)
			env.expectVote("a", test.peer, "")
			env.expectVote("b", component(api.ComponentInactive, test.own, "b1", ""), test.owner)
		})
	}
}

func TestAcceptedLossRequiresStoppedPeer(t *testing.T) {
	env := newMultiPrimary(t)
	stale := component(api.ComponentInactive, 15, "b1", "")
	env.expireAndFence("db/a")
	env.expectVote("b", stale, "")
	env.submitRequest(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind},
	})
	env.expectVote("b", stale, "")
	env.expectVote("a", component(api.ComponentInactive, 20, "a1", "b1"), "")
	env.expectVote("b", stale, "b")
	if !lease.StateOf(env.State().Cluster("db")).Tiebreak.Forced {
		t.Error("the member was not told to begin a new history")
	}
}
