package zone_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
	"github.com/quorate/quorate/witness/zone"
)

// newExternalScenario returns a scenario and its configuration, in which the external record corp
// follows the pool.
func newExternalScenario(t *testing.T, edit func(*pool.PoolSpec)) (*scenario.Pool, witness.Config) {
	p, cfg := scenario.NewPool(t, edit), scenario.PoolConfig(edit)
	cfg.Providers = []zone.Provider{{Name: "other", Driver: "x", Settings: map[string]string{"url": "a", "token": "1"}}}
	cfg.ExternalRecords = []zone.ExternalSpec{
		{Name: "corp", Zone: "corp.test", Record: "www", Provider: "other", Pool: "web"},
	}
	p.MustApply(witness.Configure{Config: cfg})
	return p, cfg
}

// applyDueUpdate applies the first due external update and returns its addresses, or nil if no
// update is due.
func applyDueUpdate(p *scenario.Pool) []string {
	p.T.Helper()
	plans := p.State().DueExternalUpdates()
	if len(plans) == 0 {
		return nil
	}
	p.MustApply(plans[0])
	return append([]string{}, plans[0].Values...)
}

// An external record follows a pool. The intent is logged before the write and the outcome after
// it, and the record never names a fenced host.
func TestExternalRecordFollows(t *testing.T) {
	p, cfg := newExternalScenario(t, nil)
	p.RunLeaderUntilIdle()
	plan := func(want string) zone.ExternalUpdate {
		t.Helper()
		due := p.State().DueExternalUpdates()
		if want == "" && len(due) == 0 {
			return zone.ExternalUpdate{}
		}
		if len(due) != 1 || strings.Join(due[0].Values, " ") != want {
			t.Fatalf("due: %+v, want %q", due, want)
		}
		return due[0]
	}
	first := plan("192.0.2.1 192.0.2.2")
	p.MustApply(first)
	index := p.State().Index
	p.ExpectRejectedAs(entry.CodeConflict, "", first)
	p.MustApply(zone.ExternalUpdateResult{Name: "corp", Index: index, Reason: "refused", By: "w1"})
	done := zone.ExternalUpdateResult{Name: "corp", Index: index, OK: true, By: "w1"}
	p.MustApply(done)
	p.ExpectRejectedAs(entry.CodeConflict, "", done)
	plan("")
	p.Step("h1 off")
	p.ExpectRejectedAs(entry.CodeRefused, "plan.unsafe", zone.ExternalUpdate{
		Name:      "corp",
		BaseIndex: index,
		Values:    []string{"192.0.2.1"},
	})
	p.MustApply(plan("192.0.2.2"))
	p.MustApply(zone.ExternalUpdateResult{Name: "corp", Index: p.State().Index, OK: true, By: "w1"})
	// A new secret causes no write, but a new server does.
	for _, c := range []struct{ key, value, due string }{{"token", "2", ""}, {"url", "b", "192.0.2.2"}} {
		cfg.Providers = []zone.Provider{{Name: "other", Driver: "x", Settings: maps.Clone(cfg.Providers[0].Settings)}}
		cfg.Providers[0].Settings[c.key] = c.value
		p.MustApply(witness.Configure{Config: cfg})
		plan(c.due)
	}
	p.Restart()
	cfg.ExternalRecords = []zone.ExternalSpec{
		{Name: "x", Zone: "a.test", Provider: "none"},
		{Name: "y", Zone: "b.test", Record: "y", Provider: "other", Cluster: "none"},
	}
	cfg.Providers = append(cfg.Providers, zone.Provider{Name: "other"})
	memlog.ExpectValidationErrors(t, cfg, "requires a valid `record`", "is served by the witnesses",
		`provider "none", which is not configured`, `"other" is defined twice`, "has no driver",
		"exactly one of `cluster` and `pool`", `cluster "none" is not configured`)
}

