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
	testToken    = (&pki.JoinToken{Servers: []string{"https://10.0.1.11:8080"}}).String()
	fullSettings = `
name: w2
site: south
join: ` + testToken + `
address: [10.0.2.11/24, "fd00::11/64"]
gateway: 10.0.2.1
dns: 10.0.2.1, 10.0.2.2
vlan: 30
bond: [eth0, eth1]
`
)

// TestSourcesAgree checks that a file, NoCloud and the kernel command line give the same settings.
func TestSourcesAgree(t *testing.T) {
	file := must.Get(parseSettings([]byte(fullSettings)))(t)
	hasDNSServers := len(file.DNS) == 2 && file.DNS[1].String() == "10.0.2.2"
	if len(file.Address) != 2 || !hasDNSServers || len(file.Gateway) != 1 {
		t.Errorf("settings = %+v", file)
	}
	cloud, err := fromUserData([]byte(
		"#cloud-config\nusers: []\nquorate:" + strings.ReplaceAll(fullSettings, "\n", "\n  "),
	))
	if err != nil || !reflect.DeepEqual(cloud, file) {
		t.Errorf("NoCloud: %+v, %v", cloud, err)
	}
	kernel, err := fromKernelCmdline("console=ttyS0 quorate.name=w2 quorate.site=south quorate.join=" + testToken +
		" quorate.address=10.0.2.11/24,fd00::11/64 " +
		"quorate.gateway=10.0.2.1 quorate.dns=10.0.2.1,10.0.2.2 quorate.vlan=30 quorate.bond=eth0,eth1 quiet\n")
	if err != nil || !reflect.DeepEqual(kernel, file) {
		t.Errorf("command line: %+v, %v", kernel, err)
	}
}

func TestSourcesWithoutSettings(t *testing.T) {
	if s, err := fromKernelCmdline("console=ttyS0 panic=10"); s != nil || err != nil {
		t.Errorf("command line: %+v, %v", s, err)
	}
	if s, err := fromUserData([]byte("#cloud-config\nusers: []\n")); s != nil || err != nil {
		t.Errorf("NoCloud: %+v, %v", s, err)
	}
}

// TestOfferedTimeServers checks that time servers from DHCP are used but not saved. A machine that
// had joined used to save them, and query them forever.
func TestOfferedTimeServers(t *testing.T) {
	ack := must.Get(dhcpv4.New(dhcpv4.WithOption(dhcpv4.OptNTPServers(net.IPv4(10, 0, 2, 3)))))(t)
	s := must.Get(parseSettings([]byte("name: w2")))(t)
	s.uplink.Store(&uplink{Settings: *settingsFromLease(ack)})
	if got := s.timeServers(); !reflect.DeepEqual(got, []string{"10.0.2.3"}) {
		t.Errorf("got time servers %v, want 10.0.2.3", got)
	}
	if raw, err := yaml.Marshal(s); err != nil || string(raw) != "name: w2\n" {
		t.Errorf("keeps %q, %v", raw, err)
	}
	s.NTP = []string{"ntp.example.org"}
	if got := s.timeServers(); !reflect.DeepEqual(got, []string{"ntp.example.org"}) {
		t.Errorf("got time servers %v, want only the configured server", got)
	}
}

func TestLinkLocalPrefix(t *testing.T) {
	for mac, want := range map[string]string{
		"52:54:00:12:34:56": "169.254.53.86/16",
		"52:54:00:12:ff:00": "169.254.2.0/16",
	} {
		hardwareAddr := must.Get(net.ParseMAC(mac))(t)
		if got := linkLocalPrefix(hardwareAddr).String(); got != want {
			t.Errorf("%s: %s, want %s", mac, got, want)
		}
	}
}

// TestValidationErrors checks that all errors in a file are reported at once, with the keys of that
// file.
func TestValidationErrors(t *testing.T) {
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
			t.Errorf("%q was accepted, want an error", bad)
		}
	}
}

