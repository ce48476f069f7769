package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// reportDown makes each of the witnesses report one kind of failure signal for the named host.
func (env *testEnv) reportDown(name, kind string, witnesses ...string) {
	for _, from := range witnesses {
		env.MustApply(host.Observe{Witness: from, Items: []host.Observation{{Host: name, Kind: kind, Down: true}}})
	}
}

// reportHostDown reports that a host is unreachable and that its connections are lost.
func (env *testEnv) reportHostDown(name string) {
	env.reportDown(name, host.SignalReach, "w1", "w2", "w3")
	env.reportDown(name, host.SignalSession, "w1")
}

// testDevice records that the fence device of the named host has passed a power-off test.
func (env *testEnv) testDevice(name string) {
	env.MustApply(host.Observe{
		Witness: "w1",
		Items:   []host.Observation{{Kind: host.SignalPower, Host: name, Device: "bmc", FollowsHost: true}},
	})
}

// expectNoPowerOff requires that no power-off is planned, for a reason that contains why.
func (env *testEnv) expectNoPowerOff(name, why string) {
	env.T.Helper()
	env.runDecisions("")
	verdict := witness.Evaluate(env.View(), name)
	if len(env.State().PendingActions()) > 0 || !strings.Contains(verdict.Summary, why) {
		env.T.Fatalf("want no power-off because %q, got %+v", why, verdict)
	}
}

func TestFastFailover(t *testing.T) {
	for name, signals := range map[string]func(*testEnv){
		"lost sessions": func(env *testEnv) { env.reportHostDown("a") },
		"a late renewal": func(env *testEnv) {
			env.reportDown("a", host.SignalReach, "w1", "w2")
			env.MustApply(host.Observe{
				Witness: "w1",
				Items:   []host.Observation{{Cluster: "db", Kind: host.SignalRenewal, Down: true}},
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := newDatabase(t, "ab", "")
			env.testDevice("a")
			signals(env)
			env.runDecisions("")
			if late := env.newUpdate("db/a", primaryReport(11, "", 1)); late.CheckSession(
				env.State().Cluster("db"),
			) == nil {
				t.Fatal("the primary can renew while it is being powered off")
			}
			env.expectAcquire("db/b", replicaReport(10, 1, 0), "has lost its lease")
			env.runDecisions(cluster.OutcomeConfirmed)
			env.expectAcquire("db/b", replicaReport(10, 0, 1), "holds")
		})
	}
}

func TestFastFailoverIsWithheld(t *testing.T) {
	silent := func(env *testEnv) {
		env.testDevice("a")
		env.reportHostDown("a")
	}
	with := func(more func(*testEnv)) func(*testEnv) {
		return func(env *testEnv) {
			silent(env)
			more(env)
		}
	}
	for name, c := range map[string]struct {
		edit   func(*cluster.ClusterSpec)
		events func(*testEnv)
		why    string
	}{
		"one kind of signal": {why: "no failover is needed", events: func(env *testEnv) {
			env.testDevice("a")
			env.reportDown("a", host.SignalReach, "w1", "w2", "w3")
		}},
		"one witness still connects": {why: "no failover is needed", events: func(env *testEnv) {
			env.testDevice("a")
			env.reportDown("a", host.SignalReach, "w1", "w2")
			env.reportDown("a", host.SignalSession, "w1")
		}},
		"an untested device": {why: "cluster test-fencing", events: func(env *testEnv) { env.reportHostDown("a") }},
		"fast off": {
			why:    "no failover is needed",
			events: silent,
			edit:   func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOff },
		},
		"fast observe": {
			why:    "If `fast_failover` were `on`",
			events: silent,
			edit:   func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverObserve },
		},
		"a grace period": {
			why:    "grace period",
			events: silent,
			edit:   func(c *cluster.ClusterSpec) { c.GracePeriod = entry.Duration(time.Second) },
		},
		"no candidate": {
			why:    "no replica of db can take over",
			events: with(func(env *testEnv) { env.expireSessions("db/b") }),
		},
		"the host was turned away": {why: "may be a false alarm", events: with(func(env *testEnv) {
			env.reportDown("a", host.SignalRejected, "w2")
		})},
		"the standby is unreachable too": {why: "in the witnesses' network", events: with(func(env *testEnv) {
			env.reportDown("b", host.SignalReach, "w2")
		})},
		"the standby was never reachable": {why: "in the witnesses' network", events: func(env *testEnv) {
			env.reportDown("b", host.SignalReach, "w2")
			env.advanceTime(time.Minute)
			silent(env)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			env := newDatabase(t, "ab", "", func(spec *cluster.ClusterSpec) {
				if c.edit != nil {
					c.edit(spec)
				}
			})
			env.SetVoters("w1", "w2", "w3")
			env.SetAlive("w1", "w2", "w3")
			c.events(env)
			env.expectNoPowerOff("db", c.why)
		})
	}
}

