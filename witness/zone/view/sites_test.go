package view

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/pool"
)

// Clients get the targets at their own site. If the site has no healthy target, they get targets in
// the same jurisdiction, and otherwise any target.
func TestClientsOfASite(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Sites = []host.Site{
		{Name: "paris", Jurisdiction: "EU", Networks: []string{"10.1.0.0/16", "2001:db8:1::/48"}},
		{Name: "rome", Jurisdiction: "EU", Networks: []string{"10.2.0.0/16"}},
		{Name: "boston", Jurisdiction: "US", Networks: []string{"10.3.0.0/16"}},
		{Name: "branch", Jurisdiction: "EU", Networks: []string{"10.4.0.0/16"}},
		{Name: "moon", Networks: []string{"10.5.0.0/16"}},
		{Name: "mars"},
	}
	p := pool.PoolSpec{
		Name:          "web",
		Zone:          "db.test",
		RoutingPolicy: pool.RoutingNetwork,
		Check:         pool.CheckSpec{Kind: pool.CheckNone},
	}
	for i, site := range []string{"paris", "rome", "boston", "mars"} {
		name := site[:1]
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Site:      site,
			Addresses: []string{"192.0.2." + string(rune('1'+i))},
		})
		p.Targets = append(p.Targets, pool.TargetSpec{Name: name, Host: name})
	}
	cfg.Pools = []pool.PoolSpec{p}
	f := newFixture(t, cfg)
	for _, step := range []struct {
		down string // This target is down from this step on.
		want map[string]string
	}{
		{
			"",
			map[string]string{
				"10.1.0.9":      "1",
				"2001:db8:1::9": "1",
				"10.2.0.9":      "2",
				"10.3.0.9":      "3",
				"10.4.0.9":      "12",
				"10.5.0.9":      "4",
				"10.9.0.9":      "4",
			},
		},
		{"p", map[string]string{"10.1.0.9": "2", "10.2.0.9": "2", "10.3.0.9": "3", "10.4.0.9": "2"}},
		{"b", map[string]string{"10.1.0.9": "2", "10.3.0.9": "4"}},
		{"r", map[string]string{"10.1.0.9": "4", "10.2.0.9": "4"}},
	} {
		if step.down != "" {
			f.MustApply(pool.OverrideRequest{
				Pool:   "web",
				Target: step.down,
				State:  entry.OverrideDown,
				By:     "anna",
				Reason: "test",
			})
		}
		for _, verdict := range witness.DecidePools(witness.View{State: f.State()}) {
			f.MustApply(verdict)
		}
		v := f.view()
		for client, want := range step.want {
			trace := must.Get(v.Trace("web.db.test", "A", 0, netip.MustParseAddr(client)))(t)
			got := ""
			for _, answer := range trace.Answer {
				got += answer[strings.LastIndex(answer, ".")+1:]
			}
			if got != want {
				t.Errorf("%q is down: %s gets %s, want %s", step.down, client, got, want)
			}
		}
	}
}

func TestNetworksOfSitesAreChecked(t *testing.T) {
	cfg := configWithRecords("")
	cfg.Hosts[0].Site = "paris"
	cfg.Pools = []pool.PoolSpec{
		{
			Name:          "web",
			Zone:          "db.test",
			RoutingPolicy: pool.RoutingNetwork,
			Check:         pool.CheckSpec{Kind: pool.CheckNone},
			Targets:       []pool.TargetSpec{{Name: "a", Host: "db1"}},
		},
	}
	for network, want := range map[string]string{
		"":            "but no client networks",
		"10.1.0.0":    "is not a network",
		"10.1.0.0/16": "",
	} {
		cfg.Sites = []host.Site{{Name: "paris"}}
		if network != "" {
			cfg.Sites[0].Networks = []string{network}
		}
		errs := cfg.Validate(nil)
		isExpected := len(errs) == 0
		if want != "" {
			isExpected = len(errs) == 1 && strings.Contains(errs[0].Msg, want)
		}
		if !isExpected {
			t.Errorf("%q: %v, want %q", network, errs, want)
		}
	}
}
