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
	w := database(t, "ab", api.ModeAlone)
	cfg := w.Config()
	cfg.Plans = []recovery.PlanSpec{{Name: "p", Clusters: []string{"db"}, Steps: []recovery.StepSpec{
		{ID: "wait", Kind: recovery.StepWait, Duration: entry.Duration(time.Hour)},
		{ID: "move", Kind: recovery.StepSwitchover, Cluster: "db"},
	}}}
	w.Must(witness.Configure{Config: cfg})
	wish := recovery.StartRequest{Plan: "p", To: "b", Override: []string{cluster.RuleBehind}}
	wish.Who = entry.Attribution{By: "anna", Reason: "test"}
	e, err := w.View().Recovery(time.Time{}).BuildExecution(wish)
	if err != nil {
		t.Fatal(err)
	}
	id := w.Do(recovery.StartCommand{Execution: *e}).ID
	w.Must(recovery.Stop{Execution: id})
	must.Equal(t, w.State().Execution(id).State, recovery.Running)

	w.silent("db/a")
	w.Must(recovery.Stop{Execution: id})
	must.Contain(t, w.State().Execution(id).Reason.String(), "the primary of db failed")
}
