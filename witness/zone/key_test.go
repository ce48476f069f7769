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

// keyed is a log with a zone, for its keys.
type keyed struct{ *scenario.Pool }

func newKey(id string) zone.AddZoneKey {
	return zone.AddZoneKey{By: "anna", Key: zone.ZoneKey{Zone: "a.test.", ID: id, DS: "ds of " + id, Private: entry.SealedPrefix + "1:x"}}
}

// move takes a key to a stage; the parent zone's records are remembered for ds.
func move(id, stage string, ds time.Duration) zone.AdvanceZoneKey {
	return zone.AdvanceZoneKey{Zone: "a.test.", ID: id, Stage: stage, DSTTL: ds, By: "anna"}
}

// signed has the keys of a zone at these stages: "1 active, 2 incoming, 3z active", where z marks a zone signing key.
func signed(t *testing.T, keys string) keyed {
	t.Helper()
	p := keyed{scenario.NewPool(t, nil)}
	for key := range strings.SplitSeq(keys, ", ") {
		id, stage, _ := strings.Cut(key, " ")
		id, zsk := strings.CutSuffix(id, "z")
		add := newKey(id)
		add.Key.ZSK = zsk
		if p.Must(add); stage != zone.KeyIncoming {
			p.wait(zone.KeyPropagationDelay)
		}
		if stage == zone.KeyActive && !zsk {
			p.Must(move(id, zone.KeyActive, 0))
		}
	}
	return p
}

// wait lets time pass and the leader take the steps that are due then, which it returns.
func (p keyed) wait(d time.Duration) []zone.AdvanceZoneKey {
	p.T.Helper()
	p.Advance(d)
	due := p.State().DueZoneKeySteps(p.Now())
	for _, step := range due {
		p.Must(step)
	}
	return due
}

// has wants the keys at these stages.
func (p keyed) has(want string) {
	p.T.Helper()
	var got []string
	for _, k := range p.State().ZoneKeys() {
		got = append(got, k.ID+" "+k.Stage)
	}
	if strings.Join(got, ", ") != want {
		p.T.Fatalf("the keys are %q, want %q", got, want)
	}
}

// A roll-over goes its steps by time, and cannot be hurried.
func TestZoneKeyRollOver(t *testing.T) {
	p := keyed{scenario.NewPool(t, nil)}
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "b.test.", ID: "1", DS: "x", Private: "x"}}, "not configured")
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "1", DS: "x", Private: "in clear"}}, "encrypted private key")
	if p.Must(newKey("1")); p.State().DNSIndex != p.State().Index {
		t.Error("the answers are not made anew")
	}
	p.ExpectRejected(move("1", zone.KeyActive, 24*time.Hour), "for another 2h0m0s")
	p.wait(2 * time.Hour)
	p.Must(move("1", zone.KeyActive, 24*time.Hour))
	p.has("1 active")
	p.Must(newKey("2"))
	p.ExpectRejected(newKey("3"), "already has a DNSSEC key rollover in progress")
	p.wait(time.Hour)
	p.has("1 active, 2 incoming")
	p.wait(time.Hour)
	p.Must(move("2", zone.KeyActive, 24*time.Hour))
	p.Restart()
	p.has("1 leaving, 2 active")
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "1"}, "for another 24h0m0s")
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "2"}, "cannot move from stage")
	p.wait(24 * time.Hour)
	p.has("2 active")
}

// Caches have unsigned answers of a zone that was not signed before. The parent zone cannot name its first key as
// long as somebody who validates may be given one.
func TestFirstKeyWaitsForOldAnswers(t *testing.T) {
	p := scenario.NewPool(t, nil)
	add := func(id string, want time.Duration) {
		t.Helper()
		key := newKey(id)
		key.MaxCacheTTL = 24 * time.Hour
		p.Must(key)
		if k := p.State().ZoneKeys(); k[len(k)-1].Until.Sub(p.Now()) != want {
			t.Errorf("key %s is ready after %s, want %s", id, k[len(k)-1].Until.Sub(p.Now()), want)
		}
	}
	add("1", 24*time.Hour)
	p.Advance(time.Hour)
	add("2", 23*time.Hour) // it would overtake the first one
	p.Must(move("1", zone.KeyEnding, 0), move("1", zone.KeyIncoming, 0))
	for _, k := range p.State().ZoneKeys() {
		if k.Stage != zone.KeyIncoming || k.Until.Sub(p.Now()) != 23*time.Hour {
			t.Errorf("the way back is a shortcut: %+v", k)
		}
	}
}

// After a restore the parent zone may name a key that was made after the backup and is lost. So the newest one
// waits for the parent zone again, and the oldest that it may name stays. Zone signing keys begin as those that
// nobody has seen: until they are known the other key signs everything.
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
		p := signed(t, before)
		p.Must(p.RestoreCommand("w9"))
		p.has(want)
		for _, k := range p.State().ZoneKeys() {
			if k.ZSK && k.Stage == zone.KeyIncoming && k.Until != p.Now().Add(zone.KeyPropagationDelay) {
				t.Errorf("%s: zone signing key %s signs in %s", before, k.ID, k.Until.Sub(p.Now()))
			}
		}
	}
}