// After a restore, every external record is written again, because the lost witnesses may have
// changed it since the backup.
func TestExternalRecordAfterRestore(t *testing.T) {
	p, cfg := newExternalScenario(t, nil)
	p.RunLeaderUntilIdle()
	p.MustApply(p.State().DueExternalUpdates()[0])
	p.MustApply(zone.ExternalUpdateResult{Name: "corp", Index: p.State().Index, OK: true, By: "w1"})
	if due := p.State().DueExternalUpdates(); len(due) != 0 {
		t.Fatalf("due: %+v", due)
	}
	p.MustApply(p.RestoreCommand("w9"))
	if due := p.State().DueExternalUpdates(); len(due) != 1 {
		t.Errorf("after the restore nothing is due: %+v", due)
	}
	p.MustApply(p.State().DueExternalUpdates()[0])
	p.Step("force a down")
	p.Step("force b down")
	p.Step("force c down")
	p.MustApply(p.State().DueExternalUpdates()[0]) // This update has no addresses.
	p.MustApply(p.RestoreCommand("w8"))
	if due := p.State().DueExternalUpdates(); len(due) != 1 || len(due[0].Values) != 0 {
		t.Errorf("got %+v, want one update that removes any address that the lost witnesses published", due)
	}
	cfg.ExternalRecords = append(cfg.ExternalRecords, zone.ExternalSpec{
		Name:     "twice",
		Zone:     "Corp.test.",
		Record:   "WWW",
		Provider: "other",
		Pool:     "web",
	})
	memlog.ExpectOneValidationError(t, cfg, `and "corp" have the same DNS name`)
}

// A target may list the address of a host in any notation. When the host is fenced, the update must
// omit that address. Otherwise the update would be rejected and proposed again forever.
func TestExternalRecordOfAnAddressThatIsOff(t *testing.T) {
	p, _ := newExternalScenario(t, func(s *pool.PoolSpec) {
		s.Targets = []pool.TargetSpec{
			{Name: "a", Addresses: []string{"192.0.2.1", "::ffff:192.0.2.1", "2001:DB8::1", "2001:db8::1"}},
			{Name: "b", Addresses: []string{"192.0.2.2"}},
		}
	})
	if got := applyDueUpdate(p); !slices.Equal(got, []string{"192.0.2.1", "192.0.2.2", "2001:db8::1"}) {
		t.Errorf("%q: an address that is written in two ways is one", got)
	}
	p.Step("h1 off")
	if got := applyDueUpdate(p); !slices.Equal(got, []string{"192.0.2.2", "2001:db8::1"}) {
		t.Errorf("%q with h1 off", got)
	}
}

// An external record follows the when_empty policy of its pool. The witnesses start to manage the
// record when it gets its first address.
func TestExternalRecordFollowsEmptyPolicy(t *testing.T) {
	for policy, want := range map[string][]string{
		"":          {},
		"nodata":    {},
		"servfail":  {},
		"last-good": {"192.0.2.3"},
		"all":       {"192.0.2.1", "192.0.2.2", "192.0.2.3"},
		"fixed":     {"203.0.113.9"},
	} {
		p, _ := newExternalScenario(t, func(s *pool.PoolSpec) {
			s.InitialState, s.DNSPolicy = "down", host.DNSPolicy{WhenEmpty: policy}
			if policy == "fixed" {
				s.DNSPolicy.Fixed = []string{"203.0.113.9"}
			}
		})
		if got := applyDueUpdate(p); len(want) == 0 && got != nil {
			t.Errorf("%q: the name was updated to %q before any health check, want no update", policy, got)
		}
		p.Step("all c up")
		if got := applyDueUpdate(p); !slices.Equal(got, []string{"192.0.2.3"}) {
			t.Errorf("%q: c is up: %q", policy, got)
		}
		p.Step("all c down")
		if got := applyDueUpdate(p); (got == nil) != (policy == "last-good") || got != nil && !slices.Equal(got, want) {
			t.Errorf("%q: all are down: %q, want %q", policy, got, want)
		}
	}
}
