package forecast_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster/forecast"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

// assignSites puts h1 to h3 and w1 to w3 at the sites a to c, one letter each. A dash means no
// site.
func assignSites(l *memlog.Log, hosts, witnesses string) *memlog.Log {
	cfg := l.Config()
	cfg.Sites = []host.Site{{Name: "a"}, {Name: "b"}, {Name: "c"}}
	cfg.Witnesses = nil
	for i, name := range []string{"w1", "w2", "w3"} {
		cfg.Hosts[i].Site = strings.Trim(hosts[i:i+1], "-")
		cfg.Witnesses = append(cfg.Witnesses, membership.WitnessSpec{
			Name: name,
			Site: strings.Trim(witnesses[i:i+1], "-"),
		})
	}
	l.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{cfg.Clusters[0].Name}})
	return l
}

// addPDU gives h1 a tested PDU as its second level, reached through a site. w1 and w2 can use it.
func addPDU(l *memlog.Log, site string) *memlog.Log {
	cfg := l.Config()
	cfg.Devices = append(slices.Clone(cfg.Devices), host.Device{Name: "pdu", Driver: "pdu", Site: site})
	cfg.Hosts[0].Fence = append(slices.Clone(cfg.Hosts[0].Fence), host.FenceStep{Level: 2, Device: "pdu"})
	l.MustApply(witness.Configure{Config: cfg, ConfirmedLosses: []string{cfg.Clusters[0].Name}},
		observationFrom("w1", host.Observation{Kind: host.SignalFence, Device: "pdu"}),
		observationFrom("w2", host.Observation{Kind: host.SignalFence, Device: "pdu"}),
		observationFrom("w1", host.Observation{Kind: host.SignalPower, Device: "pdu", FollowsHost: true}))
	return l
}

// describeOutcomes returns the outcome and the evidence of each scenario, followed by the summary
// of the site scenario.
func describeOutcomes(v witness.View) string {
	var out []string
	scenarios := forecast.Compute(v, v.State.Cluster("demo"), nil).Scenarios
	for _, s := range scenarios {
		text := strings.TrimSpace(s.Outcome + " " + string(s.Evidence))
		if s.Untested {
			text += " untested"
		}
		if s.Assumption {
			text += " assumption"
		}
		out = append(out, s.ID+": "+text)
	}
	return strings.Join(out, ", ") + ". " + scenarios[2].Summary
}

func TestScenariosWithFenceDevices(t *testing.T) {
	tested := func(hosts, witnesses string) *memlog.Log {
		return assignSites(newDemo(t, nil, deviceTested), hosts, witnesses)
	}
	for _, c := range []struct {
		name string
		log  *memlog.Log
		want []string
	}{
		{
			"no sites",
			newDemo(t, nil),
			[]string{
				"host: automatic observed-off untested, host-and-bmc: manual, site: unknown.",
				"no site is configured for h1, h2, h3",
			},
		},
		{
			"only a BMC",
			tested("abc", "abc"),
			[]string{"host: automatic observed-off, host-and-bmc: manual, site: manual."},
		},
		{
			"a PDU at the same site",
			addPDU(tested("abc", "abc"), ""),
			[]string{"host-and-bmc: automatic feeds-off, site: manual."},
		},
		{
			"a PDU that is reached from elsewhere",
			addPDU(tested("abc", "abc"), "c"),
			[]string{"site: automatic feeds-off.", "If site a failed now, pg2 would"},
		},
		{
			"the witness majority is lost",
			addPDU(tested("abc", "aba"), "c"),
			[]string{"site: manual.", "only 1 of 3 witnesses would be left"},
		},
		{"the successor is lost", addPDU(tested("aac", "abc"), "c"), []string{"site: manual."}},
		{"a witness may be at the site", addPDU(tested("abc", "ab-"), "c"), []string{"site: unknown.", "witness w3"}},
		{"a majority is surely elsewhere", addPDU(tested("abc", "-bc"), "c"), []string{"site: automatic"}},
		{
			"the successor may be at the site",
			addPDU(tested("a-c", "abc"), "c"),
			[]string{"site: unknown.", "configured for h2"},
		},
	} {
		t.Run(c.name, func(t *testing.T) { must.Contain(t, describeOutcomes(c.log.View()), c.want...) })
	}

	v := addPDU(tested("abc", "ab-"), "c").View()
	v.Sites = map[string]string{"w3": "c"}
	must.Contain(t, describeOutcomes(v), "site: automatic")
	v.Alive = []string{"w1", "w2"}
	must.Contain(t, describeOutcomes(v), "site: manual")
}

func TestHealthNamesTheLostSite(t *testing.T) {
	l := assignSites(newDemo(t, nil), "abc", "cba")
	l.ExpireLease(t, 1)
	must.Equal(t, strings.Contains(l.View().Health("demo").Reason, "site"), false,
		"the witness at the site still answers")
	l.SetAlive("w1", "w2")
	must.Contain(t, l.View().Health("demo").Reason, "site a is unreachable")
}
