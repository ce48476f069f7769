package forecast_test

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

// TestForecastsComeTrue in witness/sim and TestSchedules in witness/cluster/lease compare forecasts
// with the results of failures.

// newDemo returns a Patroni cluster with the primary pg1 and a TTL of 30 s. pg2 is 2,000 bytes
// behind, and pg3 is tagged nofailover. edit may change the configuration, and cmds are applied
// last.
func newDemo(t testing.TB, edit func(*cluster.ClusterSpec), cmds ...entry.Command) *memlog.Log {
	l := memlog.NewBootstrapped(t)
	l.SetVoters("w1", "w2", "w3")
	l.SetAlive("w1", "w2", "w3")
	l.SetUpPatroni(t, "")
	if cfg := l.Config(); edit != nil {
		edit(&cfg.Clusters[0])
		l.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
	}
	l.MustApply(memlog.PutDemoKey("status", `{"optime":5000}`, 0), putReplica(2, 3000, ""),
		putReplica(3, 5000, `"nofailover":true`), observationFrom("w1", host.Observation{
			Kind:   host.SignalFence,
			Device: "bmc",
		}))
	l.Advance(time.Minute)
	l.MustApply(append(cmds, observationFrom("w1", host.Observation{Kind: host.SignalSession}))...)
	return l
}

// putReplica returns the command that writes the Patroni member key of replica n.
func putReplica(n, position int64, tags string) entry.Command {
	return memlog.PutDemoKey(fmt.Sprint("members/pg", n),
		fmt.Sprintf(`{"role":"replica","state":"running","xlog_location":%d,"tags":{%s}}`, position, tags), n)
}

// observationFrom returns a witness's report about a host, which is h1 by default.
func observationFrom(by string, o host.Observation) entry.Command {
	o.Host = cmp.Or(o.Host, "h1")
	return host.Observe{Witness: by, Items: []host.Observation{o}}
}

func enableFastFailover(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOn }

var (
	deviceTested = observationFrom("w1", host.Observation{Kind: host.SignalPower, Device: "bmc", FollowsHost: true})
	deviceBroken = observationFrom("w1", host.Observation{Kind: host.SignalFence, Device: "bmc", Down: true})
)

// forecastSummary returns the summary of the demo cluster's forecast without its fixed prefix.
func forecastSummary(l *memlog.Log, standbys ...recovery.StandbyLag) string {
	return strings.TrimPrefix(forecast.Compute(l.View(), l.DemoCluster(), standbys).Summary, "If pg1 failed now, ")
}

func TestSummaries(t *testing.T) {
	config := func(text string) entry.Command { return memlog.PutDemoKey("config", text, 0) }
	watchdog := func(c *cluster.ClusterSpec) {
		c.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry
		c.SelfFencingMargin = entry.Duration(time.Hour)
	}
	slow := func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOff }
	unfenced := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingNone }
	gone := func(by, kind string) entry.Command {
		return observationFrom(by, host.Observation{Host: "h2", Kind: kind, Down: true})
	}
	for want, l := range map[string]*memlog.Log{
		"pg2 would take over in about 30 s. About 2.0 kB of WAL would be lost. " +
			"Host h1 would be fenced when the 30 s lease has expired. " +
			"The time is estimated from the settings.": newDemo(t, slow),

		"about 7 s. About 2.0 kB of WAL would be lost. Host h1 would be fenced as soon as its failure is detected. " +
			"The time is estimated": newDemo(t, enableFastFailover, deviceTested),

		"would wait for the 30 s lease to expire. The fence device of h1 is untested": newDemo(t,
			enableFastFailover),
		"about 28 s. About 2.0 kB of WAL would be lost. The failover would wait for the 30 s lease": newDemo(t,
			unfenced),
		"min. About 2.0 kB of WAL would be lost. Primary pg1 would be assumed to have stopped": newDemo(t,
			watchdog, deviceBroken),

		"pg2 or pg3 would take over in about 30 s. The last writes might be lost": newDemo(t, nil,
			putReplica(3, 5000, "")),
		"No synchronously replicated write would be lost. " +
			"The failover would not wait for fencing, " +
			"because pg1 cannot commit without its synchronous standby": newDemo(t, nil, putReplica(3, 5000, ""),
			config(`{"synchronous_mode":true}`), memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2"}`, 0)),
		// A busy primary has reported after its replica.
		"pg2 would take over in about 30 s. About 2.0 kB": newDemo(t, nil,
			memlog.PutDemoKey("status", `{"optime":9000000}`, 0)),
		"An unknown amount of data would be lost": newDemo(t, nil, putReplica(2, 0, "")),

		"no automatic failover. Reason: no witness could fence h1, " +
			"and no other safeguard would guarantee that the host has stopped.": newDemo(t,
			nil, deviceBroken),
		"no automatic failover. Reason: no replica of demo can take over from pg1": newDemo(t, nil,
			putReplica(2, 3000, `"nofailover":true`)),
		"no automatic failover. Reason: no member could be promoted. " +
			"pg2 is not eligible: it is tagged nofailover. " +
			"pg3 is not eligible: it is tagged nofailover.": newDemo(t, unfenced,
			putReplica(2, 3000, `"nofailover":true`)),
		"no automatic failover. Reason: the cluster is in maintenance mode.": newDemo(t, nil,
			config(`{"pause":true}`)),
		"Reason: the cluster is in maintenance mode": newDemo(t, unfenced,
			config(`{"pause":true}`)),
		"would not help. The witnesses have lost contact with pg2": newDemo(t, nil,
			gone("w1", host.SignalReach), gone("w2", host.SignalReach), gone("w1", host.SignalSession)),
		"is in progress. Status: h1 will not be fenced until the primary's lease TTL has run out": newDemo(t, nil,
			cluster.LeaseRevoke{ID: 1}),
		"The cluster is already down. Status: primary pg1 has lost its lease, and the failover of demo is blocked. " +
			"Cause: demo is in maintenance mode": newDemo(t, nil,
			config(`{"pause":true}`), cluster.LeaseRevoke{ID: 1},
			observationFrom("w1", host.Observation{Kind: host.SignalReach, Down: true}),
			observationFrom("w2", host.Observation{Kind: host.SignalReach, Down: true})),
	} {
		before := l.State().Hash()
		must.Contain(t, forecastSummary(l), want)
		must.Equal(t, l.State().Hash(), before, want)
	}
	l := newDemo(t, nil)
	must.Contain(t, forecastSummary(l, recovery.StandbyLag{Member: "pg2", Measured: true, Lag: 200 * time.Millisecond}),
		"About 0.2 s of writes would be lost.")
	v := l.View()
	v.NoQuorumFor = time.Second
	must.Equal(t, forecast.Compute(v, l.DemoCluster(), nil).Outcome, forecast.Unknown)
}

