package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

func single(t *testing.T, edits ...func(*cluster.ClusterSpec)) *world {
	w := open(t, spec("job", "ab", edits...))
	w.asks("job/a", ready, "holds")
	w.asks("job/b", ready, "does not accept writes yet")
	w.renews("job/a", serving, api.LeaseActionServe)
	return w
}

func TestNobodyBeforeTheProof(t *testing.T) {
	w := single(t)
	old := w.said("job/a", serving)
	w.silent("job/a")
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseEnded, old)
	anew := w.said("job/a", ready)
	anew.Acquire = true
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseTaken, anew)
	w.Must(w.release("job/a", ready)) // of a session that never held it
	w.decide(cluster.OutcomeUnknown)
	w.asks("job/b", ready, "not confirmed to have stopped yet")
	w.stands("job", "a", "fence confirm-off a")
	w.wait(time.Minute)
	w.decide(cluster.OutcomeConfirmed)
	w.asks("job/b", ready, "holds")
	w.ExpectEvent("promoted", "epoch 2")
}

func TestTheHoldersWordSparesItsHost(t *testing.T) {
	w := single(t, func(c *cluster.ClusterSpec) { c.GracePeriod = entry.Duration(5 * time.Second) })
	late := w.release("job/a", ready)
	w.silent("job/a")
	w.decide(cluster.OutcomeConfirmed)
	w.stands("job", "a", "grace")
	w.Must(late)
	w.asks("job/a", ready, "holds")
	w.Must(late)
	w.stands("job", "a", "")
}

func TestAHolderThatIsNotWell(t *testing.T) {
	w, unwell := single(t), lease.MemberReport{Primary: true, Reason: "its disk is full"}
	w.renews("job/a", unwell, api.LeaseActionRelease)
	late := w.said("job/b", ready)
	late.Acquire = true
	w.silent("job/b")
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseEnded, late)
	w.renews("job/a", unwell, api.LeaseActionServe)
	w.stands("job", "a", "its disk is full")
}

func TestNoPowerOffThatHelpsNobody(t *testing.T) {
	w := single(t)
	b := w.said("job/b", ready).Session
	l, _ := w.State().KV.Lease(b)
	w.Must(cluster.LeaseCheckpoint{Term: w.Term(), Remaining: []cluster.RemainingTTL{{ID: b, Epoch: l.Epoch, RemainingMS: 2000}}})
	w.loses("job/a")
	w.stands("job", "a", "its lease renewal is overdue too")
	w.silent("job/b")
	w.asks("job/b", ready, "not confirmed to have stopped yet")
	w.decide(cluster.OutcomeConfirmed)
	w.stands("job", "a", "to report that it has stopped")
	w.wait(ttl)
	w.decide(cluster.OutcomeConfirmed)
	w.stands("job", "", "b can be promoted")
}

func TestReleaseAfterTheWatchdog(t *testing.T) {
	self := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }
	defaults := func(c *cluster.ClusterSpec) { c.AcceptedEvidence = nil }
	for name, policy := range map[string]func(*cluster.ClusterSpec){"self": self, "defaults, with a device that hangs": defaults} {
		t.Run(name, func(t *testing.T) {
			w := single(t, policy)
			w.silent("job/a")
			w.wait(5*time.Second - time.Millisecond)
			w.decide("")
			release := []cluster.PlannedAction{{Kind: cluster.ActionRelease, Evidence: host.EvidenceSelfFenced}}
			plan := cluster.Decision{Cluster: "job", ClusterVersion: w.State().Cluster("job").Version, Epoch: 1, Actions: release}
			w.ExpectRejected(cluster.DecisionCmd{Decision: plan}, "has to wait another 1ms")
			w.wait(time.Millisecond)
			w.decide("")
			w.ExpectEvent("released", "self-fenced")
			if name == "self" {
				w.asks("job/b", lease.MemberReport{Ready: true, SelfFencing: api.SelfFencingSoftware}, "requires a hardware watchdog")
			}
			w.asks("job/b", ready, "holds")
		})
	}
	w := single(t, self)
	w.renews("job/a", lease.MemberReport{Ready: true, Primary: true}, api.LeaseActionServe)
	w.silent("job/a")
	w.wait(time.Hour)
	w.decide("")
	w.stands("job", "a", "did not have the self-fencing (such as a watchdog) that job requires")
}

