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
	Month    string     `json:"month" doc:"month in UTC, such as 2027-03"`
	Alerts   int        `json:"alerts"`
	Unheeded []Unheeded `json:"unacknowledged" doc:"alerts that were never acknowledged, most frequent first"`
}

// Unheeded are the alerts of one kind and cause that nobody has acknowledged: each is noise, or was missed.
type Unheeded struct {
	Kind     string       `json:"kind"`
	Root     string       `json:"root"`
	Severity string       `json:"severity" enum:"info,warning,critical" doc:"highest severity among these alerts"`
	Count    int          `json:"count"`
	Longest  api.Duration `json:"longest" doc:"longest time for which one of these alerts was open"`
	Last     uint64       `json:"last" doc:"ID of the most recent of these alerts"`
}

// MonthLayout is that of a month, for package time.
const MonthLayout = "2006-01"

// LastMonth returns the month before that of a time, in UTC.
func LastMonth(now time.Time) string {
	return now.UTC().AddDate(0, 0, -now.UTC().Day()).Format(MonthLayout)
}

// Review returns that of a month. What is still open counts until now.
func (b *Board) Review(month string, now time.Time) Review {
	out, at := Review{Month: month, Unheeded: []Unheeded{}}, map[[2]string]int{}
	for id, a := range b.All() {
		kind := a.Stages[0].Kind
		if len(a.Deliveries) == 0 || a.Test() || KindOf(kind).Once || time.UnixMilli(a.Raised).UTC().Format(MonthLayout) != month {
			continue
		}
		if out.Alerts++; a.Ack != nil {
			continue
		}
		key := [2]string{kind, a.Root}
		if _, known := at[key]; !known {
			at[key], out.Unheeded = len(out.Unheeded), append(out.Unheeded, Unheeded{Kind: kind, Root: a.Root})
		}
		u := &out.Unheeded[at[key]]
		u.Count, u.Last, u.Severity = u.Count+1, id, Severities[max(level(u.Severity), level(a.Severity))]
		open := time.Duration(cmp.Or(a.Ended, now.UnixMilli())-a.Raised) * time.Millisecond
		u.Longest = max(u.Longest, api.Duration(open))
	}
	slices.SortStableFunc(out.Unheeded, func(a, b Unheeded) int { return b.Count - a.Count })
	return out
}

// reviewDays is for how many days of a month the review of the last is a condition: long enough for a receiver with office hours.
const reviewDays = 4

// Monthly returns the review of the last month as a condition, in the first days of a month and if it lists anything.
func (b *Board) Monthly(now time.Time) []Condition {
	if now.UTC().Day() > reviewDays {
		return nil
	}
	r := b.Review(LastMonth(now), now)
	var count int
	var names []string
	for _, u := range r.Unheeded {
		count, names = count+u.Count, append(names, u.Root+" ("+textutil.Count(u.Count, "time")+")")
	}
	if count == 0 {
		return nil
	}
	c := New(AlertsUnheeded, r.Month, "no operator acknowledged %d of the %s in %s. Unacknowledged alerts: %s", count, textutil.Count(r.Alerts, "alert"), r.Month, textutil.Some(names, 10))
	c.Do = []api.Remedy{{Text: "review these alerts, fix recurring causes, and lower the severity of alerts that need no action:", Command: "witnessctl alert review " + r.Month}}
	return []Condition{c}
}