// A failover that waited for the lease is not used to estimate a fast failover.
func TestTimeIsMeasuredOnlyFromSimilarFailovers(t *testing.T) {
	l := newDemo(t, enableFastFailover)
	l.ExpireLease(t, 1)
	l.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
	l.Advance(9 * time.Second)
	l.MustApply(cluster.ActionResult{
		Action:       l.State().PendingActions()[0].ID,
		Outcome:      cluster.OutcomeConfirmed,
		EvidenceKind: host.EvidenceObservedOff,
	})
	l.Advance(6 * time.Second)
	l.MustApply(memlog.PutDemoKey("leader", "pg2", 2), cluster.LeaseGrant{ID: 4, TTL: 30},
		memlog.PutDemoKey("members/pg1", `{"role":"replica","state":"running","xlog_location":5000}`, 4))
	l.Advance(time.Minute)
	must.Contain(t, forecastSummary(l), "pg1 would take over in about 40 s.", "The time was measured", "is untested")
	past := l.DemoCluster().Transitions[len(l.DemoCluster().Transitions)-1]
	past.NetworkDrill = true
	must.Contain(t, forecastSummary(l), "The time is estimated from the settings")
	past.NetworkDrill = false
	l.MustApply(observationFrom("w1", host.Observation{
		Host:        "h2",
		Kind:        host.SignalPower,
		Device:      "bmc",
		FollowsHost: true,
	}))
	must.Contain(t, forecastSummary(l), "pg1 would take over in about 12 s.", "The time is estimated from the settings",
		"no witness has checked its fence device")
}

// A node can have the vote because the other nodes report it as a member, although its own qdevice
// is disconnected.
func TestANodeWithoutASession(t *testing.T) {
	sc := scenario.New(t)
	for _, input := range []string{
		"corosync lab=n1,n2,n3,n4", "qconnect lab 1,2,3,4 1.9", "qdevice lab 4 down closed",
		"qdevice lab 1 members 1.e 1,2,3,4", "qdevice lab 2 members 1.e 1,2,3,4", "qdevice lab 3 members 1.e 1,2,3,4",
	} {
		sc.Run(input)
	}
	v := sc.View()
	must.Contain(t, v.Health("lab").Reason, "the quorum device votes for n1,n2,n3,n4", "n4 is not connected")
	must.Contain(t, forecast.Compute(v, v.State.Cluster("lab"), nil).Summary, "would have the quorum device's vote")
}

