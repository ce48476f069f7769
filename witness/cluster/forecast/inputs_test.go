package forecast_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
)

func passTime(l *memlog.Log, d time.Duration) {
	l.Advance(d)
	l.MustApply(entry.Noop{})
}

// editPrimaryHost changes the state of host h1 in place, which saves a series of power-offs.
func editPrimaryHost(l *memlog.Log, edit func(*host.HostState)) {
	h := *l.State().Host("h1")
	edit(&h)
	host.Tx{State: &l.State().Inventory}.SetHost(&h)
}

// predictWithInputs returns the effect of a failure on the demo cluster as JSON, and its inputs.
func predictWithInputs(
	t *testing.T, l *memlog.Log, f cluster.Failure, trials *forecast.TrialCache,
) (string, *forecast.Inputs) {
	p := forecast.NewPredictor(l.View(), l.DemoCluster(), nil, trials)
	return string(must.Get(json.Marshal(p.Predict(f)))(t)), p.Inputs()
}

// expectNoReuseUntilTimerEnds lets seven minutes pass, in which a timer must change the effect of a
// failure. A prediction that could be kept, and a shared trial, must always match a new prediction.
func expectNoReuseUntilTimerEnds(t *testing.T, l *memlog.Log, f cluster.Failure) {
	var trials forecast.TrialCache
	noLags := func(string) []recovery.StandbyLag { return nil }
	first, inputs := predictWithInputs(t, l, f, &trials)
	kept, isReused := first, false
	for step := range 84 {
		passTime(l, 5*time.Second)
		if isReused = inputs != nil && inputs.AreUnchanged(l.View(), noLags); !isReused {
			kept, inputs = predictWithInputs(t, l, f, &trials)
		}
		if fresh, _ := predictWithInputs(t, l, f, nil); kept != fresh {
			t.Fatalf("step %d:\ngot  %s\nwant %s", step, kept, fresh)
		}
	}
	must.Equal(t, kept != first, true, "the timer must affect the prediction", first)
	must.Equal(t, isReused, true, "the prediction must be reused after the timer has ended")
}

func TestFailsafeCallPreventsReuse(t *testing.T) {
	for _, standbyTTL := range []int64{30, 200} {
		t.Run(fmt.Sprint("ttl=", standbyTTL), func(t *testing.T) {
			l := newDemo(t, func(c *cluster.ClusterSpec) { c.OnUnconfirmedFencing = cluster.UnconfirmedLeaseExpiry },
				cluster.LeaseGrant{ID: 9, TTL: standbyTTL},
				memlog.PutDemoKey("members/pg2", `{"role":"replica","state":"running","xlog_location":5000}`, 9),
				memlog.PutDemoKey("config", `{"failsafe_mode":true}`, 0),
				memlog.PutDemoKey("failsafe", `{"pg1":"","pg2":"","pg3":""}`, 0))
			passTime(l, time.Minute)
			change := patroni.NextUnconfirmedChange(l.DemoCluster())
			l.MustApply(patroni.ConfirmWatchdogs{Items: []patroni.WatchdogRef{{Cluster: "demo", Index: change.Index}}})
			l.MustApply(cluster.MemberProbe{
				Witness: "w1",
				Cluster: "demo",
				Epoch:   l.DemoCluster().Epoch,
				Member:  "pg2",
				Finding: cluster.ProbeFailsafe,
			})
			expectNoReuseUntilTimerEnds(t, l, cluster.Failure{Hosts: []string{"h1"}, Devices: []string{"bmc"}})
		})
	}
}

func TestFenceLimitPreventsReuse(t *testing.T) {
	l := newDemo(t, func(c *cluster.ClusterSpec) {
		c.FenceLimit = 1
		c.FenceWindow = entry.Duration(3 * time.Minute)
	}, deviceTested)
	passTime(l, time.Minute)
	editPrimaryHost(l, func(h *host.HostState) { h.PowerOffTimes = []entry.Time{l.Now()} })
	_, inputs := predictWithInputs(t, l, loseHosts("h2"), &forecast.TrialCache{}) // This needs no trial.
	must.Equal(t, inputs == nil, true, "a cluster at its fence limit is not steady")
	expectNoReuseUntilTimerEnds(t, l, loseHosts("h1"))
}

// A standby cannot acquire the leader key with a lease that holds the leader key of another cluster.
func TestBlockedTrialIsNeitherSharedNorKept(t *testing.T) {
	l := newDemo(t, nil, deviceTested)
	cfg := l.Config()
	cfg.Hosts = append(cfg.Hosts, host.Host{Name: "h4", Addresses: []string{"10.0.0.4"}})
	cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
		Name:    "other",
		Kind:    patroni.Name,
		Fencing: cluster.FencingSelf,
		Members: []cluster.MemberSpec{{Name: "a", Host: "h4"}},
	})
	l.MustApply(witness.Configure{Config: cfg})
	passTime(l, time.Minute)
	var trials forecast.TrialCache
	effect, inputs := predictWithInputs(t, l, loseHosts("h1"), &trials)
	must.Contain(t, effect, "pg2 would take over")
	_, unshared := predictWithInputs(t, l, loseHosts("h1"), nil)
	must.Equal(t, [2]bool{inputs != nil, unshared != nil}, [2]bool{true, false})

	l.MustApply(memlog.CreateTxn("/service/other/leader", "a", 2))
	must.Equal(t, inputs.AreUnchanged(l.View(), func(string) []recovery.StandbyLag { return nil }), false)
	effect, inputs = predictWithInputs(t, l, loseHosts("h1"), &trials)
	must.Contain(t, effect, "also attached to the leader key of another cluster")
	must.Equal(t, inputs == nil, true, "a blocked trial may depend on any part of the state")
}

func TestSharedTrialDoesNotDependOnFirstPowerOffDuration(t *testing.T) {
	var trials forecast.TrialCache
	for _, milliseconds := range []time.Duration{2600, 3400, 3600} {
		l := newDemo(t, nil, deviceTested)
		editPrimaryHost(l, func(h *host.HostState) {
			h.PowerOffDurations = []time.Duration{milliseconds * time.Millisecond}
		})
		shared, _ := predictWithInputs(t, l, loseHosts("h1"), &trials)
		own, _ := predictWithInputs(t, l, loseHosts("h1"), nil)
		must.Equal(t, shared, own, milliseconds)
	}
	must.Equal(t, trials.Len(), 2, "durations that round to the same second must share a trial")
}