func TestFastFailoverOnSharedHost(t *testing.T) {
	t.Run("one power-off releases all", func(t *testing.T) {
		env := newShards(t)
		env.testDevice("a")
		env.expectRenewal("one/b", lease.MemberReport{}, api.LeaseActionFollow)
		env.reportHostDown("a")
		env.expectNoPowerOff("two", "also runs the healthy primary of one")
		env.expectRenewal("one/b", ready, api.LeaseActionFollow)
		env.runDecisions(cluster.OutcomeConfirmed)
		env.expectAcquire("one/b", ready, "holds")
		env.expectAcquire("two/b", ready, "holds")
		if offs := env.State().Host("a").PowerOffTimes; len(offs) != 1 {
			t.Errorf("power-offs: %v", offs)
		}
	})
	t.Run("the first lease is held elsewhere", func(t *testing.T) {
		env := newShards(t)
		env.MustApply(env.newRelease("one/a", ready))
		env.expectAcquire("one/b", ready, "holds")
		env.testDevice("a")
		env.reportHostDown("a")
		env.runDecisions(cluster.OutcomeConfirmed)
		env.expectAcquire("two/b", ready, "holds")
	})
	t.Run("one lease opts out", func(t *testing.T) {
		env := newShards(t, func(c *cluster.ClusterSpec) {
			if c.Name == "two" {
				c.FastFailover = cluster.FastFailoverOff
			}
		})
		env.testDevice("a")
		env.reportHostDown("a")
		env.expectNoPowerOff("one", "two. That cluster does not allow fencing before its lease expires")
	})
	t.Run("the group cannot move", func(t *testing.T) {
		env := newShards(t, func(c *cluster.ClusterSpec) { c.ColocationGroup = "shop" })
		env.testDevice("a")
		env.expectRenewal("two/b", lease.MemberReport{}, api.LeaseActionFollow)
		env.reportHostDown("a")
		env.expectNoPowerOff("one", "would also have to fail over to host")
	})
}

func TestStandbyCallsSoonerForFastFailover(t *testing.T) {
	env := newDatabase(t, "ab", "")
	again := func(who string) time.Duration {
		return time.Duration(env.responseTo(env.newUpdate(who, lease.MemberReport{})).NextCallIn *
			float64(time.Second)).Round(time.Millisecond)
	}
	expect := func(when string, want time.Duration) {
		t.Helper()
		if standby, primary := again("db/b"), again("db/a"); standby != want || primary != 3333*time.Millisecond {
			t.Errorf("%s: the standby calls after %s, want %s; the primary after %s", when, standby, want, primary)
		}
	}
	expect("with an untested device", 3333*time.Millisecond)
	env.testDevice("a")
	expect("with a tested device", time.Second)
	env.reportDown("a", host.SignalReach, "w1")
	expect("after the first sign", 100*time.Millisecond)
	env.advanceTime(time.Minute)
	expect("long after the first sign", time.Second)
}
