package routing_test

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/manifest"
)

const validConfig = `sites: [{name: north}]
witnesses: [{name: w1}, {name: w2}, {name: w3}]
hosts:
- {name: h1, addresses: [10.0.0.1, "2001:db8::1"]}
- {name: h2, addresses: [10.0.0.2]}
- {name: h3, addresses: [10.0.0.3]}
zones: [{name: db.example.org, ns: [{name: ns1, address: 10.0.2.1}, {name: ns2, address: 192.0.2.53}]}]
bgp:
  local_as: 65001
  hold_time: 9s
  restart_time: 2m
  dns_anycast: [192.0.2.53]
routers:
- name: r1
  site: north
  as: 65000
  addresses: [10.0.1.1, "2001:db8:2::1"]
  witnesses: [w1, w2, w3]
  settings: {password: hunter2}
clusters:
- name: shop
  kind: lease
  fencing: self
  sentinel_name: mymaster
  members: [{name: a, host: h1, port: 6379}]
  service_addresses:
  - {address: 192.0.2.10, method: bgp}
  - {address: "2001:db8:1::10", method: bgp}
- name: cache
  kind: lease
  fencing: self
  sentinel_name: cache
  members: [{name: a, host: h2, port: 6379}]
  service_addresses: [{address: 192.0.2.11, method: vip}]
- name: files
  kind: corosync
  fencing: "off"
  members: [{name: a, host: h3, node_id: 1}]
  service_addresses: [{method: vip, address: 192.0.2.12}]
`

// loadEdited loads validConfig after the given pairs of old and new text were replaced.
func loadEdited(pairs ...string) (*witness.Config, api.ConfigErrors) {
	return manifest.Load("quorate.yaml", []byte(strings.NewReplacer(pairs...).Replace(validConfig)), nil)
}

func loadValid(t *testing.T, pairs ...string) *witness.Config {
	t.Helper()
	cfg, errs := loadEdited(pairs...)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	return cfg
}

func TestInvalidConfigurations(t *testing.T) {
	const oneAS = "all witnesses must use the same AS number"
	for _, c := range []struct {
		old, new string
		line     int
		want     string
	}{
		{"192.0.2.11", "192.0.2.10", 34, `already a service address of cluster "shop"`},
		{"192.0.2.11", "192.0.2.53", 34, "already an anycast address"},
		{"192.0.2.11", "10.0.0.3", 34, `already an address of host "h3"`},
		{"192.0.2.11", "10.0.1.1", 34, `already an address of router "r1"`},
		{"192.0.2.11", "10.0.2.1", 34, "already the address of a name server"},
		{"192.0.2.11", `"2001:DB8:1:0::10"`, 34, "used twice"},
		{"[192.0.2.53]", "[10.0.0.1]", 12, `already an address of host "h1"`},
		{"192.0.2.11", "db.example.org", 34, "not an IP address"},
		{"192.0.2.11", "192.0.2.11/24", 34, "Write only the address, 192.0.2.11"},
		{"192.0.2.11", "224.0.0.5", 34, "multicast"},
		{"192.0.2.11", "169.254.0.5", 34, "link-local or has a zone"},
		{"192.0.2.11", `"2001:db8::5%eth0"`, 34, "link-local or has a zone"},
		{"192.0.2.11", `"::ffff:192.0.2.11"`, 34, "Write the IPv4 address, 192.0.2.11"},
		{"192.0.2.11", "0.0.0.0", 34, "single machine"},
		{"192.0.2.11, method: vip", "192.0.2.11", 34, "has no method"},
		{"192.0.2.11, method: vip", "192.0.2.11, method: arp", 34, "not one of bgp, vip"},
		{"{method: vip,", "{method: bgp,", 39, "Use `method: vip`"},
		{`"2001:db8::1"`, `"fe80::1"`, 28, `host "h1". The host has no IPv6 address`},
		{`, "2001:db8:2::1"`, "", 28, "no router has an IPv6 address"},
		{`"2001:db8:2::1"`, `"2001:db8:2::1", 10.0.1.2`, 17, "more than one IPv4 address"},
		{"local_as: 65001", "", 8, "Set `bgp.local_as`"},
		{"65001", "23456", 9, "reserved"},
		{"65001", "4294967296", 9, "from 0 to 4294967295"},
		{"65000", "4294967295", 16, "reserved"},
		{"as: 65000", "", 14, "has no AS number"},
		{"65001", "[65001, 65002, 65003]", 9, oneAS},
		{"65001", "{w1: 65001, w2: 65002}", 9, oneAS},
		{"{name: w2}", "{name: w2, local_as: 65002}", 2, oneAS},
		{"9s", "2s", 10, "from 3s to 65535s"},
		{"9s", "3500ms", 10, "whole number of seconds"},
		{"2m", "2h", 11, "from 1s to 4095s"},
		{"site: north", "site: south", 15, `site "south"`},
		{"w2, w3]", "w2, w4]", 18, `witness "w4"`},
		{"w2, w3]", "w2, w2]", 18, "twice"},
		{"hunter2", strings.Repeat("hunter2", 12), 19, "at most 80 bytes"},
		{"hunter2", `""`, 19, "is empty"},
		{"password:", "key:", 19, "Only `password` is allowed"},
		{"sentinel_name: cache", "sentinel_name: mymaster", 32, `as cluster "shop"`},
		{"host: h2, port: 6379", "host: h2", 32, "Set `port` for every member"},
		{"sentinel_name: cache", "sentinel_name: my master", 32, "is invalid"},
		{`fencing: "off"`, "fencing: \"off\"\n  sentinel_name: files", 38, "does not apply"},
	} {
		_, errs := loadEdited(c.old, c.new)
		if len(errs) != 1 || errs[0].Line != c.line || !strings.Contains(errs[0].Message, c.want) {
			t.Errorf("%q instead of %q gives %v, want one error with %q on line %d", c.new, c.old, errs, c.want, c.line)
		}
		if strings.Contains(fmt.Sprint(errs), "hunter2") {
			t.Errorf("an error shows the password: %v", errs)
		}
	}
}

