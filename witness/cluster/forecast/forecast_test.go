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

// That forecasts come true is tested where failures are played: TestForecastsComeTrue of witness/sim, TestSchedules of leases.

// demo has pg1 with a ttl of 30 s, pg2 2,000 bytes behind it, and pg3, which may not take over.
func demo(t testing.TB, edit func(*cluster.ClusterSpec), cmds ...entry.Command) *memlog.Log {
	l := memlog.NewBootstrapped(t)
	l.SetVoters("w1", "w2", "w3")
	l.SetAlive("w1", "w2", "w3")
	l.SetUpPatroni(t, "")
	if cfg := l.Config(); edit != nil {
		edit(&cfg.Clusters[0])
		l.Must(witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
	}
	l.Must(memlog.PutDemoKey("status", `{"optime":5000}`, 0), replica(2, 3000, ""), replica(3, 5000, `"nofailover":true`), says("w1", host.Observation{Kind: host.SignalFence, Device: "bmc"}))
	l.Advance(time.Minute)
	l.Must(append(cmds, says("w1", host.Observation{Kind: host.SignalSession}))...)
	return l
}

func replica(n, position int64, tags string) entry.Command {
	return memlog.PutDemoKey(fmt.Sprint("members/pg", n), fmt.Sprintf(`{"role":"replica","state":"running","xlog_location":%d,"tags":{%s}}`, position, tags), n)
}

func says(by string, o host.Observation) entry.Command {
	o.Host = cmp.Or(o.Host, "h1")
	return host.Observe{Witness: by, Items: []host.Observation{o}}
}

func fast(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOn }

var (
	proven = says("w1", host.Observation{Kind: host.SignalPower, Device: "bmc", FollowsHost: true})
	broken = says("w1", host.Observation{Kind: host.SignalFence, Device: "bmc", Down: true})
)

func sentence(l *memlog.Log, standbys ...recovery.StandbyLag) string {
	return strings.TrimPrefix(forecast.Compute(l.View(), l.DemoCluster(), standbys).Summary, "If pg1 failed now, ")
}

func TestSentences(t *testing.T) {
	config := func(text string) entry.Command { return memlog.PutDemoKey("config", text, 0) }
	watchdog := func(c *cluster.ClusterSpec) {
		c.OnUnconfirmedFencing, c.SelfFencingMargin = cluster.UnconfirmedLeaseExpiry, entry.Duration(time.Hour)
	}
	slow := func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOff }
	unfenced := func(c *cluster.ClusterSpec) { c.Fencing = cluster.FencingNone }
	gone := func(by, kind string) entry.Command {
		return says(by, host.Observation{Host: "h2", Kind: kind, Down: true})
	}
	for want, l := range map[string]*memlog.Log{
		"pg2 would take over in about 30 s. About 2.0 kB of WAL would be lost. Host h1 would be fenced when the 30 s lease has expired. The time is estimated from the settings.": demo(t, slow),

		"about 7 s. About 2.0 kB of WAL would be lost. Host h1 would be fenced as soon as its failure is detected. The time is estimated": demo(t, fast, proven),

		"would wait for the 30 s lease to expire, because the fence device of h1 is untested.":      demo(t, fast),
		"about 28 s. About 2.0 kB of WAL would be lost. The failover would wait for the 30 s lease": demo(t, unfenced),
		"min. About 2.0 kB of WAL would be lost. Primary pg1 would be assumed to have stopped":      demo(t, watchdog, broken),

		"pg2 or pg3 would take over in about 30 s. The last writes might be lost": demo(t, nil, replica(3, 5000, "")),
		"No synchronously replicated write would be lost. The failover would not wait for fencing, because pg1 cannot commit without its synchronous standby": demo(t, nil, replica(3, 5000, ""),
			config(`{"synchronous_mode":true}`), memlog.PutDemoKey("sync", `{"leader":"pg1","sync_standby":"pg2"}`, 0)),
		// A busy primary has reported after its replica.
		"pg2 would take over in about 30 s. About 2.0 kB": demo(t, nil, memlog.PutDemoKey("status", `{"optime":9000000}`, 0)),
		"An unknown amount of data would be lost":         demo(t, nil, replica(2, 0, "")),

		"no automatic failover. Reason: no witness could fence h1, and there would be no other evidence that it has stopped.":                     demo(t, nil, broken),
		"no automatic failover. Reason: no replica of demo can take over from pg1":                                                                demo(t, nil, replica(2, 3000, `"nofailover":true`)),
		"no automatic failover. Reason: no member could be promoted. Not eligible: pg2 (it is tagged nofailover), pg3 (it is tagged nofailover).": demo(t, unfenced, replica(2, 3000, `"nofailover":true`)),
		"no automatic failover. Reason: the cluster is in maintenance mode.":                                                                      demo(t, nil, config(`{"pause":true}`)),
		"Reason: the cluster is in maintenance mode":                                                                                              demo(t, unfenced, config(`{"pause":true}`)),
		"Reason: the witnesses cannot reach any eligible replica":                                                                                 demo(t, nil, gone("w1", host.SignalReach), gone("w2", host.SignalReach), gone("w1", host.SignalSession)),
		"is in progress. Status: h1 will be fenced after the primary's lease TTL has run out":                                                     demo(t, nil, cluster.LeaseRevoke{ID: 1}),
		"The cluster is already down. Status: primary pg1 has lost its lease, and the failover of demo is blocked: demo is in maintenance mode":   demo(t, nil, config(`{"pause":true}`), cluster.LeaseRevoke{ID: 1}, says("w1", host.Observation{Kind: host.SignalReach, Down: true}), says("w2", host.Observation{Kind: host.SignalReach, Down: true})),
	} {
		before := l.State().Hash()
		must.Contain(t, sentence(l), want)
		must.Equal(t, l.State().Hash(), before, want)
	}
	l := demo(t, nil)
	must.Contain(t, sentence(l, recovery.StandbyLag{Member: "pg2", Measured: true, Lag: 200 * time.Millisecond}), "About 0.2 s of writes would be lost.")
	v := l.View()
	v.NoQuorumFor = time.Second
	must.Equal(t, forecast.Compute(v, l.DemoCluster(), nil).Outcome, forecast.Unknown)
}

