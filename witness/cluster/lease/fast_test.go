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

func (w *world) reportDown(name, kind string, witnesses ...string) {
	for _, from := range witnesses {
		w.Must(host.Observe{Witness: from, Items: []host.Observation{{Host: name, Kind: kind, Down: true}}})
	}
}

// fallSilent reports both kinds of signal against a host.
func (w *world) fallSilent(name string) {
	w.reportDown(name, host.SignalReach, "w1", "w2", "w3")
	w.reportDown(name, host.SignalSession, "w1")
}

func (w *world) testDevice(name string) {
	w.Must(host.Observe{Witness: "w1", Items: []host.Observation{{Kind: host.SignalPower, Host: name, Device: "bmc", FollowsHost: true}}})
}

// explains requires that no power-off is planned, for a reason that contains why.
func (w *world) explains(name, why string) {
	w.T.Helper()
	w.decide("")
	verdict := witness.Evaluate(w.View(), name)
	if len(w.State().PendingActions()) > 0 || !strings.Contains(verdict.Summary, why) {
		w.T.Fatalf("want no power-off because %q, got %+v", why, verdict)
	}
}

func TestFastFailover(t *testing.T) {
	for name, signals := range map[string]func(*world){
		"lost sessions": func(w *world) { w.fallSilent("a") },
		"a late renewal": func(w *world) {
			w.reportDown("a", host.SignalReach, "w1", "w2")
			w.Must(host.Observe{Witness: "w1", Items: []host.Observation{{Cluster: "db", Kind: host.SignalRenewal, Down: true}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := database(t, "ab", "")
			w.testDevice("a")
			signals(w)
			w.decide("")
			if late := w.said("db/a", writing(11, "", 1)); late.CheckSession(w.State().Cluster("db")) == nil {
				t.Fatal("the primary can renew while it is being powered off")
			}
			w.asks("db/b", at(10, 1, 0), "has lost its lease")
			w.decide(cluster.OutcomeConfirmed)
			w.asks("db/b", at(10, 0, 1), "holds")
		})
	}
}

func TestFastFailoverIsWithheld(t *testing.T) {
	silent := func(w *world) {
		w.testDevice("a")
		w.fallSilent("a")
	}
	with := func(more func(*world)) func(*world) {
		return func(w *world) {
			silent(w)
			more(w)
		}
	}
	for name, c := range map[string]struct {
		edit   func(*cluster.ClusterSpec)
		events func(*world)
		why    string
	}{
		"one kind of signal": {why: "no failover is needed", events: func(w *world) {
			w.testDevice("a")
			w.reportDown("a", host.SignalReach, "w1", "w2", "w3")
		}},
		"one witness still connects": {why: "no failover is needed", events: func(w *world) {
			w.testDevice("a")
			w.reportDown("a", host.SignalReach, "w1", "w2")
			w.reportDown("a", host.SignalSession, "w1")
		}},
		"an untested device": {why: "cluster test-fencing", events: func(w *world) { w.fallSilent("a") }},
		"fast off":           {why: "no failover is needed", events: silent, edit: func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverOff }},
		"fast observe":       {why: "With `fast_failover: on`", events: silent, edit: func(c *cluster.ClusterSpec) { c.FastFailover = cluster.FastFailoverObserve }},
		"a grace period":     {why: "grace period", events: silent, edit: func(c *cluster.ClusterSpec) { c.GracePeriod = entry.Duration(time.Second) }},
		"no candidate":       {why: "no replica of db can take over", events: with(func(w *world) { w.silent("db/b") })},
		"the host was turned away": {why: "may still be healthy", events: with(func(w *world) {
			w.reportDown("a", host.SignalRejected, "w2")
		})},
		"the standby is unreachable too": {why: "network of the witnesses", events: with(func(w *world) {
			w.reportDown("b", host.SignalReach, "w2")
		})},
		"the standby was never reachable": {why: "network of the witnesses", events: func(w *world) {
			w.reportDown("b", host.SignalReach, "w2")
			w.wait(time.Minute)
			silent(w)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := database(t, "ab", "", func(spec *cluster.ClusterSpec) {
				if c.edit != nil {
					c.edit(spec)
				}
			})
			w.SetVoters("w1", "w2", "w3")
			w.SetAlive("w1", "w2", "w3")
			c.events(w)
			w.explains("db", c.why)
		})
	}
}

func TestFastFailoverOnSharedHost(t *testing.T) {
	t.Run("one power-off releases all", func(t *testing.T) {
		w := shards(t)
		w.testDevice("a")
		w.renews("one/b", lease.MemberReport{}, api.LeaseActionFollow)
		w.fallSilent("a")
		w.explains("two", "also runs the healthy primary of one")
		w.renews("one/b", ready, api.LeaseActionFollow)
		w.decide(cluster.OutcomeConfirmed)
		w.asks("one/b", ready, "holds")
		w.asks("two/b", ready, "holds")
		if offs := w.State().Host("a").PowerOffTimes; len(offs) != 1 {
			t.Errorf("power-offs: %v", offs)
		}
	})
	t.Run("the first lease is held elsewhere", func(t *testing.T) {
		w := shards(t)
		w.Must(w.release("one/a", ready))
		w.asks("one/b", ready, "holds")
		w.testDevice("a")
		w.fallSilent("a")
		w.decide(cluster.OutcomeConfirmed)
		w.asks("two/b", ready, "holds")
	})
	t.Run("one lease opts out", func(t *testing.T) {
		w := shards(t, func(c *cluster.ClusterSpec) {
			if c.Name == "two" {
				c.FastFailover = cluster.FastFailoverOff
			}
		})
		w.testDevice("a")
		w.fallSilent("a")
		w.explains("one", "two, which does not use fast failover")
	})
	t.Run("the group cannot move", func(t *testing.T) {
		w := shards(t, func(c *cluster.ClusterSpec) { c.ColocationGroup = "shop" })
		w.testDevice("a")
		w.renews("two/b", lease.MemberReport{}, api.LeaseActionFollow)
		w.fallSilent("a")
		w.explains("one", "in the same colocation group")
	})
}

func TestStandbyCallsSoonerForFastFailover(t *testing.T) {
	w := database(t, "ab", "")
	again := func(who string) time.Duration {
		return time.Duration(w.answer(w.said(who, lease.MemberReport{})).NextCallIn * float64(time.Second)).Round(time.Millisecond)
	}
	expect := func(when string, want time.Duration) {
		t.Helper()
		if standby, primary := again("db/b"), again("db/a"); standby != want || primary != 3333*time.Millisecond {
			t.Errorf("%s: the standby calls after %s, want %s; the primary after %s", when, standby, want, primary)
		}
	}
	expect("with an untested device", 3333*time.Millisecond)
	w.testDevice("a")
	expect("with a tested device", time.Second)
	w.reportDown("a", host.SignalReach, "w1")
	expect("after the first sign", 100*time.Millisecond)
	w.wait(time.Minute)
	expect("long after the first sign", time.Second)
}
