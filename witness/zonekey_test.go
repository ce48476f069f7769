package witness

import (
	"strings"
	"testing"
	"time"

	"quorate/witness/entry"
	"quorate/witness/zone"
)

// A roll-over goes its steps by time, and cannot be hurried.
func TestZoneKeyRollOver(t *testing.T) {
	p := newPools(t, nil)
	stages := func() string {
		var out []string
		for _, k := range p.s.ZoneKeys() {
			out = append(out, k.ID+" "+k.Stage)
		}
		return strings.Join(out, ", ")
	}
	leader := func() {
		for _, step := range DueZoneKeys(p.s, p.now) {
			p.must(step)
		}
	}
	refused := func(c entry.Command, want string) {
		t.Helper()
		if err := p.apply(c); err == nil || !strings.Contains(err.Msg, want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
	key := func(id string) zone.AddZoneKey {
		return zone.AddZoneKey{By: "anna", Key: zone.ZoneKey{Zone: "a.test.", ID: id, DS: "ds of " + id, Private: entry.SealedPrefix + "1:x"}}
	}
	seen := zone.MoveZoneKey{Zone: "a.test.", ID: "1", Stage: zone.KeyActive, DSTime: 24 * time.Hour, By: "anna"}
	refused(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "b.test.", ID: "1", DS: "x", Private: "x"}}, "not declared")
	refused(zone.AddZoneKey{Key: zone.ZoneKey{Zone: "a.test.", ID: "1", DS: "x", Private: "in clear"}}, "is sealed")
	p.must(key("1"))
	index := p.s.DNSIndex
	if index != p.s.Index {
		t.Error("the answers are not made anew")
	}
	refused(seen, "for another 2h0m0s")
	p.now += 2 * time.Hour
	leader()
	p.must(seen)
	if stages() != "1 active" {
		t.Fatal(stages())
	}
	p.must(key("2"))
	refused(key("3"), "being replaced already")
	p.now += time.Hour
	leader()
	if stages() != "1 active, 2 incoming" {
		t.Fatal(stages())
	}
	p.now += time.Hour
	leader()
	seen.ID = "2"
	p.must(seen)
	if stages() != "1 leaving, 2 active" {
		t.Fatal(stages())
	}
	refused(zone.MoveZoneKey{Zone: "a.test.", ID: "1"}, "for another 24h0m0s")
	refused(zone.MoveZoneKey{Zone: "a.test.", ID: "2"}, "does not lead to")
	raw, err := p.s.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if back, err := Unmarshal(raw); err != nil || back.Hash() != p.s.Hash() || len(back.ZoneKeys()) != 2 {
		t.Error("the keys are lost in a snapshot")
	}
	p.now += 24 * time.Hour
	leader()
	if stages() != "2 active" {
		t.Fatal(stages())
	}
}