// A failover that waited for the lease says nothing of a fast one, and the other way round.
func TestTheTimeOfAFailoverThatWentTheSameWay(t *testing.T) {
	l := demo(t, fast)
	l.ExpireLease(t, 1)
	l.Must(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
	l.Advance(9 * time.Second)
	l.Must(cluster.ActionResult{Action: l.State().PendingActions()[0].ID, Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff})
	l.Advance(6 * time.Second)
	l.Must(memlog.PutDemoKey("leader", "pg2", 2), cluster.LeaseGrant{ID: 4, TTL: 30}, memlog.PutDemoKey("members/pg1", `{"role":"replica","state":"running","xlog_location":5000}`, 4))
	l.Advance(time.Minute)
	must.Contain(t, sentence(l), "pg1 would take over in about 40 s.", "The time was measured", "is untested")
	l.Must(says("w1", host.Observation{Host: "h2", Kind: host.SignalPower, Device: "bmc", FollowsHost: true}))
	must.Contain(t, sentence(l), "pg1 would take over in about 12 s.", "The time is estimated from the settings", "no witness has checked its fence device")
}

// A node may have the vote by what the others say of it, while its own quorum device is away.
func TestANodeWithoutASession(t *testing.T) {
	sc := scenario.New(t)
	for _, input := range []string{
		"corosync lab=n1,n2,n3,n4", "qconnect lab 1,2,3,4 1.9", "qdevice lab 4 down closed",
		"qdevice lab 1 members 1.e 1,2,3,4", "qdevice lab 2 members 1.e 1,2,3,4", "qdevice lab 3 members 1.e 1,2,3,4",
	} {
		sc.Run(input)
	}
	v := sc.View()
	must.Contain(t, v.Health("lab").Reason, "The quorum device votes for n1,n2,n3,n4", "n4 is not connected")
	must.Contain(t, forecast.Compute(v, v.State.Cluster("lab"), nil).Summary, "would have the quorum device's vote")
}

// memory hashes all that a value leads to, with the room behind the end of each slice: an append there changes no [witness.State.Hash]
// of today, but that of the real next state.
func memory(h *maphash.Hash, v reflect.Value, seen map[[2]any]bool) {
	switch kind := v.Kind(); {
	case kind == reflect.Pointer && !v.IsNil():
		if at := [2]any{v.Pointer(), v.Type()}; !seen[at] {
			seen[at] = true
			memory(h, v.Elem(), seen)
		}
	case kind == reflect.Interface:
		memory(h, v.Elem(), seen)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			memory(h, v.Field(i), seen)
		}
	case kind == reflect.Slice:
		for i, all := 0, v.Slice(0, v.Cap()); i < all.Len(); i++ {
			memory(h, all.Index(i), seen)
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

// Each state of each transcript has a forecast, which writes nothing into it, and agrees with its health where that looks as far.
func TestInEveryState(t *testing.T) {
	inputs := regexp.MustCompile(`(?m)^[a-z].*\n(\|.*\n)*`)
	further := regexp.MustCompile(`has no lease|still on timeline`)
	var hash maphash.Hash
	sum := func(v witness.View) uint64 {
		hash.Reset()
		memory(&hash, reflect.ValueOf(v), map[[2]any]bool{})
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
				judged := h.Status.OK() || h.Status == health.Unprotected && h.Cause != health.CauseDeviceUnchecked
				if judged && h.Status.OK() != (f.Outcome == forecast.Failover) && !further.MatchString(h.Reason+f.Summary) || f.FailedMember != "" && f.Outcome == forecast.Unknown {
					t.Errorf("%s after %s%s\n%s", file, input, h.Reason, f.Summary)
				}
				if err := compareOutlook(h, f); err != nil && h.Status.OK() && f.Outcome == forecast.Failover {
					t.Errorf("%s after %s%v", file, input, err)
				}
			}
			must.Equal(t, sum(v), before, file, input)
		}
	}
}

func BenchmarkOf(b *testing.B) {
	l := demo(b, fast, proven)
	for b.Loop() {
		sentence(l)
	}
}

// BenchmarkShards is the dearest: all leases on a host fail with it.
func BenchmarkShards(b *testing.B) {
	l := demo(b, nil)
	cfg := l.Config()
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "a", Addresses: []string{"10.0.1.1"}, Fence: cfg.Hosts[0].Fence}, host.Host{Name: "b", Addresses: []string{"10.0.1.2"}, Fence: cfg.Hosts[0].Fence})
	for i := range 500 {
		cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{Name: fmt.Sprint("s", i), Kind: lease.Name, Members: []cluster.MemberSpec{{Name: "a", Host: "a"}, {Name: "b", Host: "b"}}})
	}
	l.Must(witness.Configure{Config: cfg})
	for i := range int64(1000) {
		l.Must(lease.MemberUpdate{Lease: fmt.Sprint("s", i/2), Member: []string{"a", "b"}[i%2], Session: 10 + i, Acquire: true, Report: lease.MemberReport{Ready: true, Primary: i%2 == 0}})
	}
	for b.Loop() {
		must.Equal(b, forecast.Compute(l.View(), l.State().Cluster("s0"), nil).Successor, "b")
	}
}
