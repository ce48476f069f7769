package forecast_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// enableSynchronousMode turns synchronous_mode on, with the given standbys.
func enableSynchronousMode(l *memlog.Log, standbys string) *memlog.Log {
	l.MustApply(memlog.PutDemoKey("config", `{"synchronous_mode":true}`, 0),
		memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"`+standbys+`"}`, 0))
	return l
}

// quorumCommit lets either of two standbys acknowledge a commit. The named standbys respond to the
// probes of the witnesses.
func quorumCommit(l *memlog.Log, answering ...string) *memlog.Log {
	l.MustApply(memlog.PutDemoKey("config", `{"synchronous_mode":"quorum"}`, 0),
		memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2,pg3","quorum":1}`, 0))
	for _, member := range answering {
		l.MustApply(cluster.MemberProbe{
			Witness: "w1",
			Cluster: "demo",
			Epoch:   l.DemoCluster().Epoch,
			Member:  member,
			Finding: cluster.ProbeAnswered,
		})
	}
	return l
}

// armWatchdog gives pg1 a confirmed watchdog.
func armWatchdog(l *memlog.Log) *memlog.Log {
	l.MustApply(memlog.PutDemoKey("members/pg1",
		`{"role":"primary","state":"running","tags":{"quorate_watchdog":{"mode":"required"}}}`, 1))
	l.Advance(time.Minute)
	l.MustApply(patroni.ConfirmWatchdogs{
		Items: []patroni.WatchdogRef{{Cluster: "demo", Index: patroni.StateOf(l.DemoCluster()).Watchdog.Index}},
	})
	return l
}

func assumeLeaseExpiry(c *cluster.ClusterSpec) {
	c.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
}

func TestScenariosWithOtherEvidence(t *testing.T) {
	spread := func(edit func(*cluster.ClusterSpec), cmds ...entry.Command) *memlog.Log {
		return assignSites(newDemo(t, edit, cmds...), "abc", "abc")
	}
	noDevices := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingSelf }
	switchedOff := enableSynchronousMode(armWatchdog(spread(nil, deviceTested)), "pg2")
	switchedOff.MustApply(memlog.PutDemoKey("config", `{}`, 0))
	for _, c := range []struct {
		name   string
		log    *memlog.Log
		health string
		want   string
	}{
		{"only a BMC", spread(nil, deviceTested), "partial manual-failover", "host-and-bmc: manual, site: manual."},
		{
			"a synchronous standby",
			enableSynchronousMode(spread(nil, deviceTested), "pg2"),
			"protected ready",
			"host-and-bmc: automatic sync-replication, site: automatic sync-replication.",
		},
		{
			"a watchdog",
			armWatchdog(spread(nil, deviceTested)),
			"protected ready",
			"host: automatic observed-off, host-and-bmc: automatic self-fenced, site: automatic self-fenced.",
		},
		{
			"quorum commit",
			quorumCommit(spread(nil, deviceTested, putReplica(3, 5000, "")), "pg2", "pg3"),
			"protected ready",
			"site: automatic sync-replication.",
		},
		{
			"quorum commit behind a firewall",
			quorumCommit(spread(nil, deviceTested, putReplica(3, 5000, "")), "pg2"),
			"partial replica-api-unreachable",
			"site: unknown.",
		},
		{
			"no fence devices",
			enableSynchronousMode(spread(noDevices), "pg2"),
			"protected ready",
			"host: automatic sync-replication,",
		},
		{
			"no fence devices and no evidence",
			spread(noDevices),
			"unprotected no-device",
			"host: manual, host-and-bmc: manual, site: manual.",
		},
		{
			"an untested device",
			enableSynchronousMode(spread(nil), "pg2"),
			"partial untested-device",
			"host: automatic sync-replication,",
		},
		{
			"a broken device",
			enableSynchronousMode(spread(nil, deviceTested, deviceBroken), "pg2"),
			"partial fence-unavailable",
			"host: automatic sync-replication,",
		},
		{
			"an assumption", spread(assumeLeaseExpiry, deviceTested), "partial assumed",
			"site: automatic assumed assumption.",
		},
		{
			"no sites",
			enableSynchronousMode(newDemo(t, nil, deviceTested), "pg2"),
			"partial unknown-site",
			"site: unknown.",
		},
		{
			"two witnesses at the site",
			enableSynchronousMode(assignSites(newDemo(t, nil, deviceTested), "abc", "aab"), "pg2"),
			"partial quorum-at-one-site",
			"site: manual.",
		},
		{
			"the synchronous standby is at the site",
			enableSynchronousMode(assignSites(newDemo(t, nil, deviceTested), "aac", "abc"), "pg2"),
			"partial manual-failover",
			"no member outside the failed site",
		},
		{"synchronous_mode was switched off", switchedOff, "partial evidence-lost", "site: automatic self-fenced."},
	} {
		t.Run(c.name, func(t *testing.T) {
			h := c.log.View().Health("demo")
			must.Equal(t, fmt.Sprint(h.Status, " ", h.Cause), c.health, h.Reason)
			must.Equal(t, len(h.NextSteps) == 0, h.Status == health.Protected, "advice:", h.NextSteps)
			must.Contain(t, describeOutcomes(c.log.View()), c.want)
		})
	}
}

