package forecast_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

// describeEffect predicts a failure for the only cluster of a view, and returns the result as text.
func describeEffect(v witness.View, f cluster.Failure) string {
	c := v.State.Cluster(v.State.Config.Clusters[0].Name)
	e := forecast.NewPredictor(v, c, nil, nil).Predict(f)
	return fmt.Sprintf("%s %s %v %gs, loss %s: %s. %s", e.Outcome, e.Cause, e.Candidates, e.Seconds, e.DataLoss.Kind,
		e.DataLoss.Text, e.Reason)
}

func loseHosts(names ...string) cluster.Failure { return cluster.Failure{Hosts: names} }

func loseQuorumAnd(names ...string) cluster.Failure {
	return cluster.Failure{Hosts: names, Witnesses: []string{"w1", "w3"}}
}

func TestPredictPatroni(t *testing.T) {
	async := func(cmds ...string) *memlog.Log {
		l := newDemo(t, nil, deviceTested, putReplica(3, 5000, ""))
		for pair := range slices.Chunk(cmds, 2) {
			l.MustApply(memlog.PutDemoKey(pair[0], pair[1], 0))
		}
		return l
	}
	sync := enableSynchronousMode(async(), "pg2")
	strict := async("config", `{"synchronous_mode":true,"synchronous_mode_strict":true}`,
		"sync", `{"leader":"pg1","sync_standby":"pg2"}`)
	failsafe := async("config", `{"failsafe_mode":true}`, "failsafe", `{"pg1":"","pg2":"","pg3":""}`)
	quorum := quorumCommit(async(), "pg2", "pg3")
	withBMC := cluster.Failure{Hosts: []string{"h1"}, Devices: []string{"bmc"}}
	isolated := cluster.Failure{Hosts: []string{"h1"}, Isolated: []string{"h1"}}
	for _, c := range []struct {
		log     *memlog.Log
		failure cluster.Failure
		want    string
	}{
		{async(), cluster.Failure{Witnesses: []string{"w1"}}, "unaffected  [] 0s, loss none"},
		{async(), loseHosts("h2"), "degraded replica-lost [] 0s, loss none"},
		{async(), loseHosts("h1"), "fails-over primary-lost [pg2 pg3] 7s, loss possible"},
		{async(), loseHosts("h3", "h1"), "fails-over primary-lost [pg2] 7s, loss possible: about 2.0 kB of WAL."},
		{async(), isolated, "7s, loss possible: possibly the last writes, plus up to 6 s of writes that the primary"},
		{async(), withBMC, "stops no-fencing [] 0s, loss possible"},
		{async(), loseHosts("h1", "h2", "h3"), "stops all-members-lost [] 0s, loss unknown"},
		{async("config", `{"pause":true}`), loseHosts("h1"), "stops maintenance"},
		// Only w1 has reached the BMC.
		{async(), cluster.Failure{Hosts: []string{"h1"}, Witnesses: []string{"w1"}}, "stops no-fencing"},

		{sync, withBMC, "fails-over primary-lost [pg2] 7s, loss none"},
		{sync, isolated, "loss none"},
		{sync, loseHosts("h1", "h2"), "stops no-successor [] 0s, loss unknown: unknown. no remaining member"},
		{sync, loseHosts("h2"), "pauses sync-standby-lost [] 30s, loss none"},
		{sync, loseHosts("h3"), "degraded"},
		{quorum, loseHosts("h2"), "degraded"},
		{quorum, loseHosts("h2", "h3"), "pauses"},
		{strict, loseHosts("h2"), "pauses"},
		{strict, loseHosts("h2", "h3"), "stops no-standby [] 0s, loss none"},
		{strict, loseHosts("h1"), "fails-over"},
		{
			strict, loseHosts("h1", "h3"),
			"stops no-standby [] 0s, loss none: none. after the failover, pg2 would be unable to commit",
		},

		{async(), loseQuorumAnd(), "stops witness-quorum [] 0s, loss none"},
		{failsafe, loseQuorumAnd(), "degraded witness-quorum"},
		{failsafe, loseQuorumAnd("h3"), "failsafe_mode could not prevent this, because pg3 would be down"},
		{failsafe, loseQuorumAnd("h1"), "stops witness-quorum [] 0s, loss possible"},

		{async(), cluster.Failure{HostsWithoutSite: []string{"h1"}}, "unknown unknown-site"},
		{newDemo(t, nil, cluster.LeaseRevoke{ID: 1}), loseHosts("h2"), "unknown unknown-state"},
	} {
		if got := describeEffect(c.log.View(), c.failure); !strings.Contains(got, c.want) {
			t.Errorf("%+v\ngot  %s\nwant %s", c.failure, got, c.want)
		}
	}
}

