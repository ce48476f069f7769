package watch

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/secret"
)

// The newest local alert must come last even if the clock is set back, because an Alertmanager gets
// only the last one.
func TestLocalAlertsStayInOrderIfTheClockIsSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, lost := &Watcher{started: time.Now()}, []alert.Condition{alert.NewCondition(alert.NoQuorum, "", "1 of 3")}
		for i, conditions := range [][]alert.Condition{lost, nil, lost} {
			for range 100 {
				time.Sleep(time.Second)
				w.updateLocalAlerts(alert.View{
					Config: alert.Config{Receivers: []alert.Receiver{{Name: "ops"}}},
					Wall:   time.Now().Add(time.Duration(-i) * time.Hour),
				}, conditions)
			}
		}
		must.Equal(t, w.localAlerts.Save()[1].IsOpen(), true)
	})
}

func TestPanicInTheConditionsRaisesAnAlert(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		cfg := *n.State().Config
		cfg.Receivers = []alert.Receiver{{Name: "ops", Driver: alert.DriverNtfy}}
		n.Must(t, witness.Configure{Config: cfg})
		broken := func(witness.View) alert.ConditionSet { panic("bug") }
		stop := memlog.Go(t, (&Watcher{Node: n, Conditions: broken}).Run)
		time.Sleep(time.Minute)
		stop()
		var kinds []string
		for _, open := range n.State().Alerts.OpenAlerts() {
			kinds = append(kinds, open.Conditions[0].Kind)
		}
		must.Equal(t, strings.Join(kinds, ","), alert.JobPanic)
	})
}

// A witness that has just joined gets the data key for the receivers' secrets later than the
// receivers, so the key needs another snapshot.
func TestANewDataKeyIsKept(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, n *memlog.Node) {
		snapshots := 0
		cfg := *n.State().Config
		cfg.Receivers = []alert.Receiver{{Name: "ops", Driver: alert.DriverNtfy}}
		n.Must(t, witness.Configure{Config: cfg})
		stop := memlog.Go(t, func(ctx context.Context) error {
			return SnapshotOnConfigChange(ctx, n, func(context.Context) error { snapshots++; return nil })
		})
		synctest.Wait()
		n.Must(t, membership.NodeKey{Node: "w1", PublicKey: "key"}, secret.DataKey{
			Version: 1,
			Wrapped: []secret.WrappedKey{{Node: "w1", Key: "box"}},
		})
		synctest.Wait()
		stop()
		must.Equal(t, snapshots, 2)
	})
}