// A starved witness can delay a failover without limit, so no cluster is protected meanwhile.
func TestStarvedWitnessesProtectNoCluster(t *testing.T) {
	protected := enableSynchronousMode(assignSites(newDemo(t, nil, deviceTested), "abc", "abc"), "pg2")
	partial := assignSites(newDemo(t, nil, deviceTested), "abc", "abc")
	for want, starvation := range map[string]host.Starvation{
		"witness w3 was":           {Witnesses: []string{"w3"}},
		"witness w2 was":           {Leader: "w2"}, // The leader has been replaced.
		"witnesses w1 and w2 were": {Witnesses: []string{"w2", "w1"}, Leader: "w1"},
	} {
		for l, cause := range map[*memlog.Log]string{protected: "witness-cpu-starved", partial: "manual-failover"} {
			v := l.View()
			v.Starvation = starvation
			h := v.Health("demo")
			must.Equal(t, fmt.Sprint(h.Status, " ", h.Cause), "partial "+cause, h.Reason)
			must.Equal(t, len(h.NextSteps) > 0, true)

			witnesses := v.WitnessHealth()
			must.Equal(t, witnesses.Status, health.Partial)
			must.Contain(t, witnesses.Reason, "3 of 3 witnesses are up")
			must.Contain(t, health.Overall(witnesses, []health.Health{h}).Reason, want, "short of CPU time")

			f := forecast.Compute(v, l.DemoCluster(), nil)
			must.Contain(t, strings.Join(f.Warnings, "\n"), want, "short of CPU time")
			must.NoError(t, compareWithHealth(h, f))
		}
	}
}

func TestWarningAboutSynchronousStandbys(t *testing.T) {
	warnings := func(standbys string) string {
		l := enableSynchronousMode(assignSites(newDemo(t, nil, putReplica(3, 5000, "")), "aac", "abc"), standbys)
		return strings.Join(forecast.Compute(l.View(), l.DemoCluster(), nil).Warnings, "\n")
	}
	must.Contain(t, warnings("pg2"), "site a", "all its synchronous standbys (pg2)")
	must.Equal(t, warnings("pg3"), "")
	must.Equal(t, warnings("pg2,pg3"), "")
}