// TestPorts checks that exactly the ports on which a configuration listens are opened.
func TestPorts(t *testing.T) {
	got, err := configuredPorts([]byte(`
name: w1
peer: {listen: "10.0.2.15:7400", advertise: "10.0.2.15:9999", gossip: "10.0.2.15:7401"}
http: {listen: "10.0.2.15:8080"}
dns: {listen: "10.0.2.15:53"}
sentinel: {listen: "10.0.2.15:26379"}
`))
	const tcp, udp = unix.IPPROTO_TCP, unix.IPPROTO_UDP
	want := []firewallPort{{tcp, 7400}, {tcp, 7401}, {udp, 7401}, {tcp, 8080}, {tcp, 26379}, {tcp, 53}, {udp, 53}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("ports = %v, %v; want %v", got, err, want)
	}
	if _, err := configuredPorts([]byte("http: {listen: 8080}")); err == nil {
		t.Error("an address without a port was accepted, want an error")
	}
}

// TestTimeServers checks that an offset is accepted only if a majority of the servers agrees.
func TestTimeServers(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		offsets []time.Duration
		want    time.Duration
		ok      bool
	}{
		{[]time.Duration{s}, s, true},
		{[]time.Duration{2*s + 2, 2 * s, 900 * s, 2*s + 1}, 2*s + 1, true}, // One server is wrong.
		{[]time.Duration{0, 900 * s}, 0, false},
		{[]time.Duration{0, 1, 900 * s, 900*s + 1}, 0, false},
		{nil, 0, false},
	} {
		got, err := majorityOffset(c.offsets)
		if got != c.want || (err == nil) != c.ok {
			t.Errorf("%v: %v, %v", c.offsets, got, err)
		}
	}
}

// TestLastWrite checks that the newest file is found at any depth, and that implausible times are
// ignored. A machine without a battery-backed clock continues from that time.
func TestLastWrite(t *testing.T) {
	dir := t.TempDir()
	old, newest, wrong := time.Unix(1_700_000_000, 0), time.Unix(1_750_000_000, 0), time.Unix(4_000_000_000, 0)
	for name, at := range map[string]time.Time{"log/1.wal": old, "log/2.wal": newest, "archive": old, "key": wrong} {
		file := filepath.Join(dir, name)
		mkdirErr := os.MkdirAll(filepath.Dir(file), 0o755)
		writeErr := os.WriteFile(file, nil, 0o600)
		must.NoError(t, errors.Join(mkdirErr, writeErr, os.Chtimes(file, at, at)))
	}
	for _, subdir := range []string{filepath.Join(dir, "log"), dir} {
		must.NoError(t, os.Chtimes(subdir, old, old))
	}
	if got := newestModTime(dir, old.AddDate(maxVersionAgeYears, 0, 0)); !got.Equal(newest) {
		t.Errorf("last write %s, want %s", got, newest)
	}
	if got := newestModTime(filepath.Join(dir, "none"), wrong); !got.IsZero() {
		t.Errorf("a missing directory has the modification time %s, want zero", got)
	}
}

func TestDriverOfDevice(t *testing.T) {
	d := parseDrivers("module e1000 \nalias pci:v00008086d0000100Esv*sd*bc*sc*i* e1000\n" +
		"alias virtio:d00000001v* virtio_net\nmodule virtio_net net_failover failover\n" +
		"alias acpi*:LNXPWRBN:* button\n")
	for device, want := range map[string][]string{
		"pci:v00008086d0000100Esv00001AF4sd00001100bc02sc00i00": {"e1000"},
		"pci:v00008086d0000100Fsv00001AF4sd00001100bc02sc00i00": nil, // This is a different device.
		"acpi:LNXPWRBN:": {"button"}, // The name of this bus is a pattern in the index.
	} {
		if got := d.matchModules(device); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v", device, got)
		}
	}
	if got := d.dependencies["virtio_net"]; !reflect.DeepEqual(got, []string{"net_failover", "failover"}) {
		t.Errorf("needs = %v", got)
	}
}
