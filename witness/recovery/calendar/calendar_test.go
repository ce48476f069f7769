package calendar

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// Next and End return the expected boundaries, also around daylight saving changes.
func TestWindows(t *testing.T) {
	for _, c := range []struct{ text, at, next, end string }{ // All times are in UTC.
		{"Mon-Fri 09:00-16:00 Europe/Dublin", "2027-01-02 12:00", "2027-01-04 09:00", "2027-01-04 16:00"},
		{"Mon-Fri 09:00-16:00 Europe/Dublin", "2027-07-02 15:00", "2027-07-05 08:00", "2027-07-05 15:00"},
		{"2026-12-20..2027-01-05", "2026-01-01 00:00", "2026-12-20 00:00", "2027-01-06 00:00"},
		{"Sat 22:00-04:00 +01:00", "2027-01-02 01:00", "2027-01-02 21:00", "2027-01-03 03:00"},
		{"-03:30 fri-mon", "2027-01-02 01:00", "2027-01-02 01:00", "2027-01-05 03:30"},
		{"2028-12-31 Australia/Sydney 23:00-24:00", "2028-12-01 00:00", "2028-12-31 12:00", "2028-12-31 13:00"},
		// This hour is skipped on March 28.
		{"Sun 02:00-03:00 Europe/Berlin", "2027-03-27 00:00", "2027-04-04 00:00", "2027-04-04 01:00"},
		{"Sun 02:30-04:00 Europe/Berlin", "2027-03-27 00:00", "2027-03-28 01:00", "2027-03-28 02:00"},
		// This hour occurs twice.
		{"Sun 02:00-03:00 Europe/Berlin", "2027-10-30 00:00", "2027-10-31 00:00", "2027-10-31 02:00"},
		// These zones have kept their summer time since 2026. IANA's release 2026f knows all three.
		{"02:00-04:00 America/Winnipeg", "2027-01-20 00:00", "2027-01-20 07:00", "2027-01-20 09:00"},
		{"02:00-04:00 America/Vancouver", "2027-01-20 00:00", "2027-01-20 09:00", "2027-01-20 11:00"},
		{"02:00-04:00 America/Edmonton", "2027-01-20 00:00", "2027-01-20 08:00", "2027-01-20 10:00"},
	} {
		w, err := Parse(c.text)
		at, _ := time.Parse("2006-01-02 15:04", c.at)
		next := w.Next(at)
		got := next.UTC().Format("2006-01-02 15:04 ") + w.End(next).UTC().Format("2006-01-02 15:04")
		if err != nil || got != c.next+" "+c.end {
			t.Errorf("%v: %s, %v", c, got, err)
		}
	}
}

func TestParseReturnsAllErrors(t *testing.T) {
	for text, faults := range map[string]int{
		"":                           1,
		"UTC":                        1,
		"Mon Tue":                    1,
		"Monday 9-5 +25:00":          3,
		"09:00-09:00 /etc/localtime": 2,
		"2027-02-30 ../a":            2,
		"2027-02-02..2027-02-01":     1,
	} {
		if _, err := Parse(text); err == nil || strings.Count(err.Error(), "; ")+1 != faults {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestUnknownZoneFailsClosed(t *testing.T) {
	const text = "2001-01-01 Europe/Atlantis"
	w, err := Parse(text)
	must.NoError(t, err)
	if now := time.Unix(18e8, 0); CheckZone(text) == nil || !w.Contains(now) || w.End(now) != now.Add(Horizon) {
		t.Errorf("an unknown time zone does not fail closed: %v", w)
	}
}
