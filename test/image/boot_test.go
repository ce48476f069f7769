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
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// slirp is the address that the DHCP server of QEMU gives to the first machine.
const slirp = "10.0.2.15"

// TestAppliance flashes a disk, puts the folder of a witness on it, and starts it.
func TestAppliance(t *testing.T) {
	need(t)
	a := appliance(t, "v9.1.0")
	files, client := owned(t, "w1", slirp)
	disk, size := flash(t, a, files...)
	began := time.Now()
	m := start(t, disk, slirp, "-no-reboot")
	votes := m.says("this witness is now the Raft leader")
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on; EFI file %.1f MB with little compression", votes.Seconds(), time.Since(began).Seconds(), float64(size)/1e6)

	who := identity(t, client)
	ctx, cancel := context.WithTimeout(t.Context(), bootBound)
	defer cancel()
	t.Run("api", func(t *testing.T) { m.checkAPI(ctx, t, who) })
	t.Run("dns", func(t *testing.T) { m.checkDNS(ctx, t, who) })
	t.Run("etcd", func(t *testing.T) { m.checkEtcd(ctx, t, who) })
	t.Run("memory", func(t *testing.T) { m.checkMemory(ctx, t, who) })
	t.Run("settings", func(t *testing.T) { m.checkSettings(ctx, t, who) })
	t.Run("ports", func(t *testing.T) {
		want := []int{53, 2379, 5403, 7400, 7401, 8080}
		if got := m.wire.scan(t, netip.MustParseAddr(slirp)); !reflect.DeepEqual(got, want) {
			t.Errorf("open ports: %v, configured: %v", got, want)
		}
	})
	if !*full {
		return
	}
	// The first start makes the log; those after it show how long a vote is away.
	m.cut()
	began = time.Now()
	again := start(t, disk, slirp, "-no-reboot").says("this witness is now the Raft leader")
	t.Logf("after a power cut it votes %.1f s after the kernel's start, %.1f s after power-on", again.Seconds(), time.Since(began).Seconds())
}

var resident = regexp.MustCompile(`(?m)^process_resident_memory_bytes (\S+)`)

func (m *vm) checkAPI(ctx context.Context, t *testing.T, who *tls.Config) {
	var status string
	err := lab.Poll(ctx, time.Minute, "the first principal", func(ctx context.Context) (err error) {
		status, err = m.ask(ctx, who, "GET", "/v1/status", "")
		return err
	})
	if err != nil || !strings.Contains(status, `"w1"`) {
		t.Fatalf("status: %s, %v", status, err)
	}
	hardware, err := m.ask(ctx, who, "GET", "/v1/hardware", "")
	if err != nil || !strings.Contains(strings.ReplaceAll(hardware, " ", ""), `"protected":true`) {
		t.Errorf("no watchdog protects it: %s, %v", hardware, err)
	}
}

// checkMemory verifies that the appliance runs in machineMiB of RAM, which also holds the kernel
// and the root file system. The witness applies a configuration with many hosts and clusters.
func (m *vm) checkMemory(ctx context.Context, t *testing.T, who *tls.Config) {
	const clusters = 100
	var hosts, specs []string
	for i := range clusters {
		hosts = append(hosts, fmt.Sprintf("{name: h%d, addresses: [192.0.2.%d]}", i, i+1))
		specs = append(specs, fmt.Sprintf("{name: c%d, kind: lease, fencing: self, members: [{name: a, host: h%[1]d}]}", i))
	}
	config := fmt.Sprintf("%shosts: [%s]\nclusters: [%s]\n", testZone, strings.Join(hosts, ", "), strings.Join(specs, ", "))
	must.Get(m.ask(ctx, who, "PUT", "/v1/config?by=test", config))(t)
	must.Contain(t, must.Get(m.ask(ctx, who, "GET", "/v1/status", ""))(t), `"c99"`)

	found := resident.FindStringSubmatch(must.Get(m.ask(ctx, who, "GET", "/metrics", ""))(t))
	if found == nil {
		t.Fatal("the witness does not export its resident memory")
	}
	used := must.Get(strconv.ParseFloat(found[1], 64))(t) / (1 << 20)
	t.Logf("with %d clusters, witnessd uses %.0f MiB of the machine's %d MiB", clusters, used, machineMiB)
	if used > machineMiB/2 {
		t.Error("witnessd uses more than half of the memory, which leaves too little for an update")
	}
	for _, line := range m.console() {
		if strings.Contains(strings.ToLower(line), "out of memory") {
			t.Errorf("the console reports: %s", line)
		}
	}
}

const testZone = "zones:\n- name: box.test\n  ns: [{name: ns, address: " + slirp + "}]\n  records: |\n    www A 192.0.2.7\n"

func (m *vm) checkDNS(ctx context.Context, t *testing.T, who *tls.Config) {
	must.Get(m.ask(ctx, who, "PUT", "/v1/config?by=test", testZone))(t)
	q := new(dns.Msg)
	q.SetQuestion("www.box.test.", dns.TypeA)
	check := func(network string, r *dns.Msg) {
		if len(r.Answer) != 1 || !strings.HasSuffix(r.Answer[0].String(), "192.0.2.7") {
			t.Errorf("%s: %v", network, r)
		}
	}
	until(t, time.Minute, "an answer over TCP", func(ctx context.Context) error {
		r, _, err := (&dns.Client{Net: "tcp"}).ExchangeContext(ctx, q, m.forward["tcp53"])
		if err == nil && r.Rcode == dns.RcodeSuccess {
			check("TCP", r)
			return nil
		}
		return fmt.Errorf("%v, %v", r, err)
	})
	question := must.Get(q.Pack())(t)
	r := new(dns.Msg)
	must.NoError(t, r.Unpack(m.wire.ask(t, netip.MustParseAddr(slirp), 53, question)))
	check("UDP", r)
}

func (m *vm) checkEtcd(ctx context.Context, t *testing.T, who *tls.Config) {
	c := must.Get(clientv3.New(clientv3.Config{
		Endpoints: []string{"https://" + m.address + ":2379"}, TLS: who, Context: ctx, DialTimeout: time.Minute,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return m.dial(ctx, "tcp", address)
		})},
	}))(t)
	defer c.Close()
	must.Get(c.Put(ctx, "/service/demo/leader", "a"))(t)
	got, err := c.Get(ctx, "/service/demo/leader")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "a" {
		t.Errorf("got %v, %v", got, err)
	}
}

// checkSettings makes the address of DHCP a fixed one: witness and network start anew.
func (m *vm) checkSettings(ctx context.Context, t *testing.T, who *tls.Config) {
	var body adminapi.SettingsTrialBody
	text, err := m.ask(ctx, who, "POST", "/v1/appliance", `{"settings": {"address": "`+slirp+`/24"}}`)
	must.NoError(t, errors.Join(err, json.Unmarshal([]byte(text), &body)))
	err = lab.PollEvery(ctx, bootBound, gently, "the end of the trial", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		text, err := m.ask(ctx, who, "POST", "/v1/appliance/confirm", `{"id": "`+body.Trial.ID+`"}`)
		if err = errors.Join(err, json.Unmarshal([]byte(text), &body)); err == nil && body.Trial.State == hw.TrialPending {
			err = errors.New(body.Trial.Reason)
		}
		return err
	})
	if err != nil || body.Trial.State != hw.TrialConfirmed {
		t.Fatalf("%+v, %v", body.Trial, err)
	}
	m.says("is healthy with its new settings")
}
