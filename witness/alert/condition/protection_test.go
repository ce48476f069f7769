package condition

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

const synchronousMode = `{"ttl":30,"synchronous_mode":true}`

func TestPartialProtectionSendsNoNotification(t *testing.T) {
	w := newFixture(t, 1)
	must.Equal(t, w.View().Health("c0").Status, health.Partial)
	must.Equal(t, w.notificationsAfter(5*time.Minute), "")
	isPartialWithSteps := func(c alert.Condition) bool { return c.Kind == alert.Partial && len(c.NextSteps) > 0 }
	listed := slices.ContainsFunc(w.evaluator.LastConditions(), isPartialWithSteps)
	must.Equal(t, listed, true, w.evaluator.LastConditions())
}

// Starvation changes the status of every protected cluster at once, including those that the
// round-robin evaluation has not reached. It must cause one alert, and not one for each cluster.
func TestStarvationIsOneAlert(t *testing.T) {
	const clusters = 5 * roundRobinBatch
	w := newFixture(t, clusters)
	w.witnessSites = map[string]string{"w1": "s1", "w2": "s2", "w3": "s3"}
	for c := range clusters {
		w.putKey(c, "config", synchronousMode, 0)
		w.putKey(c, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
		for m := 1; m <= 3; m++ {
			name := fmt.Sprint("c", c, "-", m)
			tested := host.Observation{Host: name, Kind: host.SignalPower, Device: name, FollowsHost: true}
			w.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{tested}})
		}
	}
	checkAllClusters := func(cause, conditionKinds string) {
		t.Helper()
		healths, cached := w.evaluator.EvaluateChanged(w.View())
		byName := map[string]health.Health{}
		for _, h := range healths {
			must.Equal(t, h.Cause, cause, h.Reason)
			byName[h.Cluster] = w.View().Health(h.Cluster)
			must.Equal(t, fmt.Sprint(h), fmt.Sprint(byName[h.Cluster]))
		}
		must.Equal(t, len(healths), clusters)
		must.Equal(t, fmt.Sprint(cached), fmt.Sprint(w.evaluator.Evaluate(w.View(), byName)))
		var kinds []string
		for _, c := range cached {
			kinds = append(kinds, c.Kind)
		}
		must.Equal(t, strings.Join(kinds, " "), conditionKinds)
	}
	checkAllClusters(health.CauseReady, "")

	w.SetStarved("w2")
	checkAllClusters("witness-cpu-starved", "witness-cpu-starved")
	must.Equal(t, w.notificationsAfter(45*time.Second), "", "a short overload needs no operator")
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationRaised+" witness-cpu-starved")

	w.SetStarved()
	checkAllClusters(health.CauseReady, "")
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationResolved)
}

func TestLostEvidenceRaisesAnAlert(t *testing.T) {
	w := newFixture(t, 1)
	w.putKey(0, "config", synchronousMode, 0)
	w.putKey(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.notificationsAfter(time.Minute), "")

	w.putKey(0, "config", `{"ttl":30}`, 0)
	must.Equal(t, w.View().Health("c0").Cause, health.CauseEvidenceLost)
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationRaised+" "+alert.EvidenceLost)

	w.putKey(0, "config", synchronousMode, 0)
	w.putKey(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationResolved)
}

func TestSynchronousStandbyAtThePrimarysSiteRaisesAnAlert(t *testing.T) {
	w := newFixture(t, 1)
	cfg := *w.State().Config
	cfg.Hosts = slices.Clone(cfg.Hosts)
	cfg.Hosts[1].Site = "s1"
	w.Must(t, witness.Configure{Config: cfg})
	w.putKey(0, "config", synchronousMode, 0)
	w.putKey(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.notificationsAfter(2*time.Minute), alert.NotificationRaised+" "+alert.SyncAtOneSite)

	w.putKey(0, "sync", `{"leader":"m1","sync_standby":"m3"}`, 0)
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationResolved)
}

func TestWitnessOnTheHypervisorOfAMemberRaisesAnAlert(t *testing.T) {
	w := newFixture(t, 1)
	cfg := *w.State().Config
	cfg.Hosts = slices.Clone(cfg.Hosts)
	cfg.Hosts[1].Hypervisor = "kvm1"
	w.Must(t, witness.Configure{Config: cfg})
	moveWitness := func(hypervisor string) {
		item := host.Observation{Kind: host.SignalLocation, Location: host.Location{Hypervisor: hypervisor}}
		w.Must(t, host.Observe{Witness: "w2", Items: []host.Observation{item}})
	}
	must.Equal(t, w.notificationsAfter(2*time.Minute), "")
	moveWitness("kvm1")
	must.Equal(t, w.notificationsAfter(2*time.Minute), alert.NotificationRaised+" "+alert.VMPlacement)
	moveWitness("kvm2")
	must.Equal(t, w.notificationsAfter(time.Minute), alert.NotificationResolved)
}
