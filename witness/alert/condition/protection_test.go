package condition

import (
	"slices"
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
