package witness

import (
	"strings"
	"testing"

	"quorate/witness/zone"
)

// TestRecordsThatEnd: whoever takes a record away by a file has to say so, as for a whole zone;
// another value, another way to write it and a new record need no word.
func TestRecordsThatEnd(t *testing.T) {
	const before = "@ MX 10 mail\nmail 300 IN A 192.0.2.1\n     AAAA 2001:db8::1\nwww A 192.0.2.2 ; old\nwww A 192.0.2.3\nmany TXT \"a (b ; c\"\nlast ( TXT\n  \"x\" )\n"
	for _, c := range []struct{ after, gone string }{
		{before, ""},
		{strings.Replace(before, "www A 192.0.2.2 ; old\n", "", 1), ""},
		{strings.Replace(before, "192.0.2.1", "192.0.2.9", 1), ""},
		{strings.Replace(before, "www A", "WWW.Example.Org. 60 A", 1), ""},
		{before + "new A 192.0.2.4\n", ""},
		{strings.Replace(before, "     AAAA 2001:db8::1\n", "", 1), "mail AAAA"},
		{strings.Replace(before, "@ MX 10 mail\n", "", 1), "@ MX"},
		{"www CNAME other\n", "@ MX, mail A, mail AAAA, www A, many TXT and 1 more"},
	} {
		s := New()
		s.Config = &Config{Zones: []zone.ZoneSpec{{Name: "example.org", Records: before}}}
		got := ""
		for _, l := range s.Losses(&Config{Zones: []zone.ZoneSpec{{Name: "example.org", Records: c.after}}}) {
			got += l.Name + ": " + l.Text
		}
		if want := "example.org: these records end: " + c.gone; got != want && (c.gone != "" || got != "") {
			t.Errorf("%q\nafter %q", got, c.after)
		}
	}
}
