// Package calendar reads stretches of wall time as people write them, for freezes and drills:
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

// Window is a set of moments: those at which a clock in its zone shows one of its days and hours. So an hour that daylight saving
// leaves out is not in it, and one that it repeats is in it twice.
type Window struct {
	first, last int64 // dates, in days since 1970; both are in it. 0, 0 = any
	weekdays    uint8 // bit 0 is Sunday; 0 = any
	from, to    time.Duration
	zoneName    string         // The IANA name, if the window has one.
	zone        *time.Location // nil if it is not known
}

const day = 24 * time.Hour

// Horizon is how far [Window.End] and [Window.Next] look.
const Horizon = 5 * 366 * day

// Parse reads up to four words, in any order, and returns all their faults:
//
//   - dates: 2026-12-24, or 2026-12-20..2027-01-05 with both in it
//   - days of the week: Sat, Mon-Fri, Mon,Wed-Thu
//   - hours: 09:00-16:00, without its end; 22:00-04:00 belongs to the day on which it begins
//   - a zone: UTC (the default), +01:00 or Europe/Dublin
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

func parseSyntax(text string) (Window, error) {
	w := Window{to: day, zone: time.UTC}
	var faults []string
	seen := map[string]bool{}
	for _, word := range strings.Fields(text) {
		part, read := "zone", w.readZone
		switch digit := word[0] >= '0' && word[0] <= '9'; {
		case digit && strings.Contains(word, ":"):
			part, read = "hours", w.readHours
		case digit:
			part, read = "dates", w.readDates
		case word != "UTC" && !strings.ContainsAny(word, "/:"):
			part, read = "days", w.readDays
		}
		if seen[part] {
			faults = append(faults, fmt.Sprintf("this time window already specifies its %[2]s, so %[1]q cannot be added. Use two separate time windows", word, part))
		} else if want := read(word); want != "" {
			faults = append(faults, fmt.Sprintf("%q is not %s", word, want))
		}
		seen[part] = true
	}
	if !seen["hours"] && !seen["dates"] && !seen["days"] {
		faults = append(faults, "a time window requires dates, days or hours, such as Mon-Fri 09:00-16:00 Europe/Dublin")
	}
	if faults != nil {
		return Window{}, errors.New(strings.Join(faults, "; "))
	}
	return w, nil
}

// CheckZone returns an error if a valid window names a zone that this process does not know.
func CheckZone(text string) error {
	if w, err := Parse(text); err == nil && !w.HasKnownZone() {
		return fmt.Errorf("unknown time zone %s (tzdata %s). Use a name such as Europe/Dublin, or an offset such as +01:00",
			w.zoneName, zones().version)
	}
	return nil
}

// The readers return what they wanted, if the word is not that.

func (w *Window) readZone(word string) (want string) {
	switch {
	case word == "UTC":
	case word[0] == '+' || word[0] == '-':
		offset := clock(word[1:])
		if offset < 0 || offset > 14*time.Hour {
			return "a UTC offset such as +01:00"
		}
		if word[0] == '-' {
			offset = -offset
		}
		w.zone = time.FixedZone(word, int(offset/time.Second))
	case len(word) > 64 || !zoneNameForm.MatchString(word):
		return "a time zone such as Europe/Dublin"
	default:
		w.zoneName = word
	}
	return ""
}

var zoneNameForm = regexp.MustCompile(`^[\w+-]+(/[\w+-]+)*$`)

func (w *Window) readDates(word string) (want string) {
	a, b, span := strings.Cut(word, "..")
	if !span {
		b = a
	}
	first, err1 := time.Parse(time.DateOnly, a)
	last, err2 := time.Parse(time.DateOnly, b)
	if err1 != nil || err2 != nil || last.Before(first) || first.Year() < 2000 {
		return "a date such as 2026-12-24, or an ascending date range such as 2026-12-20..2027-01-05"
	}
	w.first, w.last = first.Unix()/86400, last.Unix()/86400
	return ""
}

func (w *Window) readDays(word string) (want string) {
	names := []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}
	for item := range strings.SplitSeq(strings.ToLower(word), ",") {
		a, b, span := strings.Cut(item, "-")
		if !span {
			b = a
		}
		first, last := slices.Index(names, a), slices.Index(names, b)
		if first < 0 || last < 0 {
			return "a list of days such as Mon-Fri or Sat,Sun, or a time zone such as Europe/Dublin"
		}
		for i := range (last-first+7)%7 + 1 {
			w.weekdays |= 1 << ((first + i) % 7)
		}
	}
	return ""
}

func (w *Window) readHours(word string) (want string) {
	a, b, _ := strings.Cut(word, "-")
	w.from, w.to = clock(a), clock(b)
	if w.from < 0 || w.to < 0 || w.from == w.to || w.from == day {
		return "a range of two different times, such as 09:00-16:00"
	}
	return ""
}

// clock reads 00:00 to 24:00; anything else is negative.
func clock(text string) time.Duration {
	if text == "24:00" {
		return day
	}
	t, err := time.Parse("15:04", text)
	if err != nil {
		return -1
	}
	return sinceMidnight(t)
}

func sinceMidnight(t time.Time) time.Duration {
	h, m, s := t.Clock()
	return time.Duration(h*3600+m*60+s)*time.Second + time.Duration(t.Nanosecond())
}

// HasKnownZone reports whether the window's zone is in the time zone data of this process.
func (w Window) HasKnownZone() bool { return w.zone != nil }

// Contains says whether t is in the window. One that is not [Window.HasKnownZone] contains everything, so that a freeze holds; who
// takes a window as a permission has to ask for that first.
func (w Window) Contains(t time.Time) bool {
	if !w.HasKnownZone() {
		return true
	}
	t = t.In(w.zone)
	_, offset := t.Zone()
	date, at := (t.Unix()+int64(offset))/86400, sinceMidnight(t)
	switch {
	case w.to < w.from && at < w.to:
		date-- // the night of the day before
	case at < w.from, w.from < w.to && at >= w.to:
		return false
	}
	const thursday = 4 // 1970-01-01
	return (w.last == 0 || w.first <= date && date <= w.last) && (w.weekdays == 0 || w.weekdays&(1<<uint((date+thursday)%7)) != 0)
}

// End returns when the stretch that contains t ends: t itself if it is not in the window, t + [Horizon] at the latest.
func (w Window) End(t time.Time) time.Time { return w.until(t, false) }

// Next returns the first moment from t on that is in the window, t + [Horizon] at the latest.
func (w Window) Next(t time.Time) time.Time { return w.until(t, true) }

func (w Window) until(t time.Time, inside bool) time.Time {
	limit := t.Add(Horizon)
	for ; t.Before(limit); t = w.NextBoundary(t) {
		if w.Contains(t) == inside {
			return t
		}
	}
	return limit
}

// NextBoundary returns a moment after t, at most a day later, before which [Window.Contains] says the same as at t.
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
