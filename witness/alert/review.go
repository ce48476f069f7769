package alert

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// Review summarizes the alerts that were raised in one month and had at least one receiver. Test
// alerts and the alerts about earlier reviews are not counted.
type Review struct {
	Month          string                 `json:"month" doc:"month in UTC, such as 2027-03"`
	Alerts         int                    `json:"alerts"`
	Unacknowledged []UnacknowledgedAlerts `json:"unacknowledged" doc:"alerts that were never acknowledged, most frequent first"`
}

// UnacknowledgedAlerts summarizes the alerts of one kind and root cause that no operator
// acknowledged. Each such alert was either noise or overlooked.
type UnacknowledgedAlerts struct {
	Kind        string       `json:"kind"`
	RootCause   string       `json:"root"`
	Severity    string       `json:"severity" enum:"info,warning,critical" doc:"highest severity among these alerts"`
	Count       int          `json:"count"`
	Longest     api.Duration `json:"longest" doc:"longest time that any unacknowledged alert of this kind and root cause stayed open"`
	LastAlertID uint64       `json:"last" doc:"ID of the most recent unacknowledged alert of this kind and root cause"`
}

// MonthLayout is the layout of a month, in the notation of package time.
const MonthLayout = "2006-01"

// LastMonth returns the UTC month before the one that contains now, formatted with [MonthLayout].
func LastMonth(now time.Time) string {
	return now.UTC().AddDate(0, 0, -now.UTC().Day()).Format(MonthLayout)
}

// Review returns the review of a UTC month, which is formatted with [MonthLayout]. The duration of
// an alert that is still open is counted until now.
func (b *State) Review(month string, now time.Time) Review {
	out := Review{Month: month, Unacknowledged: []UnacknowledgedAlerts{}}
	indexByKey := map[[2]string]int{}
	for id, a := range b.All() {
		kind := a.Stages[0].Kind
		if len(a.Deliveries) == 0 || a.IsTest() || kind == AlertsUnacknowledged {
			continue
		}
		if time.UnixMilli(a.RaisedAt).UTC().Format(MonthLayout) != month {
			continue
		}
		out.Alerts++
		if a.Ack != nil {
			continue
		}
		key := [2]string{kind, a.RootCause}
		if _, known := indexByKey[key]; !known {
			indexByKey[key] = len(out.Unacknowledged)
			out.Unacknowledged = append(out.Unacknowledged, UnacknowledgedAlerts{Kind: kind, RootCause: a.RootCause})
		}
		summary := &out.Unacknowledged[indexByKey[key]]
		summary.Count++
		summary.LastAlertID = id
		summary.Severity = Severities[max(severityIndex(summary.Severity), severityIndex(a.Severity))]
		end := a.ResolvedAt
		if end == 0 {
			end = now.UnixMilli()
		}
		openFor := time.Duration(end-a.RaisedAt) * time.Millisecond
		summary.Longest = max(summary.Longest, api.Duration(openFor))
	}
	slices.SortStableFunc(out.Unacknowledged, func(a, b UnacknowledgedAlerts) int { return b.Count - a.Count })
	return out
}

// reviewDays is the number of days at the start of a month during which the review of the previous
// month is a condition. It is long enough for a receiver that is limited to office hours.
const reviewDays = 4

// MonthlyReviewConditions returns one condition that lists the unacknowledged alerts of the
// previous month. It returns nil if there were none, or after the first days of the month.
func (b *State) MonthlyReviewConditions(now time.Time) []Condition {
	if now.UTC().Day() > reviewDays {
		return nil
	}
	review := b.Review(LastMonth(now), now)
	var count int
	var names []string
	for _, u := range review.Unacknowledged {
		count += u.Count
		names = append(names, u.RootCause+" ("+textutil.FormatCount(u.Count, "time")+")")
	}
	if count == 0 {
		return nil
	}
	c := NewCondition(AlertsUnacknowledged, review.Month,
		"%d of %s in %s went unacknowledged. Root causes of the unacknowledged alerts: %s",
		count, textutil.FormatCount(review.Alerts, "alert"), review.Month, textutil.JoinFirst(names, 10))
	c.NextSteps = []api.Remedy{
		{
			Text:    "review these alerts, fix recurring causes, and lower the severity of alerts that need no action:",
			Command: "witnessctl alert review " + review.Month,
		},
	}
	return []Condition{c}
}
