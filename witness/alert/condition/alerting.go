package condition

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
)

// AlertingConditions returns the conditions that concern alerting itself: the test alert of a
// running drill, and the review of the previous month.
func AlertingConditions(v witness.View) []alert.Condition {
	s := v.State
	out := s.Alerts.MonthlyReviewConditions(time.Now())
	if running := s.Drills.Running; running != nil {
		if e := s.Execution(running.Execution); e != nil && e.AwaitsAlertAck() {
			c := alert.NewCondition(alert.AlertDrill, fmt.Sprint(e.ID),
				"TEST: drill %s raised this alert, and nothing is wrong. Acknowledge it as you would a real alert",
				running.Drill)
			for _, target := range e.Targets {
				c.Cluster = target.Cluster
				c.Tier = target.Tier
			}
			out = append(out, c)
		}
	}
	return out
}
