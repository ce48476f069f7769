package zone_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/scenario"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// keyScenario is a scenario with the zone a.test, for tests of its DNSSEC keys.
type keyScenario struct{ *scenario.Pool }

func newKey(id string) zone.AddZoneKey {
	return zone.AddZoneKey{
		By:  "anna",
		Key: zone.ZoneKey{Zone: "a.test.", ID: id, DS: "ds of " + id, Private: entry.SealedPrefix + "1:x"},
	}
}

// advanceKey returns the command that moves a key to a stage. ds is the TTL of the DS records in
// the parent zone.
func advanceKey(id, stage string, ds time.Duration) zone.AdvanceZoneKey {
	return zone.AdvanceZoneKey{Zone: "a.test.", ID: id, Stage: stage, DSTTL: ds, By: "anna"}
}

// newSignedScenario returns a scenario whose keys are in the given stages, such as "1 active, 2
// incoming, 3z active". The suffix z marks a zone-signing key.
func newSignedScenario(t *testing.T, keys string) keyScenario {
	t.Helper()
	p := keyScenario{scenario.NewPool(t, nil)}
	for key := range strings.SplitSeq(keys, ", ") {
		id, stage, _ := strings.Cut(key, " ")
		id, zsk := strings.CutSuffix(id, "z")
		add := newKey(id)
		add.Key.ZSK = zsk
		if p.MustApply(add); stage != zone.KeyIncoming {
			p.advanceAndApplyDue(zone.KeyPropagationDelay)
		}
		if stage == zone.KeyActive && !zsk {
			p.MustApply(advanceKey(id, zone.KeyActive, 0))
		}
	}
	return p
}

// advanceAndApplyDue advances the clock, applies the key steps that are then due, and returns them.
func (p keyScenario) advanceAndApplyDue(d time.Duration) []zone.AdvanceZoneKey {
	p.T.Helper()
	p.Advance(d)
	due := p.State().DueZoneKeySteps(p.Now())
	for _, step := range due {
		p.MustApply(step)
	}
	return due
}

// expectStages fails the test unless the keys have the given IDs and stages.
func (p keyScenario) expectStages(want string) {
	p.T.Helper()
	var got []string
	for _, k := range p.State().ZoneKeys() {
		got = append(got, k.ID+" "+k.Stage)
	}
	if strings.Join(got, ", ") != want {
		p.T.Fatalf("the keys are %q, want %q", got, want)
	}
}

// A rollover advances with time, and no step can be taken early.
func TestZoneKeyRollOver(t *testing.T) {
	p := keyScenario{scenario.NewPool(t, nil)}
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "b.test.", ID: "1", DS: "x", Private: "x"}},
		"not configured")
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "1", DS: "x", Private: "in clear"}},
		"encrypted private key")
	if p.MustApply(newKey("1")); p.State().DNSIndex != p.State().Index {
		t.Error("the DNS index did not advance, so the answers are not rebuilt")
	}
	p.ExpectRejected(advanceKey("1", zone.KeyActive, 24*time.Hour), "for another 2h0m0s")
	p.advanceAndApplyDue(2 * time.Hour)
	p.MustApply(advanceKey("1", zone.KeyActive, 24*time.Hour))
	p.expectStages("1 active")
	p.MustApply(newKey("2"))
	p.ExpectRejected(newKey("3"), "already has a DNSSEC key rollover in progress")
	p.advanceAndApplyDue(time.Hour)
	p.expectStages("1 active, 2 incoming")
	p.advanceAndApplyDue(time.Hour)
	p.MustApply(advanceKey("2", zone.KeyActive, 24*time.Hour))
	p.Restart()
	p.expectStages("1 leaving, 2 active")
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "1"}, "for another 24h0m0s")
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "2"}, "The key is already active")
	p.advanceAndApplyDue(24 * time.Hour)
	p.expectStages("2 active")
}

// Caches hold unsigned answers of a zone that was not signed before. The first key must not become
// ready for the parent zone while a validating resolver may still get such an answer.
func TestFirstKeyWaitsForOldAnswers(t *testing.T) {
	p := scenario.NewPool(t, nil)
	add := func(id string, want time.Duration) {
		t.Helper()
		key := newKey(id)
		key.MaxCacheTTL = 24 * time.Hour
		p.MustApply(key)
		if k := p.State().ZoneKeys(); k[len(k)-1].Until.Sub(p.Now()) != want {
			t.Errorf("key %s is ready after %s, want %s", id, k[len(k)-1].Until.Sub(p.Now()), want)
		}
	}
	add("1", 24*time.Hour)
	p.Advance(time.Hour)
	add("2", 23*time.Hour) // The second key must not overtake the first.
	p.MustApply(advanceKey("1", zone.KeyEnding, 0), advanceKey("1", zone.KeyIncoming, 0))
	for _, k := range p.State().ZoneKeys() {
		if k.Stage != zone.KeyIncoming || k.Until.Sub(p.Now()) != 23*time.Hour {
			t.Errorf("the way back is a shortcut: %+v", k)
		}
	}
}

// After a restore, the parent zone may name a lost key that was created after the backup. The
// newest key therefore waits for the parent zone again, and the oldest key that the parent may name
// stays. Zone-signing keys are published again, and the key-signing key signs all records until
// resolvers know them.
func TestZoneKeyAfterARestore(t *testing.T) {
	for before, want := range map[string]string{
		"1 active":                          "1 ready",
		"1 active, 2 ready":                 "1 active, 2 ready",
		"1 active, 2 active":                "1 leaving, 2 ready",
		"1 active, 3z active":               "1 ready, 3 incoming",
		"1 active, 3z active, 4z incoming":  "1 ready, 3 leaving, 4 incoming",
		"1 active, 3z active, 4z active":    "1 ready, 3 leaving, 4 incoming",
		"1 active, 2 incoming, 3z incoming": "1 active, 2 incoming, 3 incoming",
	} {
		p := newSignedScenario(t, before)
		p.MustApply(p.RestoreCommand("w9"))
		p.expectStages(want)
		for _, k := range p.State().ZoneKeys() {
			if k.ZSK && k.Stage == zone.KeyIncoming && k.Until != p.Now().Add(zone.KeyPropagationDelay) {
				t.Errorf("%s: zone signing key %s signs in %s", before, k.ID, k.Until.Sub(p.Now()))
			}
		}
	}
}

