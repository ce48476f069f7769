package condition

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/health"
)

const synchronousMode = `{"ttl":30,"synchronous_mode":true}`

func TestPartialProtectionNotifiesNobody(t *testing.T) {
	w := newWorld(t, 1)
	must.Equal(t, w.View().Health("c0").Status, health.Partial)
	must.Equal(t, w.pass(5*time.Minute), "")
	listed := slices.ContainsFunc(w.table.LastConditions(), func(c alert.Condition) bool { return c.Kind == alert.Partial && len(c.NextSteps) > 0 })
	must.Equal(t, listed, true, w.table.LastConditions())
}

func TestLostEvidenceRaisesAnAlert(t *testing.T) {
	w := newWorld(t, 1)
	w.put(0, "config", synchronousMode, 0)
	w.put(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.pass(time.Minute), "")

	w.put(0, "config", `{"ttl":30}`, 0)
	must.Equal(t, w.View().Health("c0").Cause, health.CauseEvidenceLost)
	must.Equal(t, w.pass(time.Minute), alert.NotificationRaised+" "+alert.EvidenceLost)

	w.put(0, "config", synchronousMode, 0)
	w.put(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.pass(time.Minute), alert.NotificationResolved)
}

func TestSynchronousStandbyAtThePrimarysSiteRaisesAnAlert(t *testing.T) {
	w := newWorld(t, 1)
	cfg := *w.State().Config
	cfg.Hosts = slices.Clone(cfg.Hosts)
	cfg.Hosts[1].Site = "s1"
	w.Must(t, witness.Configure{Config: cfg})
	w.put(0, "config", synchronousMode, 0)
	w.put(0, "sync", `{"leader":"m1","sync_standby":"m2"}`, 0)
	must.Equal(t, w.pass(2*time.Minute), alert.NotificationRaised+" "+alert.SyncAtOneSite)

	w.put(0, "sync", `{"leader":"m1","sync_standby":"m3"}`, 0)
	must.Equal(t, w.pass(time.Minute), alert.NotificationResolved)
}