func TestAllAddressesWithoutARouterAreReported(t *testing.T) {
	cfg := *loadValid(t)
	cfg.Routers = nil
	errs := cfg.Validate(nil)
	must.Equal(t, len(errs), 3, errs)
	must.Contain(t, fmt.Sprint(errs), "bgp.dns_anycast[0]", "service_addresses[1]", "no router is configured")
}

func TestRouterWithFewerWitnessesIsAWarning(t *testing.T) {
	const warning = `setting of router "r1" omits`
	for list, hasWarning := range map[string]bool{"[w1, w2, w3]": false, "[]": false, "[w2]": true} {
		warnings := fmt.Sprint(loadValid(t, "[w1, w2, w3]", list).Warnings())
		must.Equal(t, strings.Contains(warnings, warning), hasWarning, list, warnings)
	}
}

func TestRouterPasswordIsASecret(t *testing.T) {
	cfg := loadValid(t)
	must.Equal(t, maps.Collect(cfg.Settings())["router r1"]["password"], "hunter2")
	redacted := cfg.Redacted()
	exported := string(must.Get(manifest.Render(&redacted))(t))
	shown := exported + fmt.Sprint(manifest.Diff(&witness.Config{}, cfg))
	must.Equal(t, strings.Contains(shown, "hunter2"), false, shown)

	again, errs := manifest.Read(manifest.Source{Raw: []byte(exported)}).MergeInto(cfg, manifest.Checks{})
	if len(errs) > 0 || !reflect.DeepEqual(again.Routers, cfg.Routers) {
		t.Errorf("applying the exported configuration gives %+v, %v", again, errs)
	}
	moved := strings.Replace(exported, "10.0.1.1", "10.0.1.9", 1)
	_, errs = manifest.Read(manifest.Source{Raw: []byte(moved)}).MergeInto(cfg, manifest.Checks{})
	must.Contain(t, fmt.Sprint(errs), "needs the real value of `password`")

	// Encryption makes a password longer than the limit.
	cfg.Routers[0].Settings["password"] = "sealed:v1:" + strings.Repeat("x", 150)
	must.Equal(t, len(cfg.Validate(nil)), 0)
}

func TestAddressOfAFenceDeviceIsRejected(t *testing.T) {
	for _, settings := range []string{
		`url: "https://192.0.2.10"`,
		`url: "https://10.0.9.1:8006, https://[2001:db8:1::10]:8006/"`,
		`address: "192.0.2.53:623"`,
		`address: "2001:db8:1::10"`,
	} {
		_, errs := loadEdited("hosts:", "devices: [{name: bmc, driver: redfish, settings: {"+settings+"}}]\nhosts:")
		must.Contain(t, fmt.Sprint(errs), `already the address of fence device "bmc"`)
	}
}
