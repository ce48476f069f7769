package availability_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/service/availability"
)

const second = 1000

var march = time.Date(2027, 3, 1, 0, 0, 0, 0, time.UTC).UnixMilli()

// parseSpans reads one character for each second from start: + is available, - is down, and a space
// is unobserved.
func parseSpans(start int64, text string) (spans []availability.Span) {
	for i, c := range text {
		if from := start + int64(i)*second; c != ' ' {
			spans = availability.Append(spans, availability.Span{From: from, To: from + second, Down: c == '-'})
		}
	}
	return spans
}

// formatSpans is the inverse of parseSpans for the start 0.
func formatSpans(spans []availability.Span) (text string) {
	for _, span := range spans {
		symbol := "+"
		if span.Down {
			symbol = "-"
		}
		text += strings.Repeat(" ", int(span.From/second)-len(text))
		text += strings.Repeat(symbol, int((span.To-span.From)/second))
	}
	return text
}

func TestCombine(t *testing.T) {
	lists := map[string][]availability.Span{
		"a": parseSpans(0, "+++-++-+- +"),
		"b": parseSpans(0, "++--+--   +"),
		"c": parseSpans(0, "+---      +"),
	}
	must.Equal(t, formatSpans(availability.CombineWitnesses(lists, 3)), "++--++-   +")
	must.Equal(t, formatSpans(availability.CombineWitnesses(lists, 5)), "++--      +")
	combined := availability.CombineClusters(lists)
	must.Equal(t, formatSpans(combined), "+--- -- - +")
	must.Equal(t, fmt.Sprint(combined[1].Clusters, combined[2].Clusters), "[a b c] [a b]")
	lists["no endpoint"] = nil
	must.Equal(t, formatSpans(availability.CombineClusters(lists)), " --- -- -")
}

// fixture records the service "shop", and restarts from a snapshot after each command.
type fixture struct {
	*memlog.Log
	now int64
}

// newFixture returns a record in which the observation of "shop" begins at start.
func newFixture(t *testing.T, start int64) *fixture {
	f := &fixture{Log: memlog.NewBootstrapped(t), now: start - availability.Delay - 1}
	f.RestartAfterEachEntry = true
	f.add(f.now+1, availability.Observation{})
	f.add(start, availability.Observation{})
	return f
}

// add records the period up to until.
func (f *fixture) add(until int64, o availability.Observation) availability.Record {
	o.Service = "shop"
	if o.Profile == nil {
		o.Profile = &availability.Profile{Target: 90, RTO: 5 * second, RPO: new(int64(0))}
	}
	previous := f.State().Availability.Elapsed
	cmd := availability.Record{
		From: f.now, Until: until, Previous: previous, Elapsed: previous + 1, Services: []availability.Observation{o},
	}
	f.MustApply(cmd)
	f.now = until
	return cmd
}

// observe records one period for each text, in the notation of parseSpans.
func (f *fixture) observe(texts ...string) {
	for _, text := range texts {
		f.add(f.now+int64(len(text))*second, availability.Observation{Spans: parseSpans(f.now, text)})
	}
}

func (f *fixture) recordOf(month string) *availability.ServiceMonth {
	return f.State().Availability.Service(month, "shop")
}