// compareWithHealth returns an error if the scenario outcomes in a health status contradict the
// forecast.
func compareWithHealth(h health.Health, f forecast.Forecast) error {
	for i, outcome := range h.Scenarios.Outcomes() {
		s, want := f.Scenarios[i], string(outcome)
		if outcome.IsAutomatic() {
			want = forecast.Automatic
		}
		// Verified evidence may be available even if an untested device is faster.
		unlabelled := s.Assumption && outcome != health.OutcomeAssumed
		overstated := h.Status == health.Protected && (s.Assumption || s.Untested)
		if s.Outcome != want || unlabelled || overstated {
			return fmt.Errorf("%s is %s in the health status (%s: %s), but the trial returned %+v",
				s.ID, outcome, h.Status, h.Reason, s)
		}
	}
	return nil
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// randomPatroni returns a Patroni cluster with random fencing, replication and watchdog settings.
func randomPatroni(t *testing.T, r *rand.Rand) *memlog.Log {
	l := newDemo(t, func(c *cluster.ClusterSpec) {
		c.Fencing = pick(r, "", "", "", cluster.FencingSelf, cluster.FencingNone)
		if c.Fencing != cluster.FencingNone {
			c.FastFailover = pick(r, "", "", cluster.FastFailoverOff)
			c.OnUnconfirmedFencing = pick(r, "", "", cluster.UnconfirmedLeaseExpiry)
		}
	}, pick(r, putReplica(3, 5000, ""), putReplica(3, 5000, ""), putReplica(3, 5000, `"nofailover":true`)))
	switch r.IntN(4) {
	case 0:
		enableSynchronousMode(l, pick(r, "pg2", "pg3", "pg2,pg3"))
	case 1:
		for _, n := range []int64{2, 3} {
			l.MustApply(memlog.PutDemoKey(fmt.Sprint("members/pg", n),
				`{"role":"replica","state":"running","xlog_location":5000,"version":"4.1.0"}`, n))
		}
		l.MustApply(memlog.PutDemoKey("config", `{"synchronous_mode":"quorum"}`, 0),
			memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2,pg3","quorum":1}`, 0))
	}
	if r.IntN(3) == 0 {
		armWatchdog(l)
	}
	return l
}

// randomLease returns a lease cluster with random fencing, self-fencing and replication settings.
func randomLease(t *testing.T, r *rand.Rand) *memlog.Log {
	l := newDemo(t, nil)
	cfg := l.Config()
	spec := cluster.ClusterSpec{Name: "pair", Kind: lease.Name, Members: cfg.Clusters[0].Members}
	spec.SelfFencing = pick(r, "", "", string(api.SelfFencingSoftware))
	spec.Fencing = pick(r, "", "", cluster.FencingSelf)
	cfg.Clusters = []cluster.ClusterSpec{spec}
	l = memlog.NewBootstrapped(t)
	l.SetVoters("w1", "w2", "w3")
	l.SetAlive("w1", "w2", "w3")
	l.MustApply(witness.Configure{Config: cfg}, observationFrom("w1", host.Observation{
		Kind:   host.SignalFence,
		Device: "bmc",
	}))
	guard := pick(r, api.SelfFencingWatchdog, api.SelfFencingSoftware)
	mode := pick(r, "", api.ModeSync)
	primary := lease.MemberReport{Ready: true, Primary: true, SelfFencing: guard, SelfFencingTimeout: 5}
	l.Do(lease.MemberUpdate{Lease: "pair", Member: "pg1", Session: 10, Acquire: true, Report: primary})
	primary.Position = api.Position{"history": 1}
	l.Do(lease.MemberUpdate{Lease: "pair", Member: "pg1", Session: 10, Report: primary})
	standby := lease.MemberReport{
		Ready:              true,
		Follows:            1,
		Position:           primary.Position,
		SelfFencing:        guard,
		SelfFencingTimeout: 5,
	}
	for i, m := range spec.Members[1:] {
		l.Do(lease.MemberUpdate{Lease: "pair", Member: m.Name, Session: int64(11 + i), Acquire: true, Report: standby})
	}
	primary.Mode = mode
	primary.Seq = 1
	l.Do(lease.MemberUpdate{Lease: "pair", Member: "pg1", Session: 10, Report: primary})
	l.Advance(time.Minute)
	l.MustApply(observationFrom("w1", host.Observation{Kind: host.SignalSession}))
	return l
}

// TestHealthAgreesWithTrials compares the cheap assessment behind the health status with the
// trials, which run the real decision rules.
func TestHealthAgreesWithTrials(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		l := pick(r, randomPatroni, randomPatroni, randomLease)(t, r)
		assignSites(l, pick(r, "abc", "abc", "aac", "aba", "aaa", "a-c", "---"),
			pick(r, "abc", "abc", "cba", "aab", "ab-", "bbc"))
		if r.IntN(3) == 0 {
			addPDU(l, pick(r, "", "c"))
		}
		l.MustApply(pick(r, nil, []entry.Command{deviceTested}, []entry.Command{deviceTested},
			[]entry.Command{deviceTested, deviceBroken})...)
		if r.IntN(8) == 0 {
			l.SetAlive("w1", "w2")
		}
		v := l.View()
		c := v.State.Cluster(v.State.Config.Clusters[0].Name)
		h := v.Health(c.Name)
		if h.Scenarios == (health.ScenarioOutcomes{}) {
			continue
		}
		if err := compareWithHealth(h, forecast.Compute(v, c, nil)); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		allVerified := !slices.ContainsFunc(h.Scenarios.Outcomes(), func(o health.Outcome) bool {
			return o != health.OutcomeAutomatic
		})
		if h.Status == health.Protected && !allVerified {
			t.Errorf("seed %d: protected with %v", seed, h.Scenarios)
		}
		seen[c.Spec.Kind+" "+h.Cause]++
	}
	for _, kind := range []string{"patroni", "lease"} {
		for _, cause := range []string{
			health.CauseReady, health.CauseManualFailover, health.CauseAssumed, health.CauseQuorumAtOneSite,
		} {
			must.Equal(t, seen[kind+" "+cause] > 0, true, "no case of", kind, cause, seen)
		}
	}
}

func TestNoManualFailoverIsPromisedWithoutASuccessor(t *testing.T) {
	l := assignSites(newDemo(t, nil, deviceTested), "aaa", "abc")
	must.Contain(t, l.View().Health("demo").Reason, "whole site would leave no member to promote")
	must.Contain(t, enableSynchronousMode(l, "pg2").View().Health("demo").Reason,
		"would stop the cluster. Reason: no member outside the failed site could be promoted")
}

func BenchmarkHealth(b *testing.B) {
	v := enableSynchronousMode(assignSites(newDemo(b, nil, deviceTested), "abc", "abc"), "pg2").View()
	for b.Loop() {
		v.Health("demo")
	}
}
