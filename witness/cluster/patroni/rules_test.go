package patroni_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

// setSilence records that the Raft leader has seen no renewal of a lease for the given time.
func setSilence(sc *scenario.Scenario, id int64, silence time.Duration) {
	lease, _ := sc.State().KV.Lease(id)
	checkpoint := cluster.RemainingTTL{ID: id, Epoch: lease.Epoch}
	if silence > 0 {
		checkpoint.RemainingMS = lease.TTL*1000 - silence.Milliseconds()
	}
	sc.MustApply(cluster.LeaseCheckpoint{Term: sc.Term(), Remaining: []cluster.RemainingTTL{checkpoint}})
}

func unreachable(host string) string {
	return "\nobserve w1 reach " + host + " down\nobserve w2 reach " + host + " down"
}

// Overloaded witnesses can expire a lease before they have reported a single failed probe.
func TestReplicasThatDoNotRenew(t *testing.T) {
	const overdue = 26 * time.Second
	tests := []struct {
		name     string
		signals  string
		pg2, pg3 time.Duration
		wantRule string
	}{
		{"no probe has failed", "", overdue, overdue, "candidate.connected"},
		{
			"lost sessions are not reported yet", unreachable("h1") + unreachable("h2") + unreachable("h3"),
			overdue, overdue, "candidate.connected",
		},
		{"one replica renews", "", overdue, 0, "failover.fence"},
		{"one replica is slightly late", "", overdue, 12 * time.Second, "failover.fence"},
		{"only the primary is unreachable", unreachable("h1"), overdue, overdue, "failover.fence"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			sc := scenario.Play(t, threeMemberScenario+test.signals)
			decide := func(wantRule string) {
				t.Helper()
				if got := sc.Run("decide"); !strings.Contains(got, "decides ["+wantRule+"]") {
					t.Fatalf("want the rule %s, got:\n%s", wantRule, got)
				}
			}
			setSilence(sc, 2, test.pg2)
			setSilence(sc, 3, test.pg3)
			sc.Run("expire 1")
			decide(test.wantRule)
			if test.wantRule == "failover.fence" {
				return
			}
			setSilence(sc, 2, 0)
			decide(cluster.RuleSettle)
			sc.Run("wait 14s")
			decide("failover.fence")
		})
	}
}

// A healthy replica can skip one renewal. That must neither raise an alert nor add the settle time.
func TestFailoverContinuesAtTheNextRenewal(t *testing.T) {
	for loopWait, silence := range map[string]time.Duration{"10": 15 * time.Second, "15": 11250 * time.Millisecond} {
		sc := scenario.Play(t, threeMemberScenario)
		sc.MustApply(memlog.PutTxn("/service/pg/config", `{"ttl":30,"loop_wait":`+loopWait+"}", 0))
		setSilence(sc, 2, silence)
		setSilence(sc, 3, silence)
		must.Contain(t, sc.Run("expire 1\ndecide"), "decides nothing")
		setSilence(sc, 3, 0)
		must.Contain(t, sc.Run("decide"), "decides [failover.fence]")
	}
}

// The operator must see the failed power-off, even while a replica skips a renewal.
func TestSkippedRenewalDoesNotHideABlock(t *testing.T) {
	sc := scenario.Play(t, threeMemberScenario+"\nexpire 1\ndecide\nfinished h1 unknown unknown\ndecide")
	setSilence(sc, 2, 15*time.Second)
	setSilence(sc, 3, 15*time.Second)
	must.Equal(t, witness.Evaluate(sc.View(), "pg").DecisiveRule, "fence.unconfirmed")
}