func TestTheSoftwareGuardIsAnAssumption(t *testing.T) {
	software := lease.MemberReport{Ready: true, Primary: true, SelfFencing: api.SelfFencingSoftware, SelfFencingTimeout: 4}
	for _, accepted := range []string{"", "software"} {
		w := single(t, func(c *cluster.ClusterSpec) {
			c.AcceptedEvidence = nil
			c.SelfFencing = accepted
		})
		w.renews("job/a", software, api.LeaseActionServe)
		w.silent("job/a")
		w.wait(time.Minute)
		w.decide(cluster.OutcomeUnknown)
		if accepted == "" {
			w.asks("job/b", ready, "not confirmed to have stopped yet")
			continue
		}
		if release := w.State().Cluster("job").LastRelease; release == nil || release.Evidence != host.EvidenceAssumed {
			t.Errorf("the release is %+v, want the grade assumed", release)
		}
		w.asks("job/b", ready, "holds")
	}
}

func TestWhoHasReceivedMost(t *testing.T) {
	w := database(t, "abc", "")
	w.loses("db/a")
	w.asks("db/b", at(11, 0, 0), "read before the last primary (epoch 1) lost its role")
	w.asks("db/b", at(11, 0, 1), "c has not reported its final replication position")
	w.renews("db/c", at(12, 0, 1), api.LeaseActionAcquire)
	w.asks("db/b", at(11, 0, 1), "its replication position is h:11, but c had reached h:12")
	w.silent("db/c") // its server starts again, and has forgotten what it had not applied
	w.asks("db/c", at(11, 0, 1), "from h:12")
	w.wait(time.Hour)
	w.stands("db", "", "--override lease.behind")
	if r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b"}); r.Status != cluster.StatusRefused {
		t.Errorf("without the override: %+v", r)
	}
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind}})
	w.asks("db/b", at(11, 0, 1), "holds")
	if r = w.State().Request(r.ID); r.Status != cluster.StatusDone {
		t.Errorf("with it: %+v", r)
	}
}

func TestAnOlderCopyThatComesBackAlone(t *testing.T) {
	w := database(t, "ab", "")
	w.loses("db/a")
	w.asks("db/b", at(10, 0, 1), "holds")
	gone := w.release("db/b", lease.MemberReport{})
	gone.Leave = true
	w.Must(gone)
	forked := at(99, 0, 2)
	forked.LostWrites = "rows 11 to 99"
	w.asks("db/a", forked, "it has not yet replicated from the latest primary b (epoch 2)")
	w.ExpectEvent("data-lost", "rows 11 to 99")
}

func TestAnEpochThatWasNotUsed(t *testing.T) {
	w := database(t, "abc", "")
	w.loses("db/a")
	w.renews("db/c", at(10, 0, 1), api.LeaseActionAcquire)
	w.asks("db/b", at(10, 0, 1), "holds")
	failed := w.release("db/b", lease.MemberReport{Reason: "it cannot be promoted"})
	failed.Unused = true
	w.Must(failed)
	w.asks("db/c", at(10, 0, 2), "holds")
}

func TestAlone(t *testing.T) {
	w := database(t, "ab", api.ModeSync, func(c *cluster.ClusterSpec) { c.Approval = cluster.ApprovalOverrides })
	w.renews("db/a", writing(10, api.ModeAlone, 2), api.LeaseActionServe)
	w.renews("db/a", writing(10, api.ModeSync, 1), api.LeaseActionServe) // late
	w.renews("db/a", writing(10, "", 3), api.LeaseActionServe)
	w.loses("db/a")
	w.stands("db", "a", "a acknowledged writes without a replica")
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "b", Override: []string{cluster.RuleBehind}})
	w.stands("db", "a", "")
	w.Must(cluster.Approve{Request: r.ID, By: "bob", Reason: "agreed"})
	w.decide(cluster.OutcomeConfirmed)
	w.wait(ttl)
	w.decide(cluster.OutcomeConfirmed)
	w.asks("db/b", at(10, 0, 1), "holds")
}

// Found by TestSchedules.
func TestAReplicaThatNeverSaidThatItFollows(t *testing.T) {
	w := open(t, spec("db", "abc"))
	w.asks("db/b", at(0, 0, 0), "")
	w.asks("db/c", at(0, 0, 0), "")
	w.asks("db/a", at(0, 0, 0), "holds")
	w.renews("db/a", writing(10, api.ModeSync, 1), api.LeaseActionServe)
	w.renews("db/b", at(10, 1, 0), api.LeaseActionFollow)
	w.silent("db/c")
	w.loses("db/a")
	w.stands("db", "a", "c has not reported its position, and may be")
	w.asks("db/c", at(11, 0, 0), "")
	w.stands("db", "a", "its replication position is h:10, but c is at h:11")
}

func TestMaxLag(t *testing.T) {
	w := database(t, "ab", "", func(c *cluster.ClusterSpec) { c.MaxLag = 5 })
	w.Must(lease.PositionBatch{Items: []lease.MemberUpdate{w.said("db/a", writing(16, "", 1))}})
	w.stands("db", "a", "its replication position is 6 behind a")
}

