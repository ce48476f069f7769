package witness

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/pool"
	"quorate/witness/zone"
)

// A foreign name follows a pool: the intent is written down before, the outcome after, and a host
// that is off is never named.
func TestForeignNameFollows(t *testing.T) {
	p := newPools(t, nil)
	cfg := poolConfig(nil)
	cfg.Providers = []zone.Provider{{Name: "other", Driver: "x", Settings: map[string]string{"url": "a", "token": "1"}}}
	cfg.Foreign = []zone.ForeignSpec{{Name: "corp", Zone: "corp.test", Record: "www", Provider: "other", Pool: "web"}}
	p.must(Configure{Config: cfg})
	p.settle()
	plan := func(want string) zone.ForeignPlan {
		t.Helper()
		due := DueForeign(p.s)
		if want == "" && len(due) == 0 {
			return zone.ForeignPlan{}
		}
		if len(due) != 1 || strings.Join(due[0].Values, " ") != want {
			t.Fatalf("due: %+v, want %q", due, want)
		}
		return due[0]
	}
	first := plan("192.0.2.1 192.0.2.2")
	p.must(first)
	if err := p.apply(first); entry.ErrorCode(err) != entry.CodeConflict {
		t.Errorf("planned twice: %v", err)
	}
	index := p.s.Index - 1
	p.must(zone.ForeignDone{Name: "corp", Index: index, Reason: "refused", By: "w1"})
	p.must(zone.ForeignDone{Name: "corp", Index: index, OK: true, By: "w1"})
	if err := p.apply(zone.ForeignDone{Name: "corp", Index: index, OK: true, By: "w1"}); entry.ErrorCode(err) != entry.CodeConflict {
		t.Errorf("done twice: %v", err)
	}
	plan("")
	p.do("h1 off")
	if err := p.apply(zone.ForeignPlan{Name: "corp", Parent: index, Values: []string{"192.0.2.1"}}); entry.ErrorCode(err) != entry.CodeRefused {
		t.Errorf("a host that is off is named: %v", err)
	}
	p.must(plan("192.0.2.2"))
	written := p.s.Index
	p.must(zone.ForeignDone{Name: "corp", Index: written, OK: true, By: "w1"})
	for _, c := range []struct{ key, value, due string }{{"token", "2", ""}, {"url", "b", "192.0.2.2"}} { // another secret, another server
		cfg.Providers = []zone.Provider{{Name: "other", Driver: "x", Settings: maps.Clone(cfg.Providers[0].Settings)}}
		cfg.Providers[0].Settings[c.key] = c.value
		p.must(Configure{Config: cfg})
		plan(c.due)
	}
	raw, err := p.s.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if back, err := Unmarshal(raw); err != nil || back.Hash() != p.s.Hash() {
		t.Errorf("the state changed in a snapshot: %v", err)
	}
	cfg.Foreign = []zone.ForeignSpec{{Name: "x", Zone: "a.test", Provider: "none"}, {Name: "y", Zone: "b.test", Record: "y", Provider: "other", Cluster: "none"}}
	cfg.Providers = append(cfg.Providers, zone.Provider{Name: "other"})
	var faults []string
	for _, f := range cfg.Validate(nil) {
		faults = append(faults, f.Msg)
	}
	for _, want := range []string{"needs a zone, and a record", "witnesses' own", `provider "none", which is not declared`, `"other" is declared twice`, "has no driver", "either a cluster or a pool", `cluster "none" is not declared`} {
		if !strings.Contains(strings.Join(faults, "\n"), want) {
			t.Errorf("no fault %q in %v", want, faults)
		}
	}
}

