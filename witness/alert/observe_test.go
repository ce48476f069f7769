package alert_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/entry"
)

// One tracker visits only the changed clusters, and the other gets all conditions as new each time.
func TestIncrementalObservationMatchesFullObservation(t *testing.T) {
	kinds := []string{alert.ClusterDown, alert.Failover, alert.Degraded, alert.Partial, alert.Unfenceable}
	random, w := rand.New(rand.NewPCG(1, 2)), newTestLeader(t)
	w.Policy.FlapWindow = entry.Duration(3 * time.Minute)
	w.Policy.EscalateAfter = entry.Duration(2 * time.Minute)
	w.Policy.MaintenanceWindows = []alert.MaintenanceWindow{{Name: "m", During: []string{"00:10-00:15", "01:00-01:02"}}}
	w.Policy.Severities = []alert.SeverityRule{{Severity: alert.Critical, During: []string{"00:30-00:40"}}}
	var full alert.Tracker
	var set alert.ConditionSet
	revisions := 0
	for step := range 2000 {
		w.now = w.now.Add(time.Duration(1+random.IntN(5)) * time.Second)
		if step%300 == 0 {
			w.Receivers[0].MinSeverity = alert.Severities[step/300%3]
		}
		switch name := fmt.Sprint("c", random.IntN(8)); random.IntN(5) {
		case 0:
			set.ByCluster = set.ByCluster.Delete(name)
		case 1:
			var list []alert.Condition
			for range 1 + random.IntN(2) {
				c := alert.NewCondition(kinds[random.IntN(len(kinds))], fmt.Sprint("c", random.IntN(8)), "%d", step)
				c.Cluster = name
				if random.IntN(4) == 0 {
					c.SuppressedBy = "a plan"
				}
				list = append(list, c)
			}
			set.ByCluster = set.ByCluster.Set(name, &list)
		}
		v := alert.View{State: &w.state.Alerts, Config: w.Config, Now: w.now, Wall: monday.Add(w.now.Sub(0))}
		w.tracker.Observe(v, set)
		full.Observe(v, alert.ConditionSet{Others: set.List()})
		got, want := set.List(), set.List()
		w.tracker.Annotate(v, got)
		full.Annotate(v, want)
		must.Equal(t, fmt.Sprint(got), fmt.Sprint(want), step)
		due := w.tracker.DueRevisions(v)
		must.Equal(t, fmt.Sprint(due), fmt.Sprint(full.DueRevisions(v)), step)
		for _, revision := range due {
			w.applyCommand(revision)
			revisions++
		}
	}
	must.Equal(t, revisions > 100, true, revisions)
}
