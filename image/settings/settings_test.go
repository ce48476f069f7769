package settings

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestEveryFault wants all faults of a file at once, each with its setting, and the
// rest of the settings beside them.
func TestEveryFault(t *testing.T) {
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
	var faults ValidationErrors
	if !errors.As(err, &faults) {
		t.Fatal(err)
	}
	var got []string
	for _, f := range faults {
		got = append(got, f.Setting)
	}
	slices.Sort(got)
	if want := []string{"address", "adress", "bond", "gateway", "interface", "join", "name", "syslog", "unhealthy_timeout", "vlan"}; !slices.Equal(got, want) {
		t.Errorf("faults of %v, want %v:\n%v", got, want, err)
	}
	if !strings.Contains(err.Error(), `each value must be an address with a prefix length, such as 10.0.2.11/24. Invalid: "10.0.2.11, here"`) {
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
			t.Errorf("%q is taken", empty)
		}
	}
}

// An address is for life, and a machine that cannot be reached is mended on the spot: what
// cannot work is refused before.
func TestNetworkThatCannotWork(t *testing.T) {
	for text, setting := range map[string]string{
		"address: 10.0.2.0/24\ngateway: 10.0.2.1":                "address",
		"address: 10.0.2.11/24\ngateway: 10.0.3.1":               "gateway",
		"address: [fd00::2/64, 10.0.2.11/24]\ngateway: 10.0.2.1": "",
		"address: 10.0.2.0/31\ngateway: 10.0.2.1":                "",
		"address: fd00::2/64\ngateway: fe80::1":                  "",
	} {
		_, err := Parse([]byte(text))
		var faults ValidationErrors
		if errors.As(err, &faults); setting == "" && err != nil || setting != "" && (len(faults) != 1 || faults[0].Setting != setting) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestTexts(t *testing.T) {
	texts := map[string]string{
		"name": "7", "site": "a: b # c", "vlan": "30", "address": "10.0.2.11/24, fd00::11/64", "gateway": "10.0.2.1", "dns": "10.0.2.1, 10.0.2.2", "unhealthy_timeout": "2m0s", "syslog": "udp 10.0.1.5",
	}
	s, err := ParseMap(texts)
	if err != nil || s.Name != "7" || s.Site != "a: b # c" || s.VLAN != 30 || len(s.Address) != 2 {
		t.Fatalf("%+v, %v", s, err)
	}
	if back := s.ToMap(); !reflect.DeepEqual(back, texts) {
		t.Errorf("%v became %v", texts, back)
	}
	if s, err := ParseMap(map[string]string{"name": " "}); err != nil || !reflect.DeepEqual(s, &Settings{}) {
		t.Errorf("nothing: %+v, %v", s, err)
	}
}

func TestCollector(t *testing.T) {
	sum := strings.Repeat("8f:", 31) + "8F"
	for text, want := range map[string]string{
		"udp 10.0.1.5": "10.0.1.5:514", "tcp siem:1514": "siem:1514", "udp fd00::5": "[fd00::5]:514", "tls siem " + sum: "siem:6514",
	} {
		if c, err := ParseSyslogServer(text); err != nil || c.Address != want {
			t.Errorf("%q: %+v, %v", text, c, err)
		}
	}
	for _, bad := range []string{"10.0.1.5", "udp", "http 10.0.1.5", "udp :514", "tls siem", "tls siem 8f", "udp a b"} {
		if c, err := ParseSyslogServer(bad); err == nil {
			t.Errorf("%q is taken: %+v", bad, c)
		}
	}
}

// FuzzParse: whatever an owner writes, there are settings that can be written down and
// read again, or faults.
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
