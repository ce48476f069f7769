package lease_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
)

func TestAPlanDoesNotAcceptTheLossOfALaterFailure(t *testing.T) {
	env := newDatabase(t, "ab", api.ModeAlone)
	cfg := env.Config()
	cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"db"}, Steps: []recovery.StepSpec{
		{ID: "wait", Kind: recovery.StepWait, Duration: entry.Duration(time.Hour)},
		{ID: "move", Kind: recovery.StepSwitchover, Cluster: "db"},
	}}}
	env.MustApply(witness.Configure{Config: cfg})
	request := recovery.StartRequest{Plan: "p", To: "b", Override: []string{cluster.RuleBehind}}
	request.Who = entry.Attribution{By: "anna", Reason: "test"}
	e, err := env.View().Recovery(time.Time{}).BuildExecution(request)
	if err != nil {
		t.Fatal(err)
	}
	id := env.Do(recovery.StartCommand{Execution: *e}).ID
	env.MustApply(recovery.Stop{Execution: id})
	must.Equal(t, env.State().Execution(id).State, recovery.Running)

	env.expireSessions("db/a")
	env.MustApply(recovery.Stop{Execution: id})
	must.Contain(t, env.State().Execution(id).Reason.String(), "the primary of db failed")
}
