package hardware

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/service"
)

func TestLifecycle(t *testing.T) {
	// In UTC, the day is still 1 January.
	now := time.Date(2027, time.January, 2, 8, 59, 0, 0, time.FixedZone("Tokyo", 9*3600))
	all := Lifecycle([]Contract{
		{Name: "perpetual", Ends: "9999-12-31"},
		{Name: "day-91", Ends: "2027-04-02"},
		{Name: "day-90", Ends: "2027-04-01", Cost: 0.1, Currency: "USD"},
		{Name: "short-warning", Ends: "2027-01-09", WarnBefore: entry.Duration(7 * day)},
		{Name: "today", Ends: "2027-01-01", Cost: 0.2, Currency: "USD"},
		{Name: "yesterday", Ends: "2026-12-31", Cost: 900, Currency: "EUR"},
	}, now)
	var got string
	for _, c := range all {
		got += fmt.Sprintln(c.Name, c.DaysLeft, c.Status)
	}
	must.Equal(t, got, "yesterday -1 expired\ntoday 0 expiring\nshort-warning 8 active\nday-90 90 expiring\n"+
		"day-91 91 active\nperpetual 2912077 active\n")
	must.Equal(t, fmt.Sprint(SumCosts(all)), "{6 [{900 EUR} {0.3 USD}] 3}")
}

func TestValidateReportsAllErrors(t *testing.T) {
	v := &host.Validator{}
	v.DefinedNames("host")["db1"] = true
	Validate(v, HealthPolicy{Interval: new(entry.Duration(time.Second))}, []Contract{
		{Name: "a", Kind: "license", Ends: "2027-03-31", Covers: []service.Component{"host:db1"}},
		{Name: "a", Kind: "lease", Ends: "2027-02-30", Cost: 5, Covers: []service.Component{"host:db9", "db1"}},
		{Name: "b", Cost: -1, Currency: "EUR", WarnBefore: entry.Duration(time.Hour)},
	})
	var paths []string
	for _, err := range v.Errors {
		paths = append(paths, err.Path)
	}
	must.Equal(t, fmt.Sprint(paths), "[hardware_health.interval contracts[1].name contracts[1].kind contracts[1].ends "+
		"contracts[1].currency contracts[1].covers[0] contracts[1].covers[1] "+
		"contracts[2].kind contracts[2].ends contracts[2].warn_before contracts[2].cost]")
}
