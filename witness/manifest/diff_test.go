package manifest_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone"
)

func TestDiff(t *testing.T) {
	from, to := loadDemoConfig(t), loadDemoConfig(t)
	if got := manifest.Diff(from, to); len(got) != 0 {
		t.Fatalf("no difference gave %v", got)
	}
	to.Sites = to.Sites[:1]
	to.Devices[0].Settings = map[string]string{
		"address":  "https://10.0.9.7",
		"user":     "quorate",
		"password": "sesame",
		"token":    "abc",
	}
	to.Devices = append(to.Devices, host.Device{
		Name:     "pdu",
		Driver:   "snmp",
		Settings: map[string]string{"community": "private", "outlet": "4"},
	})
	to.Hosts[0].Site = ""
	to.Hosts[1].Fence = append(to.Hosts[1].Fence, host.FenceStep{Level: 2, Device: "pdu"})
	c := to.Cluster("demo")
	c.FastFailover = ""
	c.SelfFencingMargin = entry.Duration(2 * time.Minute)
	c.Members[0], c.Members[1] = c.Members[1], c.Members[0] // The order must not matter.
	c.Members[0].Port = 0
	c.Members = append(c.Members, cluster.MemberSpec{Name: "pg3", Host: "db3"})
	to.Zones[0].NS = to.Zones[0].NS[:1]
	var lines []string
	for _, ch := range manifest.Diff(from, to) {
		lines = append(lines, ch.String())
	}
	got := strings.Join(lines, "\n") + "\n"
	golden.Equal(t, "testdata/diff.golden", got)
	for _, secret := range []string{"hunter2", "sesame", "private", "abc"} {
		if strings.Contains(got, secret) {
			t.Errorf("the diff shows the secret %q", secret)
		}
	}
}

func TestRestoreMaskedSecrets(t *testing.T) {
	current := loadDemoConfig(t)
	masked := current.Redacted()
	got, errs := manifest.RestoreMaskedSecrets(&masked, current)
	if len(errs) > 0 || !reflect.DeepEqual(got, current) {
		t.Errorf("masked and put back: %+v, %v", got, errs)
	}
	if masked.Devices[0].Settings["password"] != manifest.SecretMask {
		t.Error("the argument was changed")
	}

	for name, edit := range map[string]func(*witness.Config){
		"new device":     func(c *witness.Config) { c.Devices[0].Name = "other" },
		"new address":    func(c *witness.Config) { c.Devices[0].Settings["address"] = "https://evil.example" },
		"lost setting":   func(c *witness.Config) { delete(c.Devices[0].Settings, "user") },
		"more settings":  func(c *witness.Config) { c.Devices[0].Settings["insecure"] = "true" },
		"other driver":   func(c *witness.Config) { c.Devices[0].Driver = "ipmi" },
		"unknown secret": func(c *witness.Config) { c.Devices[0].Settings["token"] = manifest.SecretMask },
	} {
		t.Run(name, func(t *testing.T) {
			next := current.Redacted()
			edit(&next)
			got, errs := manifest.RestoreMaskedSecrets(&next, current)
			if len(errs) != 1 || !strings.HasPrefix(errs[0].Path, "devices[0].settings.") {
				t.Errorf("faults %v", errs)
			}
			for k, v := range got.Devices[0].Settings {
				if v == manifest.SecretMask {
					t.Errorf("the mask itself became the value of %s", k)
				}
			}
		})
	}

	next := current.Redacted()
	next.Devices[0].Settings = map[string]string{"address": "https://10.0.9.7", "user": "quorate", "password": "new"}
	if got, errs := manifest.RestoreMaskedSecrets(&next, current); len(errs) > 0 ||
		got.Devices[0].Settings["password"] != "new" {
		t.Errorf("a new secret: %v, %v", got.Devices[0], errs)
	}
}

func TestRestoreMaskedSecretsOfProviders(t *testing.T) {
	current := &witness.Config{
		Providers: []zone.Provider{
			{Name: "dns", Driver: "powerdns", Settings: map[string]string{"url": "https://a", "token": "abc"}},
		},
	}
	next := current.Redacted()
	if got, errs := manifest.RestoreMaskedSecrets(&next, current); len(errs) > 0 || !reflect.DeepEqual(got, current) {
		t.Errorf("masked and put back: %+v, %v", got, errs)
	}
	next.Providers[0].Settings["url"] = "https://evil.example"
	got, errs := manifest.RestoreMaskedSecrets(&next, current)
	if len(errs) != 1 || errs[0].Path != "providers[0].settings.token" || got.Providers[0].Settings["token"] != "" {
		t.Errorf("the secret goes to another place: %+v, %v", got, errs)
	}
}

func TestMaskedSecretsStay(t *testing.T) {
	current := loadDemoConfig(t)
	masked := current.Redacted()
	raw := must.Get(manifest.Render(&masked))(t)
	got, errs := manifest.Read(manifest.Source{Name: "f", Raw: raw}).Validate(current, manifest.Checks{})
	if len(errs) > 0 || !reflect.DeepEqual(got, current) {
		t.Errorf("got %+v, %v", got, errs)
	}
	moved := strings.Replace(string(raw), "https://10.0.9.2", "https://10.0.9.3", 1)
	_, errs = manifest.Read(manifest.Source{Name: "f", Raw: []byte(moved)}).MergeInto(current, manifest.Checks{})
	if len(errs) != 1 || errs[0].Line != 17 || errs[0].Path != "devices[1].settings.password" {
		t.Errorf("faults %v", errs)
	}
}