func TestSwitchoverLosesNothing(t *testing.T) {
	w := database(t, "abc", "")
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "db", To: "c"})
	w.renews("db/a", writing(12, "", 1), api.LeaseActionServe) // c has not heard of it yet
	w.wait(ttl / 3)
	w.renews("db/a", writing(12, "", 1), api.LeaseActionRelease)
	w.Must(w.release("db/a", at(13, 0, 0)))
	w.asks("db/a", at(13, 0, 1), "c is preferred")
	w.asks("db/c", at(12, 0, 1), "a wrote up to h:13")
	w.wait(ttl)
	w.asks("db/c", at(12, 0, 1), "a wrote up to h:13")
	w.asks("db/c", at(13, 0, 1), "holds")
	if r = w.State().Request(r.ID); r.Status != cluster.StatusDone {
		t.Errorf("%+v", r)
	}
}

func TestSwitchoverThatIsIgnored(t *testing.T) {
	w := single(t)
	r := w.order(cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "job"})
	w.wait(7 * ttl)
	if w.renews("job/a", serving, api.LeaseActionServe); w.State().Request(r.ID).Status != cluster.StatusFailed {
		t.Errorf("%+v", w.State().Request(r.ID))
	}
}

func TestARunningPairMovesIn(t *testing.T) {
	w := open(t, spec("db", "ab"))
	w.asks("db/b", at(20, 0, 0), "a has not reported")
	w.asks("db/a", lease.MemberReport{MayBePrimary: true, Position: api.Position{"h": 20}}, "does not report that it is ready")
	w.asks("db/b", at(20, 0, 0), "a may be running as the primary")
	w.asks("db/a", lease.MemberReport{Ready: true, Primary: true, Position: api.Position{"empty": 0}, Seq: 1}, "b is at h:20")
	w.asks("db/b", at(20, 0, 0), "a is running as the primary")
	w.asks("db/a", writing(19, "", 1), "holds")
}

func TestAfterARestore(t *testing.T) {
	w := single(t)
	w.DoAtIndex(1<<40, w.RestoreCommand("w1"))
	w.lives["job/a"], w.lives["job/b"] = 1, 1
	w.asks("job/b", ready, "a has not reported")
	w.asks("job/a", lease.MemberReport{}, "does not report that it is ready")
	w.asks("job/b", ready, "holds")
}

func TestPreferredSite(t *testing.T) {
	w := open(t, spec("one", "ab", func(c *cluster.ClusterSpec) { c.PreferredSite = "site-a" }), spec("two", "ab", func(c *cluster.ClusterSpec) { c.PreferredSite = "site-b" }))
	w.asks("one/b", ready, "a is preferred")
	w.asks("two/b", ready, "holds")
	w.wait(ttl)
	w.asks("one/b", ready, "holds")
}

func TestAStandbyThatFlaps(t *testing.T) {
	w := single(t)
	cfg := config(spec("job", "ab"))
	cfg.Zones = []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "10.0.0.53"}}}}
	cfg.Clusters[0].Zone, w.RestartAfterEachEntry = "a.test", false
	w.Must(witness.Configure{Config: cfg})
	for i := range 500 {
		w.Must(w.said("job/b", lease.MemberReport{Ready: i%2 == 1}))
	}
	w.ExpectRejectedAs(entry.CodeRefused, "budget.answers", w.said("job/b", lease.MemberReport{}))
	w.renews("job/a", ready, api.LeaseActionServe)
}

func TestKeysAreNotForEtcd(t *testing.T) {
	w := single(t)
	w.ExpectRejectedAs(entry.CodeGuarded, "leader-key.read-only", memlog.PutTxn("/service/job/members/b", "", 0))
	w.ExpectRejected(witness.Configure{Config: config(), ConfirmedLosses: []string{"job"}}, "Stop the agents")
}

func TestFaultsOfADeclaration(t *testing.T) {
	memlog.ExpectValidationErrors(t, config(
		spec("one", "ab", func(c *cluster.ClusterSpec) {
			c.TTL, c.FastFailover, c.PreferredSite, c.SelfFencing, c.ColocationGroup = entry.Duration(time.Second), "quick", "site-c", "software", "g"
		}),
		spec("two", "bc", func(c *cluster.ClusterSpec) { c.FenceLimit, c.ColocationGroup = 1, "g" }),
		spec("pg", "c", func(c *cluster.ClusterSpec) { c.Kind, c.MaxLag = "patroni", 1 }),
	), "whole seconds", "quick", "no member", "same hosts", "same fencing policy", "max_lag does not apply", "would also stop the other")
}