// After a restore every foreign name is written anew: the lost witnesses may have changed it since
// the backup, to something that the state does not know.
func TestForeignNameAfterRestore(t *testing.T) {
	p := newPools(t, nil)
	cfg := poolConfig(nil)
	cfg.Providers = []zone.Provider{{Name: "other", Driver: "x"}}
	cfg.Foreign = []zone.ForeignSpec{{Name: "corp", Zone: "corp.test", Record: "www", Provider: "other", Pool: "web"}}
	p.must(Configure{Config: cfg})
	p.settle()
	p.must(DueForeign(p.s)[0])
	p.must(zone.ForeignDone{Name: "corp", Index: p.s.Index, OK: true, By: "w1"})
	if due := DueForeign(p.s); len(due) != 0 {
		t.Fatalf("due: %+v", due)
	}
	p.must(Reborn{ClusterID: p.s.ClusterID + 1, Level: entry.Level, From: "a backup", Node: "w9", Public: "key"})
	if due := DueForeign(p.s); len(due) != 1 {
		t.Errorf("after the restore nothing is due: %+v", due)
	}
	p.must(DueForeign(p.s)[0])
	p.do("force a down")
	p.do("force b down")
	p.do("force c down")
	p.must(DueForeign(p.s)[0]) // without an address
	p.must(Reborn{ClusterID: p.s.ClusterID + 1, Level: entry.Level, From: "a backup", Node: "w8", Public: "key"})
	if due := DueForeign(p.s); len(due) != 1 || len(due[0].Values) != 0 {
		t.Errorf("the lost witnesses may have given it an address, and nobody takes that away: %+v", due)
	}
	cfg.Foreign = append(cfg.Foreign, zone.ForeignSpec{Name: "twice", Zone: "Corp.test.", Record: "WWW", Provider: "other", Pool: "web"})
	if faults := cfg.Validate(nil); len(faults) != 1 || !strings.Contains(faults[0].Msg, `the same record as "corp"`) {
		t.Errorf("one record for two names: %v", faults)
	}
}

// follow is a state with one foreign name, and the plan for it that is due; nil = none.
func follow(t *testing.T, edit func(*pool.PoolSpec)) (p *pools, due func() []string) {
	t.Helper()
	p = newPools(t, edit)
	cfg := poolConfig(edit)
	cfg.Providers = []zone.Provider{{Name: "other", Driver: "x"}}
	cfg.Foreign = []zone.ForeignSpec{{Name: "corp", Zone: "corp.test", Record: "www", Provider: "other", Pool: "web"}}
	p.must(Configure{Config: cfg})
	return p, func() []string {
		t.Helper()
		plans := DueForeign(p.s)
		if len(plans) == 0 {
			return nil
		}
		p.must(plans[0])
		return append([]string{}, plans[0].Values...)
	}
}

// A target may be declared by the address of a host, however that is written. When the host is off the plan
// leaves it out: one that is refused would be made again and again.
func TestForeignNameOfAnAddressThatIsOff(t *testing.T) {
	p, due := follow(t, func(s *pool.PoolSpec) {
		s.Targets = []pool.TargetSpec{{Name: "a", Addresses: []string{"192.0.2.1", "::ffff:192.0.2.1", "2001:DB8::1", "2001:db8::1"}}, {Name: "b", Addresses: []string{"192.0.2.2"}}}
	})
	if got := due(); !slices.Equal(got, []string{"192.0.2.1", "192.0.2.2", "2001:db8::1"}) {
		t.Errorf("%q: an address that is written in two ways is one", got)
	}
	p.do("h1 off")
	if got := due(); !slices.Equal(got, []string{"192.0.2.2", "2001:db8::1"}) {
		t.Errorf("%q with h1 off", got)
	}
}

// A foreign name follows the policy of its pool as well, and is taken over with the first address.
func TestForeignNameOnBadDays(t *testing.T) {
	for policy, want := range map[string][]string{
		"": {}, "nodata": {}, "servfail": {}, "last-good": {"192.0.2.3"}, "all": {"192.0.2.1", "192.0.2.2", "192.0.2.3"}, "fixed": {"203.0.113.9"},
	} {
		p, due := follow(t, func(s *pool.PoolSpec) {
			s.Unknown, s.Answers = "down", host.AnswerPolicy{WhenEmpty: policy}
			if policy == "fixed" {
				s.Answers.Fixed = []string{"203.0.113.9"}
			}
		})
		if got := due(); len(want) == 0 && got != nil {
			t.Errorf("%q: nobody has looked yet, and the name becomes %q", policy, got)
		}
		p.do("all c up")
		if got := due(); !slices.Equal(got, []string{"192.0.2.3"}) {
			t.Errorf("%q: c is up: %q", policy, got)
		}
		p.do("all c down")
		if got := due(); (got == nil) != (policy == "last-good") || got != nil && !slices.Equal(got, want) {
			t.Errorf("%q: all are down: %q, want %q", policy, got, want)
		}
	}
}
