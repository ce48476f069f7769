package redfish

import (
	"crypto/x509"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/must"
)

func TestParseSystem(t *testing.T) {
	cases := map[string]struct {
		json string
		want fencing.PowerState
	}{
		"off":             {`{"PowerState":"Off"}`, fencing.PowerOff},
		"on":              {`{"PowerState":"On"}`, fencing.PowerOn},
		"powering off":    {`{"PowerState":"PoweringOff"}`, fencing.PowerTransition},
		"powering on":     {`{"PowerState":"PoweringOn"}`, fencing.PowerTransition},
		"paused":          {`{"PowerState":"Paused"}`, fencing.PowerTransition},
		"lower case":      {`{"PowerState":"off"}`, fencing.PowerUnknown},
		"space":           {`{"PowerState":"Off "}`, fencing.PowerUnknown},
		"null":            {`{"PowerState":null}`, fencing.PowerUnknown},
		"number":          {`{"PowerState":0}`, fencing.PowerUnknown},
		"absent":          {`{}`, fencing.PowerUnknown},
		"another name":    {`{"PowerState":"On","powerstate":"Off"}`, fencing.PowerOn},
		"only that name":  {`{"powerstate":"Off"}`, fencing.PowerUnknown},
		"one level down":  {`{"Chassis":{"PowerState":"Off"}}`, fencing.PowerUnknown},
		"odd other field": {`{"PowerState":"Off","UUID":5,"Actions":[],"MemorySummary":"lots"}`, fencing.PowerOff},
		"system": {
			`{"@odata.type":"#ComputerSystem.v1_22_0.ComputerSystem","PowerState":"Off"}`,
			fencing.PowerOff,
		},
	}
	for name, c := range cases {
		sys, err := parseSystem([]byte(c.json))
		if err != nil || powerState(sys.power) != c.want {
			t.Errorf("%s: %s, %v; want %s", name, powerState(sys.power), err, c.want)
		}
	}
	for _, text := range []string{
		``,
		`null garbage`,
		`[]`,
		`"Off"`,
		`{"PowerState":"Off"`,
		`{"@odata.type":"#Chassis.v1_0_0.Chassis","PowerState":"Off"}`,
		`{"@odata.type":"#Outlet.v1_4_4.Outlet","PowerState":"Off"}`,
	} {
		if sys, err := parseSystem([]byte(text)); err == nil {
			t.Errorf("%q was parsed as %+v, want an error", text, sys)
		}
	}
}

func TestParseActionInfo(t *testing.T) {
	values, err := parseActionInfo([]byte(`{"Parameters":[{"Name":"Other",`+
		`"AllowableValues":["X"]},{"Name":"ResetType","AllowableValues":["On",7,"ForceOff"]}]}`), "ResetType")
	if err != nil || strings.Join(values, " ") != "On ForceOff" {
		t.Errorf("%q, %v", values, err)
	}
}

