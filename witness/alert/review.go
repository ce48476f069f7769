package alert

import (
	"cmp"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
)

// Review is what came of the alerts that were raised in one month and sent to somebody. Drills and news do not count.
type Review struct {
	Month          string                 `json:"month" doc:"month in UTC, such as 2027-03"`
	Alerts         int                    `json:"alerts"`
	Unacknowledged []UnacknowledgedAlerts `json:"unacknowledged" doc:"alerts that were never acknowledged, most frequent first"`
}

// UnacknowledgedAlerts are the alerts of one kind and cause that nobody has acknowledged: each is noise, or was missed.
type UnacknowledgedAlerts struct {
	Kind        string       `json:"kind"`
	RootCause   string       `json:"root"`
	Severity    string       `json:"severity" enum:"info,warning,critical" doc:"highest severity among these alerts"`
	Count       int          `json:"count"`
	Longest     api.Duration `json:"longest" doc:"longest time for which one of these alerts was open"`
	LastAlertID uint64       `json:"last" doc:"ID of the most recent of these alerts"`
}

// MonthLayout is that of a month, for package time.
const MonthLayout = "2006-01"

// LastMonth returns the month before that of a time, in UTC.
func LastMonth(now time.Time) string {
	return now.UTC().AddDate(0, 0, -now.UTC().Day()).Format(MonthLayout)
}

// Review returns that of a month. What is still open counts until now.
func (b *State) Review(month string, now time.Time) Review {
	out, at := Review{Month: month, Unacknowledged: []UnacknowledgedAlerts{}}, map[[2]string]int{}
	for id, a := range b.All() {
		kind := a.Stages[0].Kind
		if len(a.Deliveries) == 0 || a.IsTest() || KindOf(kind).SkipResolved || time.UnixMilli(a.RaisedAt).UTC().Format(MonthLayout) != month {
			continue
		}
		if out.Alerts++; a.Ack != nil {
			continue
		}
		key := [2]string{kind, a.RootCause}
		if _, known := at[key]; !known {
			at[key], out.Unacknowledged = len(out.Unacknowledged), append(out.Unacknowledged, UnacknowledgedAlerts{Kind: kind, RootCause: a.RootCause})
		}
		u := &out.Unacknowledged[at[key]]
		u.Count, u.LastAlertID, u.Severity = u.Count+1, id, Severities[max(level(u.Severity), level(a.Severity))]
		open := time.Duration(cmp.Or(a.ResolvedAt, now.UnixMilli())-a.RaisedAt) * time.Millisecond
		u.Longest = max(u.Longest, api.Duration(open))
	}
	slices.SortStableFunc(out.Unacknowledged, func(a, b UnacknowledgedAlerts) int { return b.Count - a.Count })
	return out
}

// reviewDays is for how many days of a month the review of the last is a condition: long enough for a receiver with office hours.
const reviewDays = 4

// MonthlyReviewConditions returns the review of the last month as a condition, in the first days of a month and if it lists anything.
func (b *State) MonthlyReviewConditions(now time.Time) []Condition {
	if now.UTC().Day() > reviewDays {
		return nil
	}
	r := b.Review(LastMonth(now), now)
	var count int
	var names []string
	for _, u := range r.Unacknowledged {
		count, names = count+u.Count, append(names, u.RootCause+" ("+textutil.FormatCount(u.Count, "time")+")")
	}
	if count == 0 {
		return nil
	}
	c := NewCondition(AlertsUnacknowledged, r.Month, "no operator acknowledged %d of the %s in %s. Unacknowledged alerts: %s", count, textutil.FormatCount(r.Alerts, "alert"), r.Month, textutil.JoinFirst(names, 10))
	c.NextSteps = []api.Remedy{{Text: "review these alerts, fix recurring causes, and lower the severity of alerts that need no action:", Command: "witnessctl alert review " + r.Month}}
	return []Condition{c}
}