// A zone that is missing in one configuration, by mistake, comes back with its keys: without them it would be taken
// for forged as long as its DS record is remembered.
func TestZoneIsDeclaredAgain(t *testing.T) {
	const before = "1 active, 3 active, 2 incoming"
	p, drop := signed(t, "1 active, 3z active, 2 incoming"), witness.Configure{ConfirmedLosses: []string{"web", "a.test"}}
	p.Must(drop)
	if due := p.wait(zone.OrphanedKeyRetention - time.Hour); len(due) > 0 {
		t.Fatalf("due: %+v", due)
	}
	p.has(before)
	key := p.State().ZoneKeys()[0]
	key.Private = entry.SealedPrefix + "2:x"
	p.Must(zone.AddZoneKey{Key: key}) // the data key is another one
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "1"})
	p.ExpectRejected(zone.AdvanceZoneKey{Zone: "a.test.", ID: "2", Stage: zone.KeyActive})
	p.ExpectRejected(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "9", DS: "x", Private: key.Private}})
	p.Must(witness.Configure{Config: scenario.PoolConfig(nil)})
	p.has(before)
	if k := p.State().ZoneKeys(); k[0].OrphanedAt != 0 || k[2].Until != p.Now().Add(zone.KeyPropagationDelay) {
		t.Errorf("it is back, with %+v", k)
	}

	p.Must(drop)
	if due := p.wait(zone.OrphanedKeyRetention); len(due) != 1 {
		t.Fatalf("it did not come back: %+v", due)
	}
	p.has("")
	p = signed(t, "1 active")
	p.Must(drop, move("1", zone.KeyEnding, 0)) // nobody wants them any more
	p.has("")
}

// A zone leaves DNSSEC when its parent has no DS record and everybody has forgotten the last one, and all its
// keys go in one entry: in between there is no state in which a resolver takes an answer for forged.
func TestZoneLeavesDNSSEC(t *testing.T) {
	const day = 24 * time.Hour
	for _, keys := range []string{"1 active", "1 ready", "1 incoming", "1 active, 2 incoming", "1 active, 2 ready", "1 active, 3z active", "1 active, 3z active, 4z incoming"} {
		p := signed(t, keys)
		ending, leaving, gone := move("1", zone.KeyEnding, day), move("1", zone.KeyLeaving, day), move("1", "", day)
		p.ExpectRejected(leaving, "`witnessctl dns key remove")
		p.Must(ending)
		if s := p.State(); !s.IsDisablingDNSSEC("a.test.") || s.DNSIndex != s.Index {
			t.Errorf("%s: the parent zone is not told: %+v", keys, s.ZoneKeys())
		}
		p.ExpectRejected(ending, "already")
		p.ExpectRejected(gone, "cannot move from stage")
		p.ExpectRejected(newKey("9"), "dns key cancel-removal")
		if due := p.wait(100 * day); len(due) > 0 {
			t.Errorf("%s: nobody has asked the parent zone, and time alone leads to %+v", keys, due)
		}
		p.Must(leaving)
		p.Advance(23 * time.Hour)
		p.Must(ending) // there is a DS record again
		if due := p.wait(100 * day); len(due) > 0 {
			t.Errorf("%s: the parent zone names a key again, and time alone leads to %+v", keys, due)
		}
		p.Must(leaving)
		p.ExpectRejected(gone, "for another 24h0m0s")
		if due := p.wait(day); len(due) != 1 || p.State().DNSIndex != p.State().Index {
			t.Errorf("%s: %+v, want one step that changes the answers", keys, due)
		}
		p.has("")
	}
}

// Until the end the way back is open: the newest key begins as one that nobody knows.
func TestZoneStaysInDNSSEC(t *testing.T) {
	for _, gone := range []bool{false, true} {
		p, back := signed(t, "1 active, 2 ready, 3z active"), move("1", zone.KeyIncoming, 0)
		p.ExpectRejected(back, "DNSSEC is not being disabled")
		p.Must(move("2", zone.KeyEnding, 0))
		if gone {
			p.Must(move("2", zone.KeyLeaving, time.Hour))
		}
		p.Must(back)
		p.has("1 active, 2 incoming, 3 active")
		if due := p.wait(zone.KeyPropagationDelay); len(due) != 1 || due[0].ID != "2" || due[0].Stage != zone.KeyReady {
			t.Errorf("%+v", due)
		}
	}
}

// After a restore nobody knows what the parent zone has got since: it is asked once more.
func TestZoneLeavesDNSSECAfterARestore(t *testing.T) {
	p := signed(t, "1 active")
	p.Must(move("1", zone.KeyEnding, 0), move("1", zone.KeyLeaving, time.Hour), p.RestoreCommand("w9"))
	p.has("1 ending")
}