func TestResults(t *testing.T) {
	up := strings.Repeat("+", 40)
	for text, want := range map[string]string{
		up:                       "met not-tested []",
		up + "--|--+":            "met met [met]",
		up + up + "---|+---+":    "met missed [missed]",
		up + "--+++---+":         "missed met [met met]",
		up + "--":                "met unknown [unknown]",
		up + "- +":               "met met [unknown]",
		up + "---+   +":          "unknown unknown [met]",
		up + "      ":            "unknown unknown []",
		" --+" + up + up:         "met met [unknown]",
		up + up + "--   --+":     "met unknown [unknown unknown]",
		up + up + "--+++--+  ":   "met met [met met]",
		up + up + "  ------  ++": "unknown missed [missed]",
	} {
		f := newFixture(t, march-second)
		f.observe("+")
		f.observe(strings.Split(text, "|")...)
		r, length := f.recordOf("2027-03"), f.now-march
		var incidents []availability.Result
		for _, incident := range r.Incidents {
			incidents = append(incidents, r.IncidentResult(incident))
		}
		must.Equal(t, fmt.Sprintf("%s %s %v", r.AvailabilityResult(length), r.RTOResult(length), incidents), want, text)
		must.Equal(t, r.Downtime, int64(strings.Count(text, "-"))*second, text)
		must.Equal(t, r.Unobserved(length), int64(strings.Count(text, " "))*second, text)
	}
}

func TestConnectionsDoNotShowThatAnObjectiveIsMet(t *testing.T) {
	f := newFixture(t, march)
	f.add(march+second, availability.Observation{
		Method: availability.Method{ConnectsOnly: true}, Spans: parseSpans(march, "+"),
	})
	f.observe("+")
	must.Equal(t, f.recordOf("2027-03").AvailabilityResult(2*second), availability.Unknown)
	must.Equal(t, f.recordOf("2027-03").RTOResult(2*second), availability.Unknown)
}

// With a long interval, the start of an outage is recorded as available before a test write fails.
func TestRareTestWritesDoNotShowThatAnObjectiveIsMet(t *testing.T) {
	for interval, want := range map[int64]string{second: "met met met", 600 * second: "unknown unknown unknown"} {
		f := newFixture(t, march)
		f.add(march+second, availability.Observation{
			Method: availability.Method{Interval: interval}, Spans: parseSpans(march, "+"),
		})
		f.observe(strings.Repeat("+", 40) + "--+")
		r, length := f.recordOf("2027-03"), f.now-march
		must.Equal(t, fmt.Sprintf("%s %s %s",
			r.AvailabilityResult(length), r.RTOResult(length), r.IncidentResult(r.Incidents[0])), want)
	}
}

func TestOutageAcrossTheEndOfAMonth(t *testing.T) {
	f := newFixture(t, march-4*second)
	f.observe("+---", "---+")
	before, after := f.recordOf("2027-02"), f.recordOf("2027-03")
	must.Equal(t, before.Downtime, 3*second)
	must.Equal(t, before.IncidentResult(before.Incidents[0]), availability.Unknown)
	must.Equal(t, after.Downtime, 3*second)
	must.Equal(t, after.LongestIncident, 6*second)
	must.Equal(t, after.RTOResult(4*second), availability.Missed)
}

func TestUnobservedTimeAtTheEndOfAMonth(t *testing.T) {
	many := strings.Repeat("+++--", 110) + "+" // These incidents displace a shorter one from the list.
	for _, c := range []struct{ february, march, want string }{
		{"+      ", "--+", "unknown"},
		{"+      ", " --+", "unknown"},
		{"+---", "   -+", "unknown"},
		{"+     -", "-+", "unknown"},
		{"+      ", "-" + many, "unknown"},
		{"+      ", "+++--+", "met"},
		{"+", "--+", "met"},
		{"+-", "--+", "met"},
	} {
		f := newFixture(t, march-int64(len(c.february))*second)
		f.observe(c.february, c.march)
		must.Equal(t, string(f.recordOf("2027-03").RTOResult(f.now-march)), c.want, c)
	}

	f := newFixture(t, march-4*second)
	f.observe("+-- ", "      +")
	must.Equal(t, f.recordOf("2027-02").RTOResult(4*second), availability.Unknown, "the outage may have continued")
}

