package view

import (
	"fmt"
	"strings"
	"testing"

	"quorate/witness"
)

// A record that leads to a name which our zones would have, and have not, is most often misspelt.
func TestWarnings(t *testing.T) {
	for records, want := range map[string]string{
		"":                         "",
		"app CNAME primary.demo":   "",
		"app CNAME replica.demo":   "",
		"app CNAME pg1.demo":       "",
		"app CNAME www":            "", // a pool
		"app CNAME ns1":            "",
		"app CNAME @":              "",
		"app CNAME primary.pg":     "1 app.db.test. CNAME leads to primary.pg.db.test.",
		"\n\napp CNAME pg2.demo":   "3 app.db.test. CNAME leads to pg2.demo.db.test.",
		"app CNAME x.example.org.": "", // nobody here knows
		"@ MX 10 mail\n  MX 20 mail2\nmail A 192.0.2.1": "1 db.test. MX leads to mail2.db.test.",
		"@ MX 0 .\n_x._tcp SRV 0 0 0 .":                 "",
		"_x._tcp SRV 0 0 80 host":                       "1 _x._tcp.db.test. SRV leads to host.db.test.",
		"app CNAME x.any\n*.any A 192.0.2.1":            "",
		"app CNAME x.sub\nsub NS ns.example.org.":       "",
		"app CNAME x.old\nold DNAME example.org.":       "",
		"app CNAME b\na.b A 192.0.2.1":                  "", // it exists, without records
	} {
		cfg := config(records)
		cfg.Pools = []witness.PoolSpec{{Name: "www", Zone: "db.test", Check: witness.CheckSpec{Port: 80}, Targets: []witness.TargetSpec{{Name: "a", Addresses: []string{"192.0.2.7"}}}}}
		if faults := Check(&cfg); len(faults) > 0 || len(cfg.Validate(nil)) > 0 {
			t.Fatalf("%q: %v %v", records, faults, cfg.Validate(nil))
		}
		var got []string
		for _, f := range Warnings(&cfg) {
			if f.Path != "zones[0].records" {
				t.Errorf("%q: %+v", records, f)
			}
			got = append(got, fmt.Sprint(f.Line, " ", f.Msg))
		}
		if text := strings.Join(got, "\n"); !strings.HasPrefix(text, want) || (want == "") != (text == "") || len(got) > 1 {
			t.Errorf("%q: %q, want %q", records, text, want)
		}
	}
}
