package pdu

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing"
)

// TestModelsHaveOneOffAndOneOnValue checks that every model decodes exactly one status value as off
// and exactly one as on.
func TestModelsHaveOneOffAndOneOnValue(t *testing.T) {
	for _, m := range models {
		off, on := 0, 0
		for v := int64(-300); v <= 300; v++ {
			state, word := m.states.decodeStatus(v)
			switch state {
			case fencing.PowerOff:
				off++
			case fencing.PowerOn:
				on++
			}
			if !strings.HasSuffix(word, fmt.Sprintf("(%d)", v)) {
				t.Errorf("%s: the value %d is described as %q, want the number at the end", m.name, v, word)
			}
			if state == fencing.PowerUnknown && lookupName(m.states.transitional, v) != "" {
				t.Errorf("%s: %d is on the way, but read as unknown", m.name, v)
			}
		}
		if off != 1 || on != 1 {
			t.Errorf("%s: %d numbers are off, %d are on", m.name, off, on)
		}
	}
}

// TestModelTableIsValid checks that every model is complete and has well-formed templates.
// TestEveryProduct checks the effect of its values.
func TestModelTableIsValid(t *testing.T) {
	placeholder := regexp.MustCompile(`\{([a-z]+)(\+1)?(![0-9]+)?\}`)
	plainOID := regexp.MustCompile(`^[0-9]+(\.[0-9]+)*$`)
	for i, m := range models {
		if m.name == "" || m.title == "" || len(m.objectIDs) == 0 {
			t.Errorf("row %d (%s) lacks a name, a title or an object ID", i, m.name)
		}
		if m.name == customModel {
			t.Errorf("row %d has the reserved name %s", i, m.name)
		}
		if first := variantsOf(m.name)[0]; !slices.Equal(first.index, m.index) {
			t.Errorf("%s: its forms number outlets %s and %s", m.name, first.indexFormat(), m.indexFormat())
		}
		templates := []string{m.off.oid, m.on.oid, m.status}
		for _, c := range m.columnsToRead() {
			templates = append(templates, c.template)
		}
		if m.labelColumn != "" {
			templates = append(templates, m.labelColumn)
		}
		for _, template := range templates {
			if !plainOID.MatchString(placeholder.ReplaceAllString(template, "0")) {
				t.Errorf("%s: %q is no template of an OID", m.name, template)
			}
			var used, want []string
			for _, p := range placeholder.FindAllStringSubmatch(strings.TrimPrefix(template, "{id}"), -1) {
				used = append(used, p[1])
			}
			for _, c := range m.index {
				want = append(want, c.name)
			}
			if m.usesRowLookup() {
				want = []string{"row"}
			}
			if !slices.Equal(used, want) {
				t.Errorf("%s: %q uses %v, outlets are numbered %s", m.name, template, used, m.indexFormat())
			}
		}
		if m.off == m.on {
			t.Errorf("%s: off and on are the same command", m.name)
		}
		for _, id := range m.objectIDs {
			if !plainOID.MatchString(strings.TrimLeft(id, "=.")) {
				t.Errorf("%s: sysObjectID %q", m.name, id)
			}
		}
	}
}

// modelNames joins the names of the models with "or", or returns "none" for an empty list.
func modelNames(list []*model) string {
	var text []string
	for _, m := range list {
		text = append(text, m.name)
	}
	return cmp.Or(strings.Join(slices.Compact(text), " or "), "none")
}

// TestIdentify checks which models match each sysObjectID.
func TestIdentify(t *testing.T) {
	for id, want := range map[string]string{
		"318.1.3.4.5":       "apc-rpdu",
		"318.1.3.4.5.1":     "apc-rpdu",
		"318.1.3.4.55":      "apc-masterswitch", // No more specific model matches.
		"318.1.3.27":        "none",             // This is an APC UPS.
		"534.6.6.7.1":       "eaton-epdu",
		"534.6.6.70":        "none",
		"13742.6":           "raritan-px2",
		"13742.4":           "raritan-px1",
		"318.1.3.4.8":       "apc-masterswitch", // This is an AP7900B.
		"850.1":             "tripplite or tripplite-12",
		"850.1.1.1":         "tripplite-lx or tripplite-lx-ups or tripplite-lx-ats",
		"3808":              "cyberpower-epdu or cyberpower-epdu2 or cyberpower-ats",
		"13742.3":           "none", // This is a KVM switch.
		"10456.9":           "none", // This is a Planet network switch.
		"28507.58":          "gude-snmp",
		"3808.1.1.1":        "none", // This is a CyberPower UPS.
		"8072.3.2.10":       "none", // This is net-snmp.
		"9999999999.1.1.1.": "none",
	} {
		if got := modelNames(bestMatchingModels(enterprisesPrefix + id)); got != want {
			t.Errorf("%s is %s, want %s", id, got, want)
		}
	}
	if got := modelNames(bestMatchingModels(".1.3.6.1.2.1.1")); got != "none" {
		t.Errorf("an OID outside of enterprises is %s", got)
	}
}

func TestParseOutlet(t *testing.T) {
	for _, c := range []struct{ model, text, want string }{
		{"apc-rpdu", "3", "[3]"},
		{"apc-rpdu", " 24 ", "[24]"},
		{"apc-msp", "3", "[1 3]"},
		{"apc-msp", "2.3", "[2 3]"},
		{"avocent-pm", "2.7", "[1 2 7]"},
		{"avocent-pm", "4.2.7", "[4 2 7]"},
		{"servertech-sentry3", "1.1.3", "[1 1 3]"},
		{"servertech-sentry3", "1.3", ""},
		{"servertech-sentry3", "3", ""},
		{"avocent-pm", "7", ""},
		{"apc-rpdu", "1.3", ""},
		{"apc-rpdu", "", ""},
		{"apc-rpdu", "A3", ""},
		{"apc-rpdu", "-3", ""},
		{"apc-rpdu", "99999", ""},
		{"apc-rpdu", "3.", ""},
	} {
		o, err := variantsOf(c.model)[0].parseOutlet(c.text)
		got := ""
		if err == nil {
			got = fmt.Sprint(o.index)
		}
		if got != c.want {
			t.Errorf("%s %q: %q (%v), want %q", c.model, c.text, got, err, c.want)
		}
	}
}