// hashMemory hashes the memory that is reachable from v, including the spare capacity of slices. An
// append into that capacity would not change the current [witness.State.Hash], but would change the
// hash of the next real state.
func hashMemory(h *maphash.Hash, v reflect.Value, seen map[[2]any]bool) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		if at := [2]any{v.Pointer(), v.Type()}; !seen[at] {
			seen[at] = true
			hashMemory(h, v.Elem(), seen)
		}
	case kind == reflect.Interface:
		hashMemory(h, v.Elem(), seen)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			hashMemory(h, v.Field(i), seen)
		}
	case kind == reflect.Slice:
		for i, all := 0, v.Slice(0, v.Cap()); i < all.Len(); i++ {
			hashMemory(h, all.Index(i), seen)
		}
	case kind == reflect.String:
		h.WriteString(v.String())
	case kind == reflect.Map:
		maphash.WriteComparable(h, v.Len())
	case kind == reflect.Bool:
		maphash.WriteComparable(h, v.Bool())
	case v.CanInt():
		maphash.WriteComparable(h, v.Int())
	case v.CanUint():
		maphash.WriteComparable(h, v.Uint())
	}
}

// For every state of every transcript, the forecast must leave the state unchanged, and must agree
// with the health status in the cases that the health status covers.
func TestForecastIsConsistentInEveryState(t *testing.T) {
	inputs := regexp.MustCompile(`(?m)^[a-z].*\n(\|.*\n)*`)
	further := regexp.MustCompile(`has no lease|still on timeline`)
	var hash maphash.Hash
	sum := func(v witness.View) uint64 {
		hash.Reset()
		hashMemory(&hash, reflect.ValueOf(v), map[[2]any]bool{})
		return hash.Sum64()
	}
	for _, file := range must.Get(filepath.Glob("../../testdata/*.txt"))(t) {
		sc := scenario.New(t)
		for _, input := range inputs.FindAllString(string(must.ReadFile(t, file)), -1) {
			sc.Run(input)
			v := sc.View()
			before := sum(v)
			for name, c := range v.State.Clusters() {
				f, h := forecast.Compute(v, c, nil), v.Health(name)
				isUnprotected := h.Status == health.Unprotected && h.Cause != health.CauseDeviceUnchecked
				isComparable := (h.Status.OK() || isUnprotected) && !further.MatchString(h.Reason+f.Summary)
				contradictsHealth := isComparable && h.Status.OK() != (f.Outcome == forecast.Failover)
				isUnfinished := f.FailedMember != "" && f.Outcome == forecast.Unknown
				if contradictsHealth || isUnfinished {
					t.Errorf("%s after %s%s\n%s", file, input, h.Reason, f.Summary)
				}
				if err := compareWithHealth(h, f); err != nil && h.Status.OK() && f.Outcome == forecast.Failover {
					t.Errorf("%s after %s%v", file, input, err)
				}
			}
			must.Equal(t, sum(v), before, file, input)
		}
	}
}

func BenchmarkForecast(b *testing.B) {
	l := newDemo(b, enableFastFailover, deviceTested)
	for b.Loop() {
		forecastSummary(l)
	}
}

// BenchmarkShards measures the most expensive case: 500 leases fail together with their host.
func BenchmarkShards(b *testing.B) {
	l := newDemo(b, nil)
	cfg := l.Config()
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "a", Addresses: []string{"10.0.1.1"}, Fence: cfg.Hosts[0].Fence},
		host.Host{Name: "b", Addresses: []string{"10.0.1.2"}, Fence: cfg.Hosts[0].Fence})
	for i := range 500 {
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
			Name:    fmt.Sprint("s", i),
			Kind:    lease.Name,
			Members: []cluster.MemberSpec{{Name: "a", Host: "a"}, {Name: "b", Host: "b"}},
		})
	}
	l.MustApply(witness.Configure{Config: cfg})
	for i := range int64(1000) {
		l.MustApply(lease.MemberUpdate{
			Lease:   fmt.Sprint("s", i/2),
			Member:  []string{"a", "b"}[i%2],
			Session: 10 + i,
			Acquire: true,
			Report:  lease.MemberReport{Ready: true, Primary: i%2 == 0},
		})
	}
	for b.Loop() {
		must.Equal(b, forecast.Compute(l.View(), l.State().Cluster("s0"), nil).Successor, "b")
	}
}

// A firewall may block the probes of a replica that is connected to the witnesses.
func TestSkippedRenewalDoesNotChangeTheForecast(t *testing.T) {
	unreachable := host.Observation{Host: "h2", Kind: host.SignalReach, Down: true}
	l := newDemo(t, nil, observationFrom("w1", unreachable), observationFrom("w2", unreachable))
	want := forecastSummary(l)
	must.Contain(t, want, "pg2 would take over")
	replicaLease, _ := l.State().KV.Lease(2)
	l.MustApply(cluster.LeaseCheckpoint{
		Term:      l.Term(),
		Remaining: []cluster.RemainingTTL{{ID: 2, Epoch: replicaLease.Epoch, RemainingMS: 15_000}},
	})
	must.Equal(t, forecastSummary(l), want)
}