// FuzzParsers checks that no parser of BMC responses panics, and that a system is off only if the
// input contains the exact value Off.
func FuzzParsers(f *testing.F) {
	for _, seed := range []string{
		`{"PowerState":"Off","Actions":{"#ComputerSystem.Reset":{"target":"/x",` +
			`"ResetType@Redfish.AllowableValues":["On"]}}}`,
		`{"Parameters":[{"Name":"ResetType","AllowableValues":["On","ForceOff"]}]}`,
		`{"Members":[{"@odata.id":"/redfish/v1/Systems/1"}],"Members@odata.nextLink":"/next"}`,
		`{"PowerState":"Off"}`,
		`{"PowerState":"off"}`,
		`{"powerstate":"Off"}`,
		`{"PowerState":null}`,
		`{"PowerState":["Off"]}`,
		``,
		`[]`,
		`null`,
		`{"@odata.type":"#Chassis.v1_0_0.Chassis","PowerState":"Off"}`,
		`{"Actions":{"#ComputerSystem.Reset":{"target":"/x","ResetType@Redfish.AllowableValues":["ForceOff",1]}}}`,
		`{"Members":[{"@odata.id":"/a"}],"Members@odata.nextLink":"/b"}`,
		`{"Parameters":[{"Name":"ResetType","AllowableValues":["On"]}]}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if sys, err := parseSystem(data); err == nil && powerState(sys.power) == fencing.PowerOff {
			if !strings.Contains(string(data), "Off") && !strings.Contains(string(data), `\u`) {
				t.Errorf("off, by %q", data)
			}
		}
		_, _ = parseActionInfo(data, "ResetType")
		_, _, _ = parseMembers(data)
	})
}

// FuzzLocalPath checks that no link from a BMC can direct a request to another server.
func FuzzLocalPath(f *testing.F) {
	for _, seed := range []string{
		"/redfish/v1/Systems/1", "@evil/", "//evil/", "https://bmc/x", "https://bmc@evil/x", "/\\evil", "/x?y=z",
		"http://bmc/x", "/%2f%2fevil",
	} {
		f.Add(seed)
	}
	origin := &url.URL{Scheme: "https", Host: "bmc"}
	f.Fuzz(func(t *testing.T, link string) {
		path, err := localPath(origin, link)
		if err != nil {
			return
		}
		u, err := url.Parse("https://bmc" + path)
		if err != nil || u.Host != "bmc" || u.User != nil {
			t.Errorf("%q leads to %v, %v", link, u, err)
		}
	})
}

// TestReadmeListsSettings checks that README.md documents the same settings that Open accepts.
func TestReadmeListsSettings(t *testing.T) {
	readme := must.ReadFile(t, filepath.Join(".", "README.md"))
	for _, heading := range []string{
		"## Name", "## Description", "## Settings", "## Evidence", "## Examples", "## Faults tested",
	} {
		if !strings.Contains(string(readme), "\n"+heading+"\n") {
			t.Errorf("README.md lacks %q", heading)
		}
	}
	for line := range strings.Lines(string(readme)) {
		key, isSetting := strings.CutPrefix(line, "| `")
		if !isSetting {
			continue
		}
		key, _, _ = strings.Cut(key, "`")
		if _, err := Open(map[string]string{key: "?"}); strings.Contains(err.Error(), key+": no such setting") {
			t.Errorf("README.md lists %q, which Open does not know", key)
		}
	}
	for _, key := range []string{
		"name", "url", "user", "password", "auth", "system", "uuid", "serial", "hostname", "ca_file", "cert_sha256",
		"spki_sha256", "insecure", "dial_timeout", "call_timeout",
	} {
		if !strings.Contains(string(readme), "\n| `"+key+"` |") {
			t.Errorf("README.md does not list the setting %q", key)
		}
	}
}

func TestCertAndClockWarnings(t *testing.T) {
	now := time.Date(2026, 11, 25, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		notAfter time.Time
		ahead    time.Duration
		want     string
	}{
		"young":      {now.AddDate(0, 3, 0), 2 * time.Minute, ""},
		"soon":       {now.AddDate(0, 0, 20), 0, "expires on 2026-12-15"},
		"expired":    {now.AddDate(0, 0, -1), 0, "expired on 2026-11-24"},
		"clock slow": {now.AddDate(1, 0, 0), -time.Hour, "clock is wrong by 1h0m0s"},
		"clock fast": {now.AddDate(1, 0, 0), 6 * time.Minute, "clock is wrong by 6m0s"},
	} {
		var w transport
		w.cert.Store(&x509.Certificate{NotAfter: c.notAfter})
		w.clockOffset.Store(&c.ahead)
		got := strings.Join(w.certAndClockWarnings(now), "; ")
		if (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if got := new(transport).certAndClockWarnings(now); len(got) > 0 {
		t.Errorf("nothing seen, yet %q", got)
	}
}
