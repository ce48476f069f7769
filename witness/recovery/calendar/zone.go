package calendar

import (
	_ "embed"
	"slices"
	"strings"
	"sync"
	"time"
)

// zones has a line for each rule that is in force, in the form of POSIX's TZ, and the zones that follow it. The appliance has no zone
// files, and time/tzdata would add 400 kB for a past in which no window lies. go test -update makes it from Go's own copy of IANA's data.
//
//go:embed zones.txt
var zones string

var loaded sync.Map // *time.Location by name

func (w *Window) readZone(word string) (want string) {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/_+-"
	switch sign := strings.IndexByte("- +", word[0]) - 1; {
	case word == "UTC":
	case sign >= -1:
		offset := clock(word[1:])
		if offset < 0 || offset > 14*time.Hour {
			return "an offset as in +01:00"
		}
		w.zone = time.FixedZone(word, sign*int(offset/time.Second))
	case strings.Trim(word, letters) != "" || len(word) > 64 || slices.Contains(strings.Split(word, "/"), ""):
		return "a zone as in Europe/Dublin"
	default:
		w.zone = named(word)
	}
	return ""
}

// named returns a zone, or nil.
func named(name string) *time.Location {
	if zone, ok := loaded.Load(name); ok {
		return zone.(*time.Location)
	}
	for line := range strings.Lines(zones) {
		if words := strings.Fields(line); slices.Contains(words[1:], name) {
			zone := byRule(name, words[0])
			loaded.Store(name, zone)
			return zone
		}
	}
	return nil
}

// byRule wraps a rule in a zone file without a past (RFC 9636): two headers with one empty type each, and the rule as the footer.
func byRule(name, rule string) *time.Location {
	part := "TZif2" + strings.Repeat("\x00", 15+4*4) + "\x00\x00\x00\x01\x00\x00\x00\x01" + strings.Repeat("\x00", 6+1)
	zone, _ := time.LoadLocationFromTZData(name, []byte(part+part+"\n"+rule+"\n")) // nil, so not known, if it fails
	return zone
}
