// Package calendar parses and evaluates time windows for freezes and drills, such as these:
//
//	Mon-Fri 09:00-16:00 Europe/Dublin
//	2026-12-20..2027-01-05
//	Sat 22:00-04:00 +01:00
//
// Witnesses can have different time zone data. The state machine may therefore call only
// [Validate]. The leader evaluates windows, and writes the results to the Raft log.
package calendar

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Window is the set of times at which a clock in the window's zone shows one of its days and hours.
// An hour that daylight saving time skips is therefore not in the window, and a repeated hour is in
// it twice.
type Window struct {
	// first and last are an inclusive range of dates, in days since 1970. Both are 0 if any date
	// matches.
	first, last int64
	weekdays    uint8 // weekdays is a bit set in which bit 0 is Sunday. It is 0 if any day matches.
	// from and to are times of day. If to is before from, the window spans midnight.
	from, to time.Duration
	zoneName string         // zoneName is the IANA name, if the window has one.
	zone     *time.Location // zone is nil if the named zone is unknown.
}

const day = 24 * time.Hour

// Horizon is how far ahead [Window.End] and [Window.Next] search.
const Horizon = 5 * 366 * day

// Parse parses a time window of up to four space-separated fields, in any order. The error lists
// the problems of all fields. The fields are:
//
//   - Dates: 2026-12-24, or the inclusive range 2026-12-20..2027-01-05.
//   - Days of the week: Sat, Mon-Fri or Mon,Wed-Thu.
//   - Hours: 09:00-16:00, which excludes its end. A range such as 22:00-04:00 belongs to the day on
//     which it begins.
//   - A zone: UTC (the default), +01:00 or Europe/Dublin.
//
// An unknown zone is not an error. See [Window.HasKnownZone] and [CheckZone].
func Parse(text string) (Window, error) {
	w, err := parseSyntax(text)
	if w.zoneName != "" {
		w.zone = zones().load(w.zoneName)
	}
	return w, err
}

// Validate returns the errors of [Parse] without looking up a zone, so its result is the same on
// every witness.
func Validate(text string) error {
	_, err := parseSyntax(text)
	return err
}

// parseSyntax parses a window, but does not look up a named zone. It recognizes each field by its
// form.
func parseSyntax(text string) (Window, error) {
	w := Window{to: day, zone: time.UTC}
	var problems []string
	seen := map[string]bool{}
	for _, field := range strings.Fields(text) {
		part, parse := "zone", w.parseZone
		switch startsWithDigit := field[0] >= '0' && field[0] <= '9'; {
		case startsWithDigit && strings.Contains(field, ":"):
			part, parse = "hours", w.parseHours
		case startsWithDigit:
			part, parse = "dates", w.parseDates
		case field != "UTC" && !strings.ContainsAny(field, "/:"):
			part, parse = "days", w.parseDays
		}
		if seen[part] {
			advice := "Use two separate time windows"
			if part == "days" { // An abbreviation such as CET also counts as days.
				advice = "Write days as one list, such as Sat,Sun, and a time zone as a name such as Europe/Dublin"
			}
			problems = append(problems, fmt.Sprintf("cannot add %q to this time window, because the window "+
				"already specifies its %s. %s", field, part, advice))
		} else if err := parse(field); err != nil {
			problems = append(problems, fmt.Sprintf("%q is not %s", field, err))
		}
		seen[part] = true
	}
	if !seen["hours"] && !seen["dates"] && !seen["days"] {
		problems = append(problems,
			"a time window requires dates, days or hours, such as Mon-Fri 09:00-16:00 Europe/Dublin")
	}
	if problems != nil {
		return Window{}, errors.New(strings.Join(problems, "; "))
	}
	return w, nil
}

// CheckZone returns an error if a valid window names a zone that this process does not know.
// Configuration validation calls it outside the state machine, because witnesses can have different
// time zone data.
func CheckZone(text string) error {
	if w, err := Parse(text); err == nil && !w.HasKnownZone() {
		return fmt.Errorf("unknown time zone %s (tzdata %s). "+
			"Use a name such as Europe/Dublin, or an offset such as +01:00",
			w.zoneName, zones().version)
	}
	return nil
}

// parseZone sets the zone of the window from UTC, an offset or an IANA name. As with the other
// field parsers, the error describes the expected form, and completes the sentence "FIELD is not
// ...".
func (w *Window) parseZone(field string) error {
	switch {
	case field == "UTC":
	case field[0] == '+' || field[0] == '-':
		offset := parseTimeOfDay(field[1:])
		if offset < 0 || offset > 14*time.Hour {
			return errors.New("a UTC offset such as +01:00")
		}
		if field[0] == '-' {
			offset = -offset
		}
		w.zone = time.FixedZone(field, int(offset/time.Second))
	case len(field) > 64 || !zoneNameForm.MatchString(field):
		return errors.New("a time zone such as Europe/Dublin")
	default:
		w.zoneName = field
	}
	return nil
}

var zoneNameForm = regexp.MustCompile(`^[\w+-]+(/[\w+-]+)*$`)

