package sim

import (
	"slices"
	"strings"
	"testing"
)

// TestSiteFailures cuts sites off and loses them, with clients that write at every site. No two
// primaries may acknowledge commits, and no commit that a synchronous primary acknowledged may be
// lost.
func TestSiteFailures(t *testing.T) {
	n := *schedules / 3
	runCampaign(t, n, 8, Options{Steps: *steps, Sites: true}, func(sum Summary) bool {
		return min(sum.BySync, sum.ByWatchdog) >= n/20 && min(sum.ByQuorum, sum.Assumed) > 0
	})
}

// TestSiteFailuresNoticeFalseEvidence breaks the assumption behind each kind of evidence that a
// primary has stopped. The simulator must then find two primaries or a lost commit.
func TestSiteFailuresNoticeFalseEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		broken InjectedBugs
		first  uint64 // The seed that showed the bug last time, which is tried first.
	}{
		"the watchdog does not fire":                 {InjectedBugs{NoWatchdog: true}, 26},
		"a restart of a standby is not visible":      {InjectedBugs{HideRestarts: true}, 567},
		"the primary drops a standby named in /sync": {InjectedBugs{IgnoreSyncKey: true}, 30},
		"a standby that streams counts as detached":  {InjectedBugs{ReportDetachEarly: true}, 19},
		"Patroni hangs despite the assumption":       {InjectedBugs{FalseAssumption: true}, 31},
	} {
		t.Run(name, func(t *testing.T) {
			harmful := func(v string) bool {
				return strings.Contains(v, "split-brain") || strings.Contains(v, "data loss")
			}
			for seed := c.first; seed < c.first+3000; seed++ {
				if r := Run(seed, Options{Sites: true, Bugs: c.broken}); slices.ContainsFunc(r.Violations, harmful) {
					t.Logf("seed %d: %s", seed, r.Violations[0])
					return
				}
			}
			t.Error("not noticed in 3000 schedules")
		})
	}
}
