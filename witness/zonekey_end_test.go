package witness

import (
	"strings"
	"testing"
	"time"

	"quorate/witness/entry"
	"quorate/witness/zone"
)

// signed is a state with the keys of a zone as a story left them: "1 active, 2 incoming, 3z active".
func signed(t *testing.T, keys string) (p *pools, stages func() string) {
	t.Helper()
	p = newPools(t, nil)
	for key := range strings.SplitSeq(keys, ", ") {
		id, stage, _ := strings.Cut(key, " ")
		id, zsk := strings.CutSuffix(id, "z")
		p.must(zone.AddZoneKey{By: "anna", Key: zone.ZoneKey{Zone: "a.test.", ID: id, ZSK: zsk, DS: "ds of " + id, Private: entry.SealedPrefix + "1:x"}})
		if stage == zone.KeyIncoming {
			continue
		}
		p.now += zone.KeySettle
		for _, step := range DueZoneKeys(p.s, p.now) {
			p.must(step)
		}
		if stage == zone.KeyActive && !zsk {
			p.must(zone.MoveZoneKey{Zone: "a.test.", ID: id, Stage: zone.KeyActive, By: "anna"})
		}
	}
	stages = func() string {
		var out []string
		for _, k := range p.s.ZoneKeys() {
			out = append(out, k.ID+" "+k.Stage)
		}
		return strings.Join(out, ", ")
	}
	return p, stages
}

// A zone leaves DNSSEC when its parent has no DS record and everybody has forgotten the last one, and all its
// keys go in one entry: in between there is no state in which a resolver takes an answer for forged.
func TestZoneLeavesDNSSEC(t *testing.T) {
	for _, keys := range []string{"1 active", "1 ready", "1 incoming", "1 active, 2 incoming", "1 active, 2 ready", "1 active, 3z active", "1 active, 3z active, 4z incoming"} {
		p, stages := signed(t, keys)
		refused := func(c entry.Command, want string) {
			t.Helper()
			if err := p.apply(c); err == nil || !strings.Contains(err.Msg, want) {
				t.Errorf("%s: %+v: %v, want %q", keys, c, err, want)
			}
		}
		step := func(stage string) zone.MoveZoneKey {
			return zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: stage, DSTime: 24 * time.Hour, By: "anna"}
		}
		refused(step(zone.KeyLeaving), "`witnessctl dns key remove")
		p.must(step(zone.KeyEnding))
		if !p.s.LeavesDNSSEC("a.test.") || p.s.DNSIndex != p.s.Index {
			t.Errorf("%s: the parent zone is not told: %s", keys, stages())
		}
		refused(step(zone.KeyEnding), "already")
		refused(step(""), "does not lead to")
		refused(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "9", DS: "x", Private: entry.SealedPrefix + "1:x"}}, "dns key keep")
		p.now += 100 * 24 * time.Hour
		if due := DueZoneKeys(p.s, p.now); len(due) > 0 {
			t.Errorf("%s: nobody has asked the parent zone, and time alone leads to %+v", keys, due)
		}
		p.must(step(zone.KeyLeaving))
		p.now += 23 * time.Hour
		p.must(step(zone.KeyEnding)) // there is a DS record again
		p.now += 100 * 24 * time.Hour
		if due := DueZoneKeys(p.s, p.now); len(due) > 0 {
			t.Errorf("%s: the parent zone names a key again, and time alone leads to %+v", keys, due)
		}
		p.must(step(zone.KeyLeaving))
		refused(step(""), "for another 24h0m0s")
		p.now += 24 * time.Hour
		due := DueZoneKeys(p.s, p.now)
		if len(due) != 1 {
			t.Fatalf("%s: %+v", keys, due)
		}
		p.must(due[0])
		if stages() != "" || p.s.DNSIndex != p.s.Index {
			t.Errorf("%s: the zone still has the keys %s", keys, stages())
		}
	}
}

// Until the end the way back is open: the newest key begins as one that nobody knows.
func TestZoneStaysInDNSSEC(t *testing.T) {
	for _, gone := range []bool{false, true} {
		p, stages := signed(t, "1 active, 2 ready, 3z active")
		back := zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyIncoming, By: "anna"}
		if err := p.apply(back); err == nil || !strings.Contains(err.Msg, "does not leave DNSSEC") {
			t.Errorf("back from nowhere: %v", err)
		}
		p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "2", Stage: zone.KeyEnding, By: "anna"})
		if gone {
			p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "2", Stage: zone.KeyLeaving, DSTime: time.Hour, By: "anna"})
		}
		p.must(back)
		if stages() != "1 active, 2 incoming, 3 active" {
			t.Error(stages())
		}
		p.now += zone.KeySettle
		if due := DueZoneKeys(p.s, p.now); len(due) != 1 || due[0].ID != "2" || due[0].Stage != zone.KeyReady {
			t.Errorf("%+v", due)
		}
	}
}

// After a restore nobody knows what the parent zone has got since: it is asked once more.
func TestZoneLeavesDNSSECAfterARestore(t *testing.T) {
	p, stages := signed(t, "1 active")
	p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyEnding, By: "anna"})
	p.must(zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyLeaving, DSTime: time.Hour, By: "anna"})
	p.must(Reborn{ClusterID: p.s.ClusterID + 1, Level: entry.Level, From: "a backup", Node: "w9", Public: "key"})
	if stages() != "1 ending" {
		t.Error(stages())
	}
}
