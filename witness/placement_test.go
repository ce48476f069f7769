package witness_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"quorate/witness"
)

func TestPlacement(t *testing.T) {
	spec := func(name, site, uplink string, needs ...string) witness.WitnessSpec {
		return witness.WitnessSpec{Name: name, Site: site, Uplink: uplink, DependsOn: needs}
	}
	ms := time.Millisecond
	for _, c := range []struct {
		name     string
		all      []witness.WitnessSpec
		trips    witness.Trips
		want     []string // kinds; ! = no majority is left
		impaired string
	}{
		{"three sites", []witness.WitnessSpec{spec("a", "x", "u1"), spec("b", "y", "u2"), spec("c", "z", "u3")}, nil, nil, ""},
		{"two of three at one site", []witness.WitnessSpec{spec("a", "x", "u1"), spec("b", "x", "u2"), spec("c", "z", "u3")}, nil, []string{"site!"}, ""},
		{"two of five at one site", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "x", ""), spec("c", "z", ""), spec("d", "d", ""), spec("e", "e", "")}, nil, []string{"site"}, ""},
		{"one line for two sites", []witness.WitnessSpec{spec("a", "x", "u1"), spec("b", "y", "u1"), spec("c", "z", "u3")}, nil, []string{"uplink!"}, ""},
		{"the same name server", []witness.WitnessSpec{spec("a", "x", "", "dns:ns1"), spec("b", "y", "", "dns:ns1", "ntp:p"), spec("c", "z", "", "ntp:q")}, nil, []string{"dns"}, ""},
		{"far", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")}, witness.Trips{"a": {"b": 90 * ms}, "b": {"a": 80 * ms}}, []string{"slow"}, ""},
		{"measured on one side only", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")}, witness.Trips{"b": {"a": 80 * ms}}, []string{"slow"}, ""},
		{"near enough", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")}, witness.Trips{"a": {"b": 20 * ms}}, nil, ""},
		{"the same room", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "y", "")}, witness.Trips{"a": {"b": ms / 10}}, []string{"near"}, ""},
		{"two of five at one site, and a third is impaired", []witness.WitnessSpec{spec("a", "x", ""), spec("b", "x", ""), spec("c", "z", ""), spec("d", "d", ""), spec("e", "e", "")}, nil, []string{"site!"}, "c"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var got []string
			for _, r := range witness.Placement(c.all, c.trips, 300*ms, strings.Fields(c.impaired)...) {
				kind := r.Kind
				if r.Fatal {
					kind += "!"
				}
				got = append(got, kind)
				if !strings.Contains(r.Text, r.Witnesses[0]) {
					t.Errorf("%q names nobody", r.Text)
				}
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("risks %q, want %q", got, c.want)
			}
		})
	}
}

func TestPlacementOfAConfiguration(t *testing.T) {
	cfg := witness.Config{Sites: []witness.Site{{Name: "x"}}, Witnesses: []witness.WitnessSpec{{Name: "a", Site: "x"}, {Name: "b", Site: "x", DependsOn: []string{"coffee"}}}}
	if w := cfg.Warnings(); len(w) != 1 || w[0].Path != "witnesses[1]" {
		t.Errorf("warnings %+v", w)
	}
	if f := cfg.Validate(nil); len(f) != 1 || f[0].Path != "witnesses[1].depends_on[0]" {
		t.Errorf("faults %+v", f)
	}
	if witness.Needs(witness.Configure{Config: cfg}) != 2 {
		t.Error("version 0.1.0 would drop what it does not know")
	}
}