// An untested BMC must keep reporting Off for some time, but only if the host was already off.
func TestIsolatedHostIsFencedSooner(t *testing.T) {
	l := newDemo(t, nil, cluster.LeaseGrant{ID: 9, TTL: 10}, memlog.PutDemoKey("leader", "pg1", 9))
	must.Contain(t, describeEffect(l.View(), loseHosts("h1")), "[pg2] 27s")
	must.Contain(t, describeEffect(l.View(), cluster.Failure{Hosts: []string{"h1"}, Isolated: []string{"h1"}}),
		"[pg2] 10s")
}

func TestPredictCorosync(t *testing.T) {
	const three = "corosync lab=n1,n2,n3\nqconnect lab 1,2,3 1.9"
	const two = "corosync lab=n1,n2\nqconnect lab 1,2 1.9"
	for _, c := range []struct {
		script  string
		failure cluster.Failure
		want    string
	}{
		{two, loseHosts("h-n1"), "fails-over primary-lost [n2]"},
		{two, cluster.Failure{Hosts: []string{"h-n1"}, Devices: []string{"bmc-n1"}}, "stops no-fencing"},
		{two, loseQuorumAnd(), "degraded witness-quorum"},
		{two, loseQuorumAnd("h-n2"), "stops witness-quorum"},
		{three, loseHosts("h-n2"), "fails-over primary-lost [n1 n3]"},
		{three, loseHosts("h-n2", "h-n3"), "stops no-successor [] 0s, loss unknown: unknown. the remaining nodes"},
	} {
		must.Contain(t, describeEffect(scenario.Play(t, c.script).View(), c.failure), c.want)
	}
}

func TestPredictLease(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(12) {
		v := randomLease(t, rand.New(rand.NewPCG(seed, 0))).View()
		c := v.State.Cluster("pair")
		if c.Primary == "" {
			must.Contain(t, describeEffect(v, loseHosts("h2")), "already-down")
			continue
		}
		must.Contain(t, describeEffect(v, loseHosts("h2")), "degraded")
		must.Contain(t, describeEffect(v, loseQuorumAnd()), "stops witness-quorum",
			"Failsafe mode cannot prevent this at present")
		isSynchronous := len(c.Kind().(cluster.FailureModel).SynchronousStandbys(&v.State.Registry, c)) > 0
		want := "degraded"
		if isSynchronous {
			want = "pauses"
		}
		must.Contain(t, describeEffect(v, loseHosts("h2", "h3")), want)
		seen[want] = true
	}
	must.Equal(t, len(seen), 2)
}

// failuresOf returns failures of the first serving host of a cluster, with and without other parts.
func failuresOf(v witness.View, c *cluster.Cluster) []cluster.Failure {
	members := c.Spec.Members
	first := []string{c.PrimaryHost}
	if c.PrimaryHost == "" {
		first = []string{members[0].Host}
	}
	var devices []string
	for _, step := range v.State.HostSpec(first[0]).Fence {
		devices = append(devices, step.Device)
	}
	failures := []cluster.Failure{
		{Hosts: first},
		{Hosts: first, Isolated: first, Witnesses: []string{"w3"}},
		{Hosts: first, Devices: devices},
	}
	if last := members[len(members)-1].Host; last != first[0] {
		failures = append(failures, loseHosts(first[0], last))
	}
	return failures
}

