package condition

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// AlertingConditions is the source of what is told about the telling itself: the test alert of a drill, and the review of the last month.
func AlertingConditions(v witness.View) []alert.Condition {
	s := v.State
	out := s.Alerts.MonthlyReviewConditions(time.Now())
	if run := s.Drills.Running; run != nil {
		if e := s.Execution(run.Execution); e != nil && e.AwaitsAlertAck() {
			c := alert.NewCondition(alert.AlertDrill, fmt.Sprint(e.ID), "TEST: drill %s raised this alert, and nothing is wrong. Acknowledge it as you would a real alert", run.Drill)
			for _, aim := range e.Targets {
				c.Cluster, c.Tier = aim.Cluster, aim.Tier
			}
			out = append(out, c)
		}
	}
	return out
}
