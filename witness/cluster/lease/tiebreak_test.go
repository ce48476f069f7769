package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
)

// component returns a report in the history h.
func component(state api.ComponentState, seqno uint64, claim, answers string) lease.Component {
	return lease.Component{State: state, History: "h", Seqno: seqno, Claim: claim, Answers: answers}
}

// expectVote sends a member's report, and requires that owner then has the deciding vote.
func (env *testEnv) expectVote(member string, own lease.Component, owner string) {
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
	env.expectPrimary("db", "a", "may still be accepting writes, separately from the other Galera node")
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
	env.expectVote("b", lease.Component{State: api.ComponentPaired, Unsafe: "pc.weight"}, "")
	env.expectPrimary("db", "a", "pc.weight")
	env.expectVote("b", lease.Component{State: api.ComponentUnknown}, "")
	env.expectVote("a", component(api.ComponentWaiting, 10, "a1", ""), "")
}

func TestBootstrapRequiresNewestData(t *testing.T) {
	for name, test := range map[string]struct {
		own   uint64
		peer  lease.Component
		owner string
	}{
		"newest":        {15, component(api.ComponentInactive, 14, "a1", "b1"), "b"},
		"equal":         {15, component(api.ComponentInactive, 15, "a1", "b1"), "b"},
		"behind":        {15, component(api.ComponentInactive, 16, "a1", "b1"), ""},
		"old report":    {15, component(api.ComponentInactive, 14, "a1", "b0"), ""},
		"starting":      {15, component(api.ComponentUnknown, 14, "", "b1"), ""},
		"both restored": {9, component(api.ComponentInactive, 8, "a1", "b1"), ""},
		"no position":   {15, lease.Component{State: api.ComponentInactive, Answers: "b1"}, ""},
		"other history": {15, lease.Component{State: api.ComponentInactive, History: "x", Answers: "b1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			env := newMultiPrimary(t)
			env.expectVote("a", test.peer, "")
			env.expectVote("b", component(api.ComponentInactive, test.own, "b1", ""), test.owner)
		})
	}
}

func TestNoDataLossIsAdvisedWithoutPositions(t *testing.T) {
	env := newMultiPrimary(t)
	env.expireSessions("db/a")
	env.runDecisions("")
	env.expectVote("b", lease.Component{State: api.ComponentInactive, Claim: "b1", Answers: "a1"}, "")
	env.expectVote("a", lease.Component{State: api.ComponentInactive, Claim: "a1", Answers: "b1"}, "")
	advice := fmt.Sprint(env.View().Clusters().Remediation("db"))
	if strings.Contains(advice, cluster.RuleBehind) || !strings.Contains(advice, "position of b is unknown") {
		t.Errorf("the advice is %s", advice)
	}
}

func TestStorageFenceAllowsNoForcedBootstrap(t *testing.T) {
	env := newMultiPrimary(t)
	env.MustApply(witness.Configure{Config: newCephConfig(leaseSpec("db", "ab", onCeph))})
	env.fencePrimaryFromCeph()
	stale := component(api.ComponentInactive, 15, "b1", "")
	env.expectVote("b", stale, "")
	env.submitRequest(cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind},
	})
	env.expectVote("b", stale, "")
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

// The agent starts its server to join a member that is alone, which overwrites the server's data.
func TestManualBootstrapWithOtherDataIsNotJoined(t *testing.T) {
	for name, own := range map[string]lease.Component{
		"reinstalled": {State: api.ComponentAlone, History: "empty", Seqno: 1, Claim: "a2"},
		"old backup":  component(api.ComponentAlone, 5, "a2", ""),
	} {
		t.Run(name, func(t *testing.T) {
			env := newMultiPrimary(t)
			env.expectVote("a", component(api.ComponentAlone, 20, "a1", ""), "a")
			env.expectVote("b", component(api.ComponentInactive, 19, "b1", ""), "a")
			env.releaseMultiPrimary()
			env.expectVote("a", own, "a")
			if got := env.responseTo(env.newUpdate("db/b", ready)).Tiebreak.Peer; got.State == api.ComponentAlone {
				t.Errorf("b would join %+v", got)
			}
			env.expectPrimary("db", "", "bootstrapped manually")

			// An operator accepts that data by starting the other server.
			joined := lease.Component{State: api.ComponentPaired, History: own.History, Seqno: 6, Returned: "a2"}
			env.expectVote("a", joined, "")
			joined.Returned = ""
			env.expectVote("b", joined, "")
			env.expectVote("a", joined, "")
			env.expectPrimary("db", "a", "")
		})
	}
}

// releaseMultiPrimary makes member a release the lease, because its server has stopped.
func (env *testEnv) releaseMultiPrimary() {
	env.MustApply(env.newRelease("db/a", lease.MemberReport{Component: lease.Component{State: api.ComponentInactive}}))
}

func TestSecondPrimaryComponentGetsNoClients(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("a", component(api.ComponentAlone, 20, "a1", ""), "a")
	env.expectVote("b", component(api.ComponentAlone, 20, "b1", ""), "a")
	passes := lease.Kind{}.HealthCheckFilter(&env.State().Registry, env.State().Cluster("db"), "read-write")
	if !passes("a") || passes("b") {
		t.Errorf("a passes: %v, b passes: %v", passes("a"), passes("b"))
	}
}

// Without the vote, a would stop if b failed during its state transfer.
func TestVoteMovesAfterOwnerShutsDown(t *testing.T) {
	env := newMultiPrimary(t)
	env.expectVote("b", component(api.ComponentAlone, 20, "b1", ""), "b")
	alone := component(api.ComponentAlone, 40, "a1", "")
	env.expectVote("b", component(api.ComponentInactive, 39, "b2", "an older claim"), "b")
	env.expectVote("a", alone, "b")
	env.expectVote("b", component(api.ComponentInactive, 39, "b2", "a1"), "b")
	env.expectVote("a", alone, "a")
}

func TestReplacedMemberMustBeVerified(t *testing.T) {
	env := newMultiPrimary(t)
	env.expireSessions("db/b")
	env.MustApply(witness.Configure{Config: newConfig(leaseSpec("db", "ab", func(c *cluster.ClusterSpec) {
		c.Fencing = cluster.FencingSelf
		c.Members[1].Host = "c"
	}))})
	env.expectVote("a", component(api.ComponentWaiting, 30, "a1", ""), "")
}

func TestForecastForLossOfCoPrimary(t *testing.T) {
	env := newMultiPrimary(t)
	expectStop := func(want bool) {
		t.Helper()
		predictor := forecast.NewPredictor(env.View(), env.State().Cluster("db"), nil, nil)
		got := predictor.Predict(cluster.Failure{Hosts: []string{"b"}})
		if (got.Outcome == forecast.OutcomeStops) != want {
			t.Errorf("got %+v, want a stop: %v", got, want)
		}
	}
	expectStop(false)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "")
	env.advanceTime(2 * time.Second)
	env.expectVote("b", component(api.ComponentWaiting, 10, "b1", ""), "b")
	expectStop(true)
	env.expectVote("a", component(api.ComponentAlone, 20, "a1", ""), "b")
	expectStop(false)
}