// One cache serves many different states. If the profile lacked a fact that matters, one state
// would get the trial of another.
func TestSharedTrialsMatchOwnTrials(t *testing.T) {
	var cache forecast.TrialCache
	predictions := 0
	sample := rand.New(rand.NewPCG(1, 1)) // One failure in each state keeps the test short.
	compare := func(v witness.View, where ...any) {
		for _, c := range v.State.Clusters() {
			f := pick(sample, failuresOf(v, c)...)
			own := forecast.NewPredictor(v, c, nil, nil).Predict(f)
			shared := forecast.NewPredictor(v, c, nil, &cache).Predict(f)
			if own.Outcome == forecast.OutcomeFailsOver {
				predictions++
			}
			must.Equal(t, string(must.Get(json.Marshal(shared))(t)), string(must.Get(json.Marshal(own))(t)), f, where)
		}
	}
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		l := pick(r, randomPatroni, randomPatroni, randomLease)(t, r)
		if r.IntN(2) == 0 {
			l.MustApply(deviceTested, observationFrom("w2", host.Observation{Kind: host.SignalFence, Device: "bmc"}))
		}
		compare(l.View(), "seed", seed)
	}
	inputs := regexp.MustCompile(`(?m)^[a-z].*\n(\|.*\n)*`)
	for _, file := range must.Get(filepath.Glob("../../testdata/*.txt"))(t) {
		sc := scenario.New(t)
		for _, input := range inputs.FindAllString(string(must.ReadFile(t, file)), -1) {
			sc.Run(input)
			compare(sc.View(), file, input)
		}
	}
	t.Logf("%d failovers were predicted with %d shared trials", predictions, cache.Len())
	if cache.Len() == 0 || cache.Len() > predictions*3/4 {
		t.Error("too few trials were shared to check anything")
	}
}

// A custom failure must have the same outcome as the standard scenario that loses the same parts.
func TestPredictionsAgreeWithForecasts(t *testing.T) {
	for seed := range uint64(40) {
		r := rand.New(rand.NewPCG(seed, 1))
		l := pick(r, randomPatroni, randomPatroni, randomLease)(t, r)
		v := assignSites(l, pick(r, "abc", "aac", "aba"), pick(r, "cab", "cab", "aac")).View()
		c := v.State.Cluster(v.State.Config.Clusters[0].Name)
		if c.Primary == "" {
			continue
		}
		site := v.Clusters().Failure(c, cluster.ScenarioSite, "h1")
		site.Devices = []string{"bmc"}
		failures := []cluster.Failure{loseHosts("h1"), {Hosts: []string{"h1"}, Devices: site.Devices}, site}
		outcomes := map[string]forecast.Outcome{
			forecast.Automatic: forecast.OutcomeFailsOver,
			forecast.Manual:    forecast.OutcomeStops,
			forecast.Unknown:   forecast.OutcomeUnknown,
		}
		for i, want := range forecast.Compute(v, c, nil).Scenarios {
			got := forecast.NewPredictor(v, c, nil, nil).Predict(failures[i])
			must.Equal(t, fmt.Sprint(got.Outcome, got.Candidates, got.Seconds, got.Evidence),
				fmt.Sprint(outcomes[want.Outcome], want.Candidates, want.Seconds, want.Evidence), seed, want.Summary)
		}
	}
}

// One cache serves clusters that differ only in their residency.
func TestPredictionsRespectResidency(t *testing.T) {
	var cache forecast.TrialCache
	failovers := 0
	for seed := range uint64(16) {
		r := rand.New(rand.NewPCG(seed, 0))
		l := pick(r, randomPatroni, randomLease)(t, r)
		for _, allowed := range [][]string{{"h1", "h2", "h3"}, {"h1", "h2"}, {"h1", "h3"}, {"h2", "h3"}, {"h1"}} {
			cfg := l.Config()
			cfg.Sites = nil
			for i := range cfg.Hosts {
				h := &cfg.Hosts[i]
				h.Site = h.Name
				cfg.Sites = append(cfg.Sites, host.Site{Name: h.Site, Jurisdiction: h.Name})
			}
			cfg.Services = []service.Spec{{
				Name:      "shop",
				DependsOn: []service.Component{service.KindCluster.Named(cfg.Clusters[0].Name)},
				Residency: service.Residency{Primary: allowed},
			}}
			limited, err := l.State().WithConfig(&cfg)
			must.Equal(t, err, nil)
			v := l.View()
			v.State = limited
			c := limited.Cluster(cfg.Clusters[0].Name)
			own := forecast.NewPredictor(v, c, nil, nil).Predict(loseHosts("h1"))
			shared := forecast.NewPredictor(v, c, nil, &cache).Predict(loseHosts("h1"))
			must.Equal(t, string(must.Get(json.Marshal(shared))(t)), string(must.Get(json.Marshal(own))(t)),
				seed, allowed)
			for _, name := range own.Candidates {
				failovers++
				must.Equal(t, slices.Contains(allowed, c.Spec.Member(name).Host), true, seed, allowed, name)
			}
		}
	}
	if failovers == 0 || cache.Len() == 0 {
		t.Error("no failover was predicted, so nothing was checked")
	}
}