func TestNoTimeIsCountedTwiceOrBeforeTheServiceExisted(t *testing.T) {
	f := &fixture{Log: memlog.NewBootstrapped(t), now: march}
	f.observe("+++", "+++++++")
	must.Equal(t, f.recordOf("2027-03").Available, 2*second)
	repeated := f.add(f.now+second, availability.Observation{Spans: parseSpans(f.now, "+++")})
	f.ExpectRejectedAs(entry.CodeConflict, "", repeated)
	f.now -= 3 * second // The clock was set back.
	f.observe("++++")
	must.Equal(t, f.recordOf("2027-03").Available, 4*second)
}

func TestDataLossIsAddedWhenItIsMeasured(t *testing.T) {
	f := newFixture(t, march)
	f.observe("+")
	must.Equal(t, f.recordOf("2027-03").RPOResult(), availability.NotTested)
	record := func(id uint64, at int64, loss *recovery.Loss) availability.Result {
		change := availability.PrimaryChange{Cluster: "demo", Transition: id, At: at, Loss: loss}
		f.add(f.now+second, availability.Observation{Changes: []availability.PrimaryChange{change}})
		return f.recordOf("2027-03").RPOResult()
	}
	first := f.now
	must.Equal(t, record(1, first, nil), availability.Unknown)
	must.Equal(t, record(1, first, &recovery.Loss{}), availability.Met)
	must.Equal(t, record(2, f.now, &recovery.Loss{IsLowerBound: true}), availability.Unknown)
	must.Equal(t, record(3, f.now, &recovery.Loss{Transactions: 1}), availability.Missed)
	for id := range uint64(110) {
		must.Equal(t, record(4+id, f.now, &recovery.Loss{}), availability.Missed)
	}
	must.Equal(t, f.recordOf("2027-03").ChangeCount, 113)
	must.Equal(t, len(f.recordOf("2027-03").Changes), 100)
}

func TestDataLossIsAddedAfterTheEndOfTheMonth(t *testing.T) {
	f := newFixture(t, march-second)
	change := availability.PrimaryChange{Cluster: "demo", Transition: 1, At: f.now}
	record := func() availability.Result {
		f.add(f.now+second, availability.Observation{Changes: []availability.PrimaryChange{change}})
		return f.recordOf("2027-02").RPOResult()
	}
	must.Equal(t, record(), availability.Unknown)
	must.Equal(t, record(), availability.Unknown)
	hash, shared := f.State().Hash(), f.State()
	change.Loss = &recovery.Loss{Transactions: 1}
	must.Equal(t, record(), availability.Missed)
	must.Equal(t, shared.Hash(), hash, "an earlier state was modified")
	must.Equal(t, f.recordOf("2027-02").ChangeCount, 1)
	must.Equal(t, f.recordOf("2027-03").ChangeCount, 0)
}

func TestRecordIsBoundedAndSurvivesARestore(t *testing.T) {
	f := newFixture(t, march)
	earlier := f.State()
	f.observe("+------+++")
	hash, shared := f.State().Hash(), f.State()
	f.observe(strings.Repeat("-+++", 300))
	must.Equal(t, shared.Hash(), hash, "an earlier state was modified")
	must.Equal(t, earlier.Availability.HasMonth("2027-03"), false)
	r := f.recordOf("2027-03")
	must.Equal(t, fmt.Sprint(r.IncidentCount, len(r.Incidents), r.Downtime, r.Incidents[0].Duration()),
		"301 100 306000 6000")

	f.DoAtIndex(1<<40, f.RestoreCommand("w1"))
	must.Equal(t, f.State().Incarnation, 1)
	must.Equal(t, f.recordOf("2027-03").Downtime, r.Downtime)

	// A clock that jumps far ahead must not expire the record.
	f.now = time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()
	f.observe("+")
	for months := 1; months < 30; months++ {
		f.now = time.UnixMilli(march).UTC().AddDate(0, months, 0).UnixMilli()
		f.observe("+")
		must.Equal(t, f.State().Availability.HasMonth("2027-03"), months < 15, months)
	}
	must.Equal(t, len(f.State().Availability.Months()), availability.MaxMonths)
}
