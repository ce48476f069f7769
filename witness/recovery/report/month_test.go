package report_test

import (
	"archive/zip"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/recovery/report"
	"github.com/quorate/quorate/witness/service/availability"
	"github.com/quorate/quorate/witness/service/risklog"
)

const formula = `=HYPERLINK("http://example.com/","x")`

// newMonthFixture returns witnesses that have recorded March 2027 and the first hour of April. The
// service "shop" had one outage of 90 s, and the service "wiki" was never observed.
func newMonthFixture(t *testing.T) *fixture {
	r := newFixture(t)
	start, end, _ := availability.ParseMonth("2027-03")
	record := func(from, until int64, shop availability.Observation) {
		shop.Service = "shop"
		shop.Profile = &availability.Profile{
			Owner: formula, Tier: hostile, Target: 99.9, RTO: 60_000, RPO: new(int64(1000)), Clusters: []string{"demo"},
		}
		wiki := availability.Observation{Service: "wiki", Profile: &availability.Profile{
			Target: 99, Clusters: []string{"docs"}, Unmeasured: []string{"docs"}, ThirdParties: []string{"sso"},
		}}
		previous := r.State().Availability.Elapsed
		r.Must(t, availability.Record{
			From: from, Until: until, Previous: previous, Elapsed: previous + 1,
			Services: []availability.Observation{shop, wiki},
		})
	}
	outage := start + time.Hour.Milliseconds()
	record(start-60_000, start-50_000, availability.Observation{})
	record(start, end, availability.Observation{
		Method: availability.Method{Interval: 100},
		Spans: []availability.Span{
			{From: start, To: outage},
			{From: outage, To: outage + 90_000, Down: true, Resolution: 100, Clusters: []string{"demo"}},
			{From: outage + 90_000, To: end},
		},
		Changes: []availability.PrimaryChange{{
			Cluster: "demo", Kind: "failover", From: "pg1", To: "pg2", At: outage + 89_000,
			Loss: &recovery.Loss{Transactions: 2, Time: time.Second / 10, IsLowerBound: true, UpperBound: time.Second},
		}},
	})
	record(end, end+time.Hour.Milliseconds(), availability.Observation{})

	cfg := *r.State().Config
	cfg.Drills = []drill.Spec{{Name: "quorum", Kind: drill.KindWitnessLoss, Interval: "7d"}}
	r.Must(t, witness.Configure{Config: cfg},
		drill.Schedule{Occurrence: drill.Occurrence{Drill: "quorum", Due: 1, From: 2, Until: 3}},
		drill.Skip{Drill: "quorum", ScheduledAt: 2, By: "anna", Reason: hostile},
		risklog.Update{Opened: []risklog.Risk{{ID: "feed", Text: formula}, {ID: "backup", Text: hostile}}},
		risklog.Update{Closed: []string{"feed"}})
	r.Advance(31 * 24 * time.Hour)
	r.Must(t, risklog.Update{Closed: []string{"backup"}})
	return r
}

func TestMonthReport(t *testing.T) {
	r := newMonthFixture(t)
	signed, page := r.issueReport(t, report.Options{Month: "2027-03"})
	must.Contain(t, string(page), "<h1>Service levels in 2027-03</h1>",
		"1 of 2 services missed an objective, and the result of 1 service is unknown",
		"an unknown result (too little data): 1", ">99.9966%<", ">not observed<", ">1m30s<",
		"failover of demo from pg1 to pg2", "0.10 s to 1.00 s, 2 test transactions lost", "third parties: sso",
		"Risks opened: 2. Closed: 1. Open at the end of the period: 1. There may have been more",
		"Drills (excluding dry runs): 1 skipped.", "Restore drills: none", "does not state or imply compliance")
	must.Equal(t, bytes.Count(page, []byte("</script>"))+bytes.Count(page, []byte("<img")), 1, "foreign text is markup")

	var content report.Report
	must.NoError(t, json.Unmarshal(signed.Report, &content))
	shop, wiki := content.ServiceLevels.Services[0], content.ServiceLevels.Services[1]
	must.Equal(t, fmt.Sprintln(shop.Downtime, shop.Unobserved, shop.AvailabilityResult, shop.RTOResult, shop.RPOResult),
		"90 0 met missed met\n")
	must.Equal(t, fmt.Sprintln(wiki.Available, int(wiki.Unobserved), wiki.AvailabilityResult), "0 2678400 unknown\n")

	_, page = r.issueReport(t, report.Options{Month: "2027-04"})
	must.Contain(t, string(page), "2027-04 (partial)</h1>", "Partial month:", "to 2027-04-01 01:00:00")
	_, err := r.signers[0].Issue(t.Context(), report.Options{Month: "2027-05"})
	must.Equal(t, entry.ErrorCode(err), entry.CodeNotFound)
	must.Contain(t, err.Error(), "2027-02, 2027-03, 2027-04")
}

func TestAllFormatsOfAMonthVerify(t *testing.T) {
	r := newMonthFixture(t)
	signed, _ := r.issueReport(t, report.Options{Month: "2027-03"})
	raw := must.Get(signed.ZIP())(t)
	archive := must.Get(zip.NewReader(bytes.NewReader(raw), int64(len(raw))))(t)
	table := must.Get(fs.ReadFile(archive, "service-report-2027-03.csv"))(t)
	for _, name := range []string{"service-report-2027-03.html", "service-report-2027-03.json"} {
		file := must.Get(fs.ReadFile(archive, name))(t)
		verification := must.Get(report.Verify(file, r.trusted))(t)
		verification.CheckCSV(table)
		must.Equal(t, verification.IsValid(), true, name, verification.Error)
		verification.CheckCSV(bytes.Replace(table, []byte(",90,"), []byte(",9,"), 1))
		must.Contain(t, verification.Error, "the CSV file does not match")
		changed := bytes.Replace(file, []byte("missed"), []byte("met"), 1)
		must.Equal(t, must.Get(report.Verify(changed, r.trusted))(t).IsValid(), false, name)
	}

	guarded := 0
	for _, row := range must.Get(csv.NewReader(bytes.NewReader(table)).ReadAll())(t) {
		for _, cell := range row {
			must.Equal(t, strings.IndexAny(cell, "=+-@\t\r") == 0, false, cell)
			if cell == "'"+formula {
				guarded++
			}
		}
	}
	must.Equal(t, guarded, 2)
	must.Contain(t, string(table), "2027-03,false,incident,shop,demo,2027-03-01T01:00:00.000Z,"+
		"2027-03-01T01:01:30.000Z,duration_seconds,90,60,0.1,missed,\r\n")
}
