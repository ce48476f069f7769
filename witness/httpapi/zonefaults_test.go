package httpapi_test

import (
	"strings"
	"testing"

	"quorate/witness/httpapi"
	"quorate/witness/manifest"
	"quorate/witness/zone/view"
)

// Faults in records are told together with all others, and a record that leads nowhere is a warning.
func TestRecordsAreChecked(t *testing.T) {
	d := newDemo(t)
	d.api = httpapi.New(httpapi.Options{Backend: d.mem, Checks: manifest.Checks{Zones: view.Check, Records: view.CheckRecords}, ZoneWarnings: view.Warnings})
	const zone = "zones:\n- name: db.test\n  ns: [{name: ns, address: 10.0.0.1}]\n  records: |\n    www A 192.0.2.1\n"
	got := want[httpapi.Error](d, 400, "PUT", "/v1/config?file=my.yaml", "sites: [{nom: a}]\n"+zone+"    mail MX here\n").Faults.Error()
	for _, part := range []string{`my.yaml:1: unknown key "nom"`, `my.yaml:7: MX: "here" stands where`} {
		if !strings.Contains(got, part) {
			t.Errorf("%q is missing in %s", part, got)
		}
	}
	good := want[httpapi.Checked](d, 200, "POST", "/v1/config/validate?file=my.yaml", zone+"    app CNAME primary.pg\n")
	if !good.Valid || len(good.Warnings) != 1 || !strings.HasPrefix(good.Warnings.Error(), "my.yaml:6: app.db.test. CNAME leads to primary.pg.db.test.") {
		t.Errorf("%+v", good)
	}
}
