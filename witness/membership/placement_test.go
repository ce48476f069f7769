package membership_test

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

func TestPlacement(t *testing.T) {
	spec := func(name, site, uplink string, needs ...string) membership.WitnessSpec {
		return membership.WitnessSpec{Name: name, Site: site, Uplink: uplink, DependsOn: needs}
	}
	ms := time.Millisecond
	for _, c := range []struct {
		name     string
		all      []membership.WitnessSpec
		trips    membership.RoundTrips
		want     []string // want lists the kinds of risks. The suffix "!" marks a fatal risk.
		impaired string
	}{
		{
			"three sites",
			[]membership.WitnessSpec{spec("a", "x", "u1"), spec("b", "y", "u2"), spec("c", "z", "u3")},
			nil,
			nil,
			"",
		},
		{
			"two of three at one site",
			[]membership.WitnessSpec{spec("a", "x", "u1"), spec("b", "x", "u2"), spec("c", "z", "u3")},
			nil,
			[]string{"site!"},
			"",
		},
		{
			"two of five at one site",
			[]membership.WitnessSpec{
				spec("a", "x", ""), spec("b", "x", ""), spec("c", "z", ""), spec("d", "d", ""), spec("e", "e", ""),
			},
			nil,
			[]string{"site"},
			"",
		},
		{
			"one line for two sites",
			[]membership.WitnessSpec{spec("a", "x", "u1"), spec("b", "y", "u1"), spec("c", "z", "u3")},
			nil,
			[]string{"uplink!"},
			"",
		},
		{
			"the same name server",
			[]membership.WitnessSpec{
				spec("a", "x", "", "dns:ns1"), spec("b", "y", "", "dns:ns1", "ntp:p"), spec("c", "z", "", "ntp:q"),
			},
			nil,
			[]string{"dns"},
			"",
		},
		{
			"far",
			[]membership.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")},
			membership.RoundTrips{"a": {"b": 90 * ms}, "b": {"a": 80 * ms}},
			[]string{"slow"},
			"",
		},
		{
			"measured on one side only",
			[]membership.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")},
			membership.RoundTrips{"b": {"a": 80 * ms}},
			[]string{"slow"},
			"",
		},
		{
			"near enough",
			[]membership.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")},
			membership.RoundTrips{"a": {"b": 20 * ms}},
			nil,
			"",
		},
		{
			"the same room",
			[]membership.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")},
			membership.RoundTrips{"a": {"b": ms / 10}},
			[]string{"near"},
			"",
		},
		{
			"two of five at one site, and a third is impaired",
			[]membership.WitnessSpec{
				spec("a", "x", ""), spec("b", "x", ""), spec("c", "z", ""), spec("d", "d", ""), spec("e", "e", ""),
			},
			nil,
			[]string{"site!"},
			"c",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, r := range membership.PlacementRisks(c.all, c.trips, 300*ms, strings.Fields(c.impaired)...) {
				kind := r.Kind
				if r.Fatal {
					kind += "!"
				}
				got = append(got, kind)
				if !strings.Contains(r.Text, r.Witnesses[0]) {
					t.Errorf("%q does not name the affected witness", r.Text)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("risks %q, want %q", got, c.want)
			}
		})
	}
}

func TestPlacementOfAConfiguration(t *testing.T) {
	cfg := witness.Config{
		Sites: []host.Site{{Name: "x"}},
		Witnesses: []membership.WitnessSpec{
			{Name: "a", Site: "x"},
			{Name: "b", Site: "x", DependsOn: []string{"coffee"}},
		},
	}
	if w := cfg.Warnings(); len(w) != 1 || w[0].Path != "witnesses[1]" {
		t.Errorf("warnings %+v", w)
	}
	memlog.ExpectOneValidationError(t, cfg, "witnesses[1].depends_on[0]: ")
}

// Each cause of an impairment is documented, and has a remedy that names the witness.
func TestImpairments(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/health.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, cause := range []string{
		health.ImpairedDiskFull, health.ImpairedDiskError, health.ImpairedAddressMismatch,
		health.ImpairedAddressRejected, health.ImpairedUnreachable,
		health.ImpairedCertificate, health.ImpairedRefused, health.ImpairedStopped, health.ImpairedBehind,
		health.ImpairedRolledBack,
	} {
		if !strings.Contains(string(page), "| `"+cause+"` |") {
			t.Errorf("docs/reference/health.md does not have %s", cause)
		}
		i := health.Impairment{Witness: "w7", Cause: cause}
		if do := health.FormatSteps(i.NextSteps()); !strings.Contains(do, "w7") || !strings.Contains(do, "`") {
			t.Errorf("%s: no command for w7 in %q", cause, do)
		}
	}
}

func TestNoQuorumNamesRolledBackWitness(t *testing.T) {
	h := witness.View{
		State: witness.New(),
		Presence: host.Presence{
			NoQuorumFor: 1,
			Voters:      []string{"w1", "w2", "w3"},
			Alive:       []string{"w3", "w1"},
			Impaired: []health.Impairment{
				{Witness: "w1", Cause: health.ImpairedRolledBack, Reason: "waits for w2"},
			},
		},
	}.WitnessHealth()
	if !strings.Contains(h.Reason, "w1 waits for w2") ||
		!strings.Contains(health.FormatSteps(h.NextSteps), "ignore_vm_generation_id") {
		t.Errorf("%+v", h)
	}
}
