package recovery_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

// A former primary has rejoined when it runs as a replica, even if Patroni would not promote it.
func TestRejoinDoesNotRequireEligibility(t *testing.T) {
	const plan = `plans: [{name: p, clusters: [db], steps: [{id: move, kind: switchover, cluster: db},
  {id: pause, kind: wait, duration: 10s}, {id: rejoined, kind: wait, cluster: db, until: rejoined}]}]`
	for name, test := range map[string]struct {
		keys          map[string]string // These Patroni keys are written after the switchover.
		state, reason string
	}{
		"nofailover": {
			map[string]string{"members/n": `{"role":"replica","state":"running","tags":{"nofailover":true}}`},
			recovery.Completed, "n has rejoined",
		},
		"asynchronous": {
			map[string]string{"config": `{"synchronous_mode":true}`, "sync": `{"leader":"s","sync_standby":"other"}`},
			recovery.Completed, "n has rejoined",
		},
		"starting": {
			map[string]string{"members/n": `{"role":"replica","state":"starting"}`},
			recovery.Stopped, `its state is "starting"`,
		},
		"not demoted": {
			map[string]string{"members/n": `{"role":"primary","state":"running"}`},
			recovery.Stopped, "its role is primary",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, plan)
			r.RestartAfterEachEntry = false
			id := r.startExecution(recovery.StartRequest{Plan: "p"})
			must.Equal(t, r.run(id, 5*time.Second).Step("pause").State, recovery.Running)
			for key, value := range test.keys {
				r.MustApply(memlog.PutTxn("/service/db/"+key, value, leaseID("db", "n")))
			}
			must.Contain(t, r.expectEnd(id, test.state, "ns").Step("rejoined").Outcome.Text, test.reason)
		})
	}
}
