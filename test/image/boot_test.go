//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// guestIP is the address that QEMU's DHCP server assigns to the first virtual machine.
const guestIP = "10.0.2.15"

// TestAppliance flashes a disk with the configuration directory of a witness, boots it, and checks
// each service.
func TestAppliance(t *testing.T) {
	requireQEMU(t)
	a := newAppliance(t, "v9.1.0")
	if *full { // The client libraries take minutes to compile.
		a.OnDemand = buildOnDemandPrograms(t, a.Version)
		a.CompressionLevel = highCompressionLevel
	}
	files, client := initWitnessFiles(t, "w1", guestIP)
	disk, size := flashDisk(t, a, files...)
	began := time.Now()
	m := startVM(t, disk, guestIP, "-no-reboot")
	timeToLeader := m.waitForConsole("this witness is now the Raft leader")
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on; EFI file %.1f MB with little compression",
		timeToLeader.Seconds(), time.Since(began).Seconds(), float64(size)/1e6)

	clientTLS := loadAdminTLS(t, client)
	ctx, cancel := context.WithTimeout(t.Context(), bootTimeout)
	defer cancel()
	t.Run("api", func(t *testing.T) { m.checkAPI(ctx, t, clientTLS) })
	t.Run("dns", func(t *testing.T) { m.checkDNS(ctx, t, clientTLS) })
	t.Run("etcd", func(t *testing.T) { m.checkEtcd(ctx, t, clientTLS) })
	t.Run("memory", func(t *testing.T) { m.checkMemory(ctx, t, clientTLS) })
	t.Run("settings", func(t *testing.T) { m.checkSettings(ctx, t, clientTLS) })
	t.Run("ports", func(t *testing.T) {
		want := []int{53, 2379, 5403, 7400, 7401, 8080}
		if got := m.link.scanTCP(t, netip.MustParseAddr(guestIP)); !reflect.DeepEqual(got, want) {
			t.Errorf("open ports: %v, configured: %v", got, want)
		}
	})
	if !*full {
		return
	}
	// The first boot creates the Raft log. A later boot shows how long the witness needs to vote
	// again.
	m.cutPower()
	began = time.Now()
	again := startVM(t, disk, guestIP, "-no-reboot").waitForConsole("this witness is now the Raft leader")
	t.Logf("after a power cut it votes %.1f s after the kernel's start, %.1f s after power-on",
		again.Seconds(), time.Since(began).Seconds())
}

// highCompressionLevel is close to that of a release. With the fastest level, a complete arm64 image
// is too large for the firmware of a machine with machineMiB.
const highCompressionLevel = 19

// buildOnDemandPrograms compiles the child programs that a released appliance contains.
func buildOnDemandPrograms(t *testing.T, version string) map[ondemand.Program][]byte {
	return map[ondemand.Program][]byte{
		ondemand.VMFence: buildProgram(t, version, "-tags", "vmclients", "../../cmd/witness-vmfence"),
		ondemand.BGP:     buildProgram(t, version, "../../cmd/witness-bgp"),
	}
}

var residentMemoryMetric = regexp.MustCompile(`(?m)^process_resident_memory_bytes (\S+)`)

// callAPIWithRetries sends an idempotent request, and logs each failed attempt. On a busy host, the
// emulated machine can stall for longer than the witness waits for a TLS handshake or a Raft commit.
func (m *vm) callAPIWithRetries(
	ctx context.Context, t *testing.T, clientTLS *tls.Config, method, path, body string,
) string {
	t.Helper()
	const attempts = 3
	for attempt := range attempts {
		response, err := m.callAPI(ctx, clientTLS, method, path, body)
		if err == nil {
			return response
		}
		t.Logf("attempt %d of %d failed: %v", attempt+1, attempts, err)
		time.Sleep(5 * time.Second)
	}
	t.Fatalf("%s %s failed %d times", method, path, attempts)
	return ""
}

// checkAPI verifies that the API reports the witness w1, and that a watchdog protects the machine.
func (m *vm) checkAPI(ctx context.Context, t *testing.T, clientTLS *tls.Config) {
	var status string
	err := lab.Poll(ctx, time.Minute, "the first principal", func(ctx context.Context) (err error) {
		status, err = m.callAPI(ctx, clientTLS, "GET", "/v1/status", "")
		return err
	})
	if err != nil || !strings.Contains(status, `"w1"`) {
		t.Fatalf("status: %s, %v", status, err)
	}
	hardware, err := m.callAPI(ctx, clientTLS, "GET", "/v1/hardware", "")
	if err != nil || !strings.Contains(strings.ReplaceAll(hardware, " ", ""), `"protected":true`) {
		t.Errorf("no watchdog protects it: %s, %v", hardware, err)
	}
}

