package witness

import (
	"testing"
	"time"

	"quorate/witness/entry"
	"quorate/witness/zone"
)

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
		p, stages := signed(t, before)
		p.must(Reborn{ClusterID: p.s.ClusterID + 1, Level: entry.Level, From: "a backup", Node: "w9", Public: "key"})
		if got := stages(); got != want {
			t.Errorf("%s: %s, want %s", before, got, want)
		}
		for _, k := range p.s.ZoneKeys() {
			if k.ZSK && k.Stage == zone.KeyIncoming && k.Until != p.now+zone.KeySettle {
				t.Errorf("%s: zone signing key %s signs in %s", before, k.ID, k.Until-p.now)
			}
		}
	}
}

// A zone that is missing in one configuration, by mistake, comes back with its keys: without them it would be taken
// for forged as long as its DS record is remembered.
func TestZoneIsDeclaredAgain(t *testing.T) {
	p, stages := signed(t, "1 active, 3z active, 2 incoming")
	const before = "1 active, 3 active, 2 incoming"
	p.must(Configure{Confirmed: []string{"web", "a.test"}})
	p.now += zone.IdleKeyTime - time.Hour
	if due := DueZoneKeys(p.s, p.now); stages() != before || len(due) > 0 {
		t.Fatalf("%s; due: %+v", stages(), due)
	}
	key := p.s.ZoneKeys()[0]
	key.Private = entry.SealedPrefix + "2:x"
	p.must(zone.AddZoneKey{Key: key}) // the data key is another one
	for _, c := range []entry.Command{zone.MoveZoneKey{Zone: "a.test.", ID: "1"}, zone.MoveZoneKey{Zone: "a.test.", ID: "2", Stage: zone.KeyActive}, zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "9", DS: "x", Private: key.Private}}} {
		if err := p.apply(c); err == nil {
			t.Errorf("%+v is taken", c)
		}
	}
	p.must(Configure{Config: poolConfig(nil)})
	if k := p.s.ZoneKeys(); stages() != before || k[0].Idle != 0 || k[2].Until != p.now+zone.KeySettle {
		t.Errorf("it is back, with %+v", k)
	}

	p.must(Configure{Confirmed: []string{"web", "a.test"}})
	p.now += zone.IdleKeyTime
	due := DueZoneKeys(p.s, p.now)
	if len(due) != 1 {
		t.Fatalf("%+v", due)
	}
	p.must(due[0])
	if stages() != "" {
		t.Errorf("it did not come back, and has %s", stages())
	}
	p, stages = signed(t, "1 active")
	p.must(Configure{Confirmed: []string{"web", "a.test"}})
	if p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyEnding, By: "anna"}); stages() != "" {
		t.Errorf("nobody wants them any more: %s", stages())
	}
}

// Caches have unsigned answers of a zone that was not signed before. The parent zone cannot name its first key as
// long as somebody who validates may be given one.
func TestFirstKeyWaitsForOldAnswers(t *testing.T) {
	p := newPools(t, nil)
	add := func(id string, want time.Duration) {
		t.Helper()
		p.must(zone.AddZoneKey{By: "anna", Key: zone.ZoneKey{Zone: "a.test.", ID: id, DS: "ds", Private: entry.SealedPrefix + "1:x"}, Keep: 24 * time.Hour})
		if k := p.s.ZoneKeys(); k[len(k)-1].Until-p.now != want {
			t.Errorf("key %s is ready after %s, want %s", id, k[len(k)-1].Until-p.now, want)
		}
	}
	add("1", 24*time.Hour)
	p.now += time.Hour
	add("2", 23*time.Hour) // it would overtake the first one
	p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyEnding, By: "anna"})
	p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyIncoming, By: "anna"})
	for _, k := range p.s.ZoneKeys() {
		if k.Stage != zone.KeyIncoming || k.Until-p.now != 23*time.Hour {
			t.Errorf("the way back is a shortcut: %+v", k)
		}
	}
}
