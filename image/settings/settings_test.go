package settings

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestParseReportsAllErrors checks that Parse reports all errors of a file at once, each with its
// setting, and still returns the valid settings.
func TestParseReportsAllErrors(t *testing.T) {
	s, err := Parse([]byte(`
site: south
join: qj1.x
adress: 10.0.0.1/24
address: [10.0.2.11, 10.0.2.12/24, here]
gateway: router
vlan: many
bond: [eth0]
interface: eth1
interface: eth2
syslog: tls 10.0.1.5
unhealthy_timeout: 5s
`))
	var errs ValidationErrors
	if !errors.As(err, &errs) {
		t.Fatal(err)
	}
	var got []string
	for _, f := range errs {
		got = append(got, f.Setting)
	}
	slices.Sort(got)
	want := []string{
		"address", "adress", "bond", "gateway", "interface", "join", "name", "syslog", "unhealthy_timeout", "vlan",
	}
	if !slices.Equal(got, want) {
		t.Errorf("faults of %v, want %v:\n%v", got, want, err)
	}
	if !strings.Contains(err.Error(),
		`each value must be an address with a prefix length, such as 10.0.2.11/24. Invalid: "10.0.2.11, here"`) {
		t.Errorf("the wrong addresses are not named:\n%v", err)
	}
	if s == nil || s.Site != "south" || len(s.Address) != 1 {
		t.Errorf("the rest: %+v", s)
	}
	if s != nil && s.Join != "" {
		t.Errorf("the machine tries to join with %q", s.Join)
	}
	for _, empty := range []string{"", "# nothing\n", "[]", "text"} {
		if _, err := Parse([]byte(empty)); err == nil {
			t.Errorf("%q was accepted, want an error", empty)
		}
	}
}

// TestNetworkThatCannotWork checks that unusable network settings are rejected in advance. The
// address of a witness is permanent, and an unreachable machine can only be repaired on site.
func TestNetworkThatCannotWork(t *testing.T) {
	for text, setting := range map[string]string{
		"address: 10.0.2.0/24\ngateway: 10.0.2.1":                "address",
		"address: 10.0.2.11/24\ngateway: 10.0.3.1":               "gateway",
		"address: [fd00::2/64, 10.0.2.11/24]\ngateway: 10.0.2.1": "",
		"address: 10.0.2.0/31\ngateway: 10.0.2.1":                "",
		"address: fd00::2/64\ngateway: fe80::1":                  "",
	} {
		_, err := Parse([]byte(text))
		var errs ValidationErrors
		errors.As(err, &errs)
		isAsExpected := err == nil
		if setting != "" {
			isAsExpected = len(errs) == 1 && errs[0].Setting == setting
		}
		if !isAsExpected {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestMapRoundTrip(t *testing.T) {
	texts := map[string]string{
		"name":              "7",
		"site":              "a: b # c",
		"vlan":              "30",
		"address":           "10.0.2.11/24, fd00::11/64",
		"gateway":           "10.0.2.1",
		"dns":               "10.0.2.1, 10.0.2.2",
		"unhealthy_timeout": "2m0s",
		"syslog":            "udp 10.0.1.5",
	}
	s, err := ParseMap(texts)
	if err != nil {
		t.Fatalf("%+v, %v", s, err)
	}
	stringsMatch := s.Name == "7" && s.Site == "a: b # c"
	if !stringsMatch || s.VLAN != 30 || len(s.Address) != 2 {
		t.Fatalf("%+v, %v", s, err)
	}
	if back := s.ToMap(); !reflect.DeepEqual(back, texts) {
		t.Errorf("%v became %v", texts, back)
	}
	if s, err := ParseMap(map[string]string{"name": " "}); err != nil || !reflect.DeepEqual(s, &Settings{}) {
		t.Errorf("nothing: %+v, %v", s, err)
	}
}

func TestParseSyslogServer(t *testing.T) {
	sum := strings.Repeat("8f:", 31) + "8F"
	for text, want := range map[string]string{
		"udp 10.0.1.5":    "10.0.1.5:514",
		"tcp siem:1514":   "siem:1514",
		"udp fd00::5":     "[fd00::5]:514",
		"tls siem " + sum: "siem:6514",
	} {
		if c, err := ParseSyslogServer(text); err != nil || c.Address != want {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
	for _, bad := range []string{"10.0.1.5", "udp", "http 10.0.1.5", "udp :514", "tls siem", "tls siem 8f", "udp a b"} {
		if c, err := ParseSyslogServer(bad); err == nil {
			t.Errorf("%q was parsed as %+v, want an error", bad, c)
		}
	}
}

// FuzzParse checks that any input gives either an error, or settings that can be written and parsed
// again.
func FuzzParse(f *testing.F) {
	f.Add("name: w2\naddress: [10.0.2.11/24, \"fd00::11/64\"]\nvlan: 30\nsyslog: udp 10.0.1.5\n")
	f.Add("name: &a w2\nsite: *a\n<<: {vlan: 1}\naddress: {a: b}\n")
	f.Fuzz(func(t *testing.T, text string) {
		s, err := Parse([]byte(text))
		if err != nil {
			return
		}
		if again, err := ParseMap(s.ToMap()); err != nil {
			t.Errorf("%+v became %+v, %v", s, again, err)
		}
	})
}

func TestAnycastAddressesAreValidated(t *testing.T) {
	for address, want := range map[string]string{
		"10.100.0.53, 2001:db8:100::53": "",
		"10.100.0.53/32":                "Omit any prefix length",
		"127.0.0.2":                     "not a valid anycast address",
		"::ffff:10.100.0.53":            "not a valid anycast address",
		"10.0.2.1":                      "in the appliance's own subnet",
	} {
		_, err := ParseMap(map[string]string{"address": "10.0.2.11/24", "anycast": address})
		got := AsValidationErrors(err).ForSetting("anycast")
		if (err == nil) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		}
	}
}