// checkMemory verifies that the appliance runs in machineMiB of RAM, which also holds the kernel
// and the root file system. The witness applies a configuration with many hosts and clusters.
func (m *vm) checkMemory(ctx context.Context, t *testing.T, clientTLS *tls.Config) {
	const clusters = 100
	var hosts, specs []string
	for i := range clusters {
		hosts = append(hosts, fmt.Sprintf("{name: h%d, addresses: [192.0.2.%d]}", i, i+1))
		specs = append(specs,
			fmt.Sprintf("{name: c%d, kind: lease, fencing: self, members: [{name: a, host: h%[1]d}]}", i))
	}
	config := fmt.Sprintf("%shosts: [%s]\nclusters: [%s]\n",
		testZone, strings.Join(hosts, ", "), strings.Join(specs, ", "))
	m.callAPIWithRetries(ctx, t, clientTLS, "PUT", "/v1/config?by=test", config)
	must.Contain(t, m.callAPIWithRetries(ctx, t, clientTLS, "GET", "/v1/status", ""), `"c99"`)

	found := residentMemoryMetric.FindStringSubmatch(m.callAPIWithRetries(ctx, t, clientTLS, "GET", "/metrics", ""))
	if found == nil {
		t.Fatal("the witness does not export its resident memory")
	}
	used := must.Get(strconv.ParseFloat(found[1], 64))(t) / (1 << 20)
	t.Logf("with %d clusters, witnessd uses %.0f MiB of the machine's %d MiB", clusters, used, machineMiB)
	if used > machineMiB/2 {
		t.Error("witnessd uses more than half of the memory, which leaves too little for an update")
	}
	for _, line := range m.consoleLines() {
		if strings.Contains(strings.ToLower(line), "out of memory") {
			t.Errorf("the console reports: %s", line)
		}
	}
}

const testZone = "zones:\n- name: box.test\n  ns: [{name: ns, address: " + guestIP +
	"}]\n  records: |\n    www A 192.0.2.7\n"

// checkDNS configures a zone, and verifies that its record resolves over TCP and UDP.
func (m *vm) checkDNS(ctx context.Context, t *testing.T, clientTLS *tls.Config) {
	m.callAPIWithRetries(ctx, t, clientTLS, "PUT", "/v1/config?by=test", testZone)
	q := new(dns.Msg)
	q.SetQuestion("www.box.test.", dns.TypeA)
	check := func(network string, r *dns.Msg) {
		if len(r.Answer) != 1 || !strings.HasSuffix(r.Answer[0].String(), "192.0.2.7") {
			t.Errorf("%s: %v", network, r)
		}
	}
	mustPoll(t, time.Minute, "an answer over TCP", func(ctx context.Context) error {
		r, _, err := (&dns.Client{Net: "tcp"}).ExchangeContext(ctx, q, m.forwardedPorts["tcp53"])
		if err == nil && r.Rcode == dns.RcodeSuccess {
			check("TCP", r)
			return nil
		}
		return fmt.Errorf("%v, %v", r, err)
	})
	question := must.Get(q.Pack())(t)
	r := new(dns.Msg)
	must.NoError(t, r.Unpack(m.link.exchangeUDP(t, netip.MustParseAddr(guestIP), 53, question)))
	check("UDP", r)
}

// checkEtcd writes a key through the etcd API and reads it back.
func (m *vm) checkEtcd(ctx context.Context, t *testing.T, clientTLS *tls.Config) {
	c := must.Get(clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + m.address + ":2379"}, TLS: clientTLS, Context: ctx, DialTimeout: time.Minute,
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				return m.dial(ctx, "tcp", address)
			}),
		},
	}))(t)
	defer c.Close()
	must.Get(c.Put(ctx, "/service/demo/leader", "a"))(t)
	got, err := c.Get(ctx, "/service/demo/leader")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "a" {
		t.Errorf("got %v, %v", got, err)
	}
}

// checkSettings turns the DHCP address into a static one, which restarts the network and the
// witness. It then confirms the new settings, which are on trial until then.
func (m *vm) checkSettings(ctx context.Context, t *testing.T, clientTLS *tls.Config) {
	var body adminapi.SettingsTrialBody
	text, err := m.callAPI(ctx, clientTLS, "POST", "/v1/appliance", `{"settings": {"address": "`+guestIP+`/24"}}`)
	must.NoError(t, errors.Join(err, json.Unmarshal([]byte(text), &body)))
	err = lab.PollEvery(ctx, bootTimeout, vmPollInterval, "the end of the trial", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		text, err := m.callAPI(ctx, clientTLS, "POST", "/v1/appliance/confirm", `{"id": "`+body.Trial.ID+`"}`)
		if err = errors.Join(err, json.Unmarshal([]byte(text), &body)); err == nil &&
			body.Trial.State == hw.TrialPending {
			err = errors.New(body.Trial.Reason)
		}
		return err
	})
	if err != nil || body.Trial.State != hw.TrialConfirmed {
		t.Fatalf("%+v, %v", body.Trial, err)
	}
	m.waitForConsole("is healthy with its new settings")
}
