package cluster_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

func TestExpectedDifferenceMatchesWildcards(t *testing.T) {
	const item = "file:/etc/a[1]/b:content"
	for pattern, want := range map[string]bool{
		item:              true,
		"file:*":          true,
		"file:*/b:*":      true,
		"file:/etc/a":     false,
		"file:*:mode":     false,
		"file:*b*a*":      false,
		item + "*content": false,
		"redis:*":         false,
	} {
		must.Equal(t, (&cluster.ExpectedDifference{Item: pattern}).Covers(item, "pg1"), want, pattern)
	}
}

func TestDriftAndPriceErrorsAreReportedTogether(t *testing.T) {
	cfg := memlog.NewTwoSites(t).Config()
	cfg.Sites = []host.Site{{Name: "north", EgressPrice: &host.EgressPrice{Currency: "euro"}}, {Name: "south"}}
	cfg.Clusters[0].Drift.Expected = []cluster.ExpectedDifference{{Item: "work_mem", Members: []string{"pg9"}}}
	cfg.Clusters[1].Drift.Enabled = true
	memlog.ExpectValidationErrors(t, cfg, "`per_gib` must be greater than 0", "three-letter code",
		"`item` must have the form SOURCE:NAME", "`reason` must explain",
		`"pg9" is not a member`, "nothing to compare")
}
