//go:build linux

package pid1

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"go.yaml.in/yaml/v3"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

var (
	token = (&pki.JoinToken{Servers: []string{"https://10.0.1.11:8080"}}).String()
	full  = `
name: w2
site: south
join: ` + token + `
address: [10.0.2.11/24, "fd00::11/64"]
gateway: 10.0.2.1
dns: 10.0.2.1, 10.0.2.2
vlan: 30
bond: [eth0, eth1]
`
)

// TestSourcesAgree gives the same settings in the three ways in which an owner can.
func TestSourcesAgree(t *testing.T) {
	file := must.Get(parseSettings([]byte(full)))(t)
	if len(file.Address) != 2 || len(file.DNS) != 2 || file.DNS[1].String() != "10.0.2.2" || len(file.Gateway) != 1 {
		t.Errorf("settings = %+v", file)
	}
	cloud, err := fromCloud([]byte("#cloud-config\nusers: []\nquorate:" + strings.ReplaceAll(full, "\n", "\n  ")))
	if err != nil || !reflect.DeepEqual(cloud, file) {
		t.Errorf("NoCloud: %+v, %v", cloud, err)
	}
	kernel, err := fromKernel("console=ttyS0 quorate.name=w2 quorate.site=south quorate.join=" + token + " quorate.address=10.0.2.11/24,fd00::11/64 " +
		"quorate.gateway=10.0.2.1 quorate.dns=10.0.2.1,10.0.2.2 quorate.vlan=30 quorate.bond=eth0,eth1 quiet\n")
	if err != nil || !reflect.DeepEqual(kernel, file) {
		t.Errorf("command line: %+v, %v", kernel, err)
	}
}

func TestNothingSaid(t *testing.T) {
	if s, err := fromKernel("console=ttyS0 panic=10"); s != nil || err != nil {
		t.Errorf("command line: %+v, %v", s, err)
	}
	if s, err := fromCloud([]byte("#cloud-config\nusers: []\n")); s != nil || err != nil {
		t.Errorf("NoCloud: %+v, %v", s, err)
	}
}

// TestOfferedTimeServers: a machine that has joined wrote the time servers of DHCP into
// its settings, and asked them for ever.
func TestOfferedTimeServers(t *testing.T) {
	ack := must.Get(dhcpv4.New(dhcpv4.WithOption(dhcpv4.OptNTPServers(net.IPv4(10, 0, 2, 3)))))(t)
	s := must.Get(parseSettings([]byte("name: w2")))(t)
	s.uplink.Store(&uplink{Settings: *given(ack)})
	if got := s.timeServers(); !reflect.DeepEqual(got, []string{"10.0.2.3"}) {
		t.Errorf("asks %v", got)
	}
	if raw, err := yaml.Marshal(s); err != nil || string(raw) != "name: w2\n" {
		t.Errorf("keeps %q, %v", raw, err)
	}
	s.NTP = []string{"ntp.example.org"}
	if got := s.timeServers(); !reflect.DeepEqual(got, []string{"ntp.example.org"}) {
		t.Errorf("the owner has named one, and it asks %v", got)
	}
}

func TestOwnAddress(t *testing.T) {
	for mac, want := range map[string]string{"52:54:00:12:34:56": "169.254.53.86/16", "52:54:00:12:ff:00": "169.254.2.0/16"} {
		card := must.Get(net.ParseMAC(mac))(t)
		if got := ownPrefix(card).String(); got != want {
			t.Errorf("%s: %s, want %s", mac, got, want)
		}
	}
}

// TestFaults wants every fault of a file at once, in words of that file.
func TestFaults(t *testing.T) {
	_, err := parseSettings([]byte("join: qj1.x\naddress: 10.0.2.11/32\nvlan: 5000\nbond: [eth0]\ninterface: eth1\n"))
	if err == nil {
		t.Fatal("taken")
	}
	for _, word := range []string{"name:", "address:", "vlan:", "bond:"} {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%q is not named in: %v", word, err)
		}
	}
	for _, bad := range []string{"adress: 10.0.0.1/24", "address: 10.0.0.1", "gateway: router", "name: w 2"} {
		if _, err := parseSettings([]byte(bad)); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
}

// TestPorts opens what a configuration listens on, and nothing else.
func TestPorts(t *testing.T) {
	got, err := ports([]byte(`
name: w1
peer: {listen: "10.0.2.15:7400", advertise: "10.0.2.15:9999", gossip: "10.0.2.15:7401"}
http: {listen: "10.0.2.15:8080"}
dns: {listen: "10.0.2.15:53"}
`))
	const tcp, udp = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	want := []port{{tcp, 7400}, {tcp, 7401}, {udp, 7401}, {tcp, 8080}, {tcp, 53}, {udp, 53}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ports = %v, %v; want %v", got, err, want)
	}
	if _, err := ports([]byte("http: {listen: 8080}")); err == nil {
		t.Error("an address without a port is taken")
	}
}

// TestTimeServers trusts a majority that agrees, and nobody else.
func TestTimeServers(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		offsets []time.Duration
		want    time.Duration
		ok      bool
	}{
		{[]time.Duration{s}, s, true},
		{[]time.Duration{2*s + 2, 2 * s, 900 * s, 2*s + 1}, 2*s + 1, true}, // one lies
		{[]time.Duration{0, 900 * s}, 0, false},
		{[]time.Duration{0, 1, 900 * s, 900*s + 1}, 0, false},
		{nil, 0, false},
	} {
		got, err := choose(c.offsets)
		if got != c.want || (err == nil) != c.ok {
			t.Errorf("%v: %v, %v", c.offsets, got, err)
		}
	}
}

// TestLastWrite finds the newest file, however deep: a machine without a battery clock
// goes on from there.
func TestLastWrite(t *testing.T) {
	dir := t.TempDir()
	old, young, wrong := time.Unix(1_700_000_000, 0), time.Unix(1_750_000_000, 0), time.Unix(4_000_000_000, 0)
	for name, at := range map[string]time.Time{"log/1.wal": old, "log/2.wal": young, "archive": old, "key": wrong} {
		file := filepath.Join(dir, name)
		must.NoError(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o600), os.Chtimes(file, at, at)))
	}
	for _, folder := range []string{filepath.Join(dir, "log"), dir} {
		must.NoError(t, os.Chtimes(folder, old, old))
	}
	if got := lastWrite(dir, old.AddDate(longestUse, 0, 0)); !got.Equal(young) {
		t.Errorf("last write %s, want %s", got, young)
	}
	if got := lastWrite(filepath.Join(dir, "none"), wrong); !got.IsZero() {
		t.Errorf("a folder that is not there was written at %s", got)
	}
}

func TestDriverOfDevice(t *testing.T) {
	d := parseDrivers("module e1000 \nalias pci:v00008086d0000100Esv*sd*bc*sc*i* e1000\nalias virtio:d00000001v* virtio_net\nmodule virtio_net net_failover failover\n" +
		"alias acpi*:LNXPWRBN:* button\n")
	for device, want := range map[string][]string{
		"pci:v00008086d0000100Esv00001AF4sd00001100bc02sc00i00": {"e1000"},
		"pci:v00008086d0000100Fsv00001AF4sd00001100bc02sc00i00": nil, // another card
		"acpi:LNXPWRBN:": {"button"}, // a bus with a pattern for its name
	} {
		if got := d.match(device); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v", device, got)
		}
	}
	if got := d.needs["virtio_net"]; !reflect.DeepEqual(got, []string{"net_failover", "failover"}) {
		t.Errorf("needs = %v", got)
	}
}