// parseDates sets the dates of the window from one date or an inclusive range, from the year 2000
// on.
func (w *Window) parseDates(field string) error {
	firstText, lastText, isRange := strings.Cut(field, "..")
	if !isRange {
		lastText = firstText
	}
	first, firstErr := time.Parse(time.DateOnly, firstText)
	last, lastErr := time.Parse(time.DateOnly, lastText)
	isMalformed := firstErr != nil || lastErr != nil
	if isMalformed || last.Before(first) || first.Year() < 2000 {
		return errors.New("a date or an ascending date range. Examples: 2026-12-24, 2026-12-20..2027-01-05")
	}
	w.first = first.Unix() / 86400
	w.last = last.Unix() / 86400
	return nil
}

// parseDays sets the weekdays of the window from a comma-separated list of days and ranges. A range
// may wrap around the end of the week, as in Fri-Mon.
func (w *Window) parseDays(field string) error {
	names := []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	for item := range strings.SplitSeq(strings.ToLower(field), ",") {
		firstName, lastName, isRange := strings.Cut(item, "-")
		if !isRange {
			lastName = firstName
		}
		first, last := slices.Index(names, firstName), slices.Index(names, lastName)
		if first < 0 || last < 0 {
			return errors.New("a list of days such as Mon-Fri or Sat,Sun, or a time zone such as Europe/Dublin")
		}
		for i := range (last-first+7)%7 + 1 {
			w.weekdays |= 1 << ((first + i) % 7)
		}
	}
	return nil
}

// parseHours sets the hours of the window from a range such as 09:00-16:00. Only the end of the
// range may be 24:00.
func (w *Window) parseHours(field string) error {
	fromText, toText, _ := strings.Cut(field, "-")
	w.from = parseTimeOfDay(fromText)
	w.to = parseTimeOfDay(toText)
	isMalformed := w.from < 0 || w.to < 0
	if isMalformed || w.from == w.to || w.from == day {
		return errors.New("a range of two different times, such as 09:00-16:00")
	}
	return nil
}

// parseTimeOfDay parses a time from 00:00 to 24:00 as a duration since midnight. It returns a
// negative value for any other text.
func parseTimeOfDay(text string) time.Duration {
	if text == "24:00" {
		return day
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return -1
	}
	return sinceMidnight(t)
}

// sinceMidnight returns the time of day that a clock in the zone of t shows, as a duration.
func sinceMidnight(t time.Time) time.Duration {
	h, m, s := t.Clock()
	return time.Duration(h*3600+m*60+s)*time.Second + time.Duration(t.Nanosecond())
}

// HasKnownZone reports whether the window's zone is in the time zone data of this process.
func (w Window) HasKnownZone() bool { return w.zone != nil }

// Contains reports whether t is in the window. A window with an unknown zone contains all times, so
// that a freeze fails closed. A caller that treats a window as a permission must therefore check
// [Window.HasKnownZone] first.
func (w Window) Contains(t time.Time) bool {
	if !w.HasKnownZone() {
		return true
	}
	t = t.In(w.zone)
	_, offset := t.Zone()
	date := (t.Unix() + int64(offset)) / 86400
	at := sinceMidnight(t)
	switch {
	case w.to < w.from && at < w.to:
		date-- // The hours after midnight belong to the previous day.
	case at < w.from, w.from < w.to && at >= w.to:
		return false
	}
	const thursday = 4 // Day 0, which is 1970-01-01, was a Thursday.
	matchesDate := w.last == 0 || w.first <= date && date <= w.last
	matchesWeekday := w.weekdays == 0 || w.weekdays&(1<<uint((date+thursday)%7)) != 0
	return matchesDate && matchesWeekday
}

// End returns the first time from t on that is outside the window, or t + [Horizon] if that is
// earlier. It returns t itself if t is outside the window.
func (w Window) End(t time.Time) time.Time { return w.firstTimeWhere(t, false) }

// Next returns the first time from t on that is in the window, or t + [Horizon] if that is earlier.
func (w Window) Next(t time.Time) time.Time { return w.firstTimeWhere(t, true) }

// firstTimeWhere returns the first time from t on for which Contains returns inside, or t + Horizon
// if that is earlier.
func (w Window) firstTimeWhere(t time.Time, inside bool) time.Time {
	limit := t.Add(Horizon)
	for ; t.Before(limit); t = w.NextBoundary(t) {
		if w.Contains(t) == inside {
			return t
		}
	}
	return limit
}

// NextBoundary returns the next time after t at which the result of [Window.Contains] may change.
// That is the start or the end of the hours, midnight, or a change of the zone's offset, so it is
// at most a day later.
func (w Window) NextBoundary(t time.Time) time.Time {
	if !w.HasKnownZone() {
		return t.Add(day)
	}
	t = t.In(w.zone)
	at, next := sinceMidnight(t), day
	for _, edge := range []time.Duration{w.from, w.to} {
		if edge > at {
			next = min(next, edge)
		}
	}
	edge := t.Add(next - at)
	if _, change := t.ZoneBounds(); change.After(t) && change.Before(edge) {
		return change
	}
	return edge
}
