package settings

import (
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestMerge checks that overrides change only the settings that they name. A file that set only an
// NTP server once removed the static address.
func TestMerge(t *testing.T) {
	before, err := Parse([]byte("{name: w2, address: 10.0.2.12/24, gateway: 10.0.2.1, vlan: 7, unhealthy_timeout: 2m}"))
	must.NoError(t, err)
	for file, want := range map[string]string{
		string(Template):         "",
		"\ufeffntp: [a, b]\r\n":  "ntp a, b (was unset)",
		"gateway: 10.0.2.2":      "gateway 10.0.2.2 (was 10.0.2.1)",
		"vlan:":                  "vlan unset (was 7)",
		"address:":               "address unset (was 10.0.2.12/24); gateway unset (was 10.0.2.1)",
		"address: 10.0.3.12/24":  "gateway: 10.0.2.1 is unreachable because it is outside the subnet of `address`",
		"address: 10.0.2.255/24": "address: 10.0.2.255 is not a valid host address",
		"address: 10.0.2.1/24":   "gateway: 10.0.2.1 is the address of this machine. Use the address of the router",
		"address: 10.0.2.21":     `address: "10.0.2.21" is not an address with a prefix length, such as 10.0.2.11/24`,
		"npt:":                   "npt: unknown setting",
		"ntp: a\nntp: b":         "ntp: this setting appears twice",
		"address: {ip: 10.0.2.3}": "address: this setting cannot contain nested YAML. Use a single value, or " +
			"several values separated by commas",
	} {
		overrides, err := ParseOverrides([]byte(file))
		next := before
		if err == nil {
			next, err = before.Merge(overrides)
		}
		hasWrongError := err != nil && err.Error() != want
		hasWrongDiff := err == nil && before.Diff(next) != want
		if hasWrongError || hasWrongDiff {
			t.Errorf("%.30q: %s, %v", file, before.Diff(next), err)
		}
	}
}

// TestTemplate uncomments every setting in the template, as the template instructs, and checks that
// all settings are present and that only the expected two are rejected.
func TestTemplate(t *testing.T) {
	overrides, err := ParseOverrides(regexp.MustCompile(`(?m)^#(\w)`).ReplaceAll(Template, []byte("$1")))
	if err != nil || len(overrides) != len(Names) {
		t.Fatalf("%v, %v", overrides, err)
	}
	_, err = new(Settings).Merge(overrides)
	errs := AsValidationErrors(err)
	reportsBondConflict := strings.Contains(errs.ForSetting("bond"), "cannot be combined with `interface`")
	if len(errs) != 2 || errs.ForSetting("join") == "" || !reportsBondConflict {
		t.Error(err)
	}
}