// A zone that one configuration omits by mistake returns with its keys. Without them, resolvers
// would reject its answers for as long as they know its DS record.
func TestReconfiguredZoneKeepsItsKeys(t *testing.T) {
	const before = "1 active, 3 active, 2 incoming"
	p, drop := newSignedScenario(t, "1 active, 3z active, 2 incoming"), witness.Configure{
		ConfirmedLosses: []string{"web", "a.test"},
	}
	p.MustApply(drop)
	if due := p.advanceAndApplyDue(zone.OrphanedKeyRetention - time.Hour); len(due) > 0 {
		t.Fatalf("due: %+v", due)
	}
	p.expectStages(before)
	key := p.State().ZoneKeys()[0]
	key.Private = entry.SealedPrefix + "2:x"
	p.MustApply(zone.AddZoneKey{Key: key}) // The key is re-encrypted with another data key.
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "1"})
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "2", Stage: zone.KeyActive})
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "9", DS: "x", Private: key.Private}})
	p.MustApply(witness.Configure{Config: scenario.PoolConfig(nil)})
	p.expectStages(before)
	if k := p.State().ZoneKeys(); k[0].OrphanedAt != 0 || k[2].Until != p.Now().Add(zone.KeyPropagationDelay) {
		t.Errorf("it is back, with %+v", k)
	}

	p.MustApply(drop)
	if due := p.advanceAndApplyDue(zone.OrphanedKeyRetention); len(due) != 1 {
		t.Fatalf("it did not come back: %+v", due)
	}
	p.expectStages("")
	p = newSignedScenario(t, "1 active")
	p.MustApply(drop, advanceKey("1", zone.KeyEnding, 0)) // An operator deletes the orphaned keys.
	p.expectStages("")
}

// DNSSEC is disabled only after the parent zone has no DS record and the last one has expired from
// caches. All keys are removed in one entry, so no intermediate state fails validation.
func TestZoneLeavesDNSSEC(t *testing.T) {
	const day = 24 * time.Hour
	for _, keys := range []string{
		"1 active", "1 ready", "1 incoming", "1 active, 2 incoming", "1 active, 2 ready", "1 active, 3z active",
		"1 active, 3z active, 4z incoming",
	} {
		p := newSignedScenario(t, keys)
		ending, leaving, gone := advanceKey("1", zone.KeyEnding, day), advanceKey("1", zone.KeyLeaving, day),
			advanceKey("1", "", day)
		p.ExpectRejected(leaving, "`witnessctl dns key remove")
		p.MustApply(ending)
		if s := p.State(); !s.IsDisablingDNSSEC("a.test.") || s.DNSIndex != s.Index {
			t.Errorf("%s: the removal of DNSSEC is not signaled to the parent zone: %+v", keys, s.ZoneKeys())
		}
		p.ExpectRejected(ending, "already")
		p.ExpectRejected(gone, "The next step is to remove the DS record")
		p.ExpectRejected(newKey("9"), "dns key cancel-removal")
		if due := p.advanceAndApplyDue(100 * day); len(due) > 0 {
			t.Errorf("%s: the keys advanced to %+v without a check of the parent zone, want no change", keys, due)
		}
		p.MustApply(leaving)
		p.Advance(23 * time.Hour)
		p.MustApply(ending) // A DS record has reappeared.
		if due := p.advanceAndApplyDue(100 * day); len(due) > 0 {
			t.Errorf("%s: the parent zone names a key again, and time alone leads to %+v", keys, due)
		}
		p.MustApply(leaving)
		p.ExpectRejected(gone, "for another 24h0m0s")
		if due := p.advanceAndApplyDue(day); len(due) != 1 || p.State().DNSIndex != p.State().Index {
			t.Errorf("%s: %+v, want one step that changes the answers", keys, due)
		}
		p.expectStages("")
	}
}

// Disabling DNSSEC can be canceled until the last step. The newest key then starts again as an
// incoming key.
func TestZoneStaysInDNSSEC(t *testing.T) {
	for _, gone := range []bool{false, true} {
		p, back := newSignedScenario(t, "1 active, 2 ready, 3z active"), advanceKey("1", zone.KeyIncoming, 0)
		p.ExpectRejected(back, "DNSSEC is not being disabled")
		p.MustApply(advanceKey("2", zone.KeyEnding, 0))
		if gone {
			p.MustApply(advanceKey("2", zone.KeyLeaving, time.Hour))
		}
		p.MustApply(back)
		p.expectStages("1 active, 2 incoming, 3 active")
		if due := p.advanceAndApplyDue(zone.KeyPropagationDelay); len(due) != 1 || due[0].ID != "2" ||
			due[0].Stage != zone.KeyReady {
			t.Errorf("%+v", due)
		}
	}
}

// After a restore, the DS records in the parent zone are unknown, so the parent zone is queried
// again.
func TestZoneLeavesDNSSECAfterARestore(t *testing.T) {
	p := newSignedScenario(t, "1 active")
	p.MustApply(advanceKey("1", zone.KeyEnding, 0), advanceKey("1", zone.KeyLeaving, time.Hour), p.RestoreCommand("w9"))
	p.expectStages("1 ending")
}
