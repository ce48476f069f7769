//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	activeClusters = 100
	// The memory use levels off within this number of Patroni loops.
	steadyLoops = 55
	// Then no host answers probes any more. The test continues for this number of loops after the
	// witness has reported all hosts as unreachable.
	unreachableLoops = 12
)

// TestMemoryWithActiveClusters runs 100 simulated Patroni clusters against an appliance with
// machineMiB of RAM. The appliance is the only witness, so it is the Raft leader and has the TLS
// connections of all members.
func TestMemoryWithActiveClusters(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it takes at least 30 minutes")
	r := newRack(t)
	a := newAppliance(t, "v9.1.0")
	a.OnDemand = buildOnDemandPrograms(t, a.Version)
	a.CompressionLevel = highCompressionLevel
	disk, _ := flashDisk(t, a, r.firstWitnessFiles()...)
	// Scrolling the log on an emulated screen would take much of the CPU time.
	options := []string{"-no-reboot", "-vga", "none"}
	// Emulation is too slow for this load in real time. With -icount, each instruction takes 2 ns on
	// the clock of the guest, so its speed does not depend on the load of the host.
	options = append(options, "-icount", "shift=1")
	if *arch == "amd64" {
		// With the default CPU model, the witness failed its health checks on a busy host.
		options = append(options, "-cpu", "Nehalem,+rdrand")
	}
	m := r.startMachine(1, disk, options...)
	m.waitForConsole("this witness is now the Raft leader")
	callAPI := func(method, path, body string) (response string) {
		mustPoll(t, bootTimeout, path, func(ctx context.Context) (err error) {
			response, err = m.callAPI(ctx, r.clientTLS, method, path, body)
			return err
		})
		return response
	}

	config := fakepatroni.Config(activeClusters, m.address)
	for i := range config.Hosts {
		config.Hosts[i].Addresses = []string{memberAddress(i)}
	}
	callAPI("PUT", "/v1/config?by=test", string(must.Get(json.Marshal(config))(t)))
	members := r.startPatroniMembers(m)

	var earlierLines int
	dropProbes := sync.OnceFunc(func() {
		earlierLines = len(m.consoleLines())
		r.operatorHost.Run(t, "nft", "add table inet probes; "+
			"add chain inet probes input { type filter hook input priority 0; }; "+
			"add rule inet probes input tcp dport { 5432, 8008 } drop")
	})
	var peakMiB, previousCPU float64
	lastLoop := int64(math.MaxInt64)
	must.NoError(t, lab.PollEvery(t.Context(), time.Hour, 15*time.Second, "all loops", func(context.Context) error {
		metrics := callAPI("GET", "/metrics", "")
		peakMiB = max(peakMiB, readMetric(t, metrics, "process_resident_memory_bytes")/(1<<20))
		cpu := readMetric(t, metrics, "process_cpu_seconds_total")
		if cpu < previousCPU {
			t.Fatal("witnessd has restarted")
		}
		previousCPU = cpu
		loops := lastLoop
		for _, member := range members {
			loops = min(loops, member.CompletedLoops.Load())
		}
		t.Logf("after %d loops, witnessd has used %.0f s of CPU time and up to %.0f MiB (GOMEMLIMIT is %.0f MiB)",
			loops, cpu, peakMiB, readMetric(t, metrics, "go_gc_gomemlimit_bytes")/(1<<20))
		if loops < steadyLoops {
			return fmt.Errorf("only %d loops are complete", loops)
		}
		dropProbes()
		// The loops follow the clock of the host, but the probes follow the slower clock of the guest.
		if reported := countUnreachableHosts(m.consoleLines()[earlierLines:]); reported < len(members) {
			return fmt.Errorf("%d hosts were reported as unreachable after %d loops", reported, loops)
		}
		lastLoop = min(lastLoop, loops+unreachableLoops)
		return lab.ErrorUnless(loops == lastLoop, loops)
	}))

	primaries := 0
	for _, member := range members {
		must.Equal(t, member.LeasesLost.Load(), 0, "leases lost by", member.Cluster, member.Name)
		if member.PrimarySince.Load() != 0 {
			primaries++
		}
	}
	must.Equal(t, primaries, activeClusters)
	must.Contain(t, callAPI("GET", "/v1/clusters/c99", ""), `"primary":"`)
	if peakMiB > machineMiB/2 {
		t.Error("witnessd uses more than half of the memory, which leaves too little for an update")
	}
	must.Contain(t, callAPI("GET", "/v1/events?kind=signal&cluster=c99", ""), "is unreachable")
	for _, line := range m.consoleLines() {
		if strings.Contains(line, "table full") {
			t.Errorf("the firewall dropped connections: %s", line)
		}
		if strings.Contains(strings.ToLower(line), "out of memory") || strings.Contains(line, "SIGABRT") {
			t.Errorf("witnessd was killed: %s", line)
		}
	}
}

var unreachableReport = regexp.MustCompile(`reports that (\w+) is unreachable`)

func countUnreachableHosts(console []string) int {
	hosts := map[string]bool{}
	for _, line := range console {
		if match := unreachableReport.FindStringSubmatch(line); match != nil {
			hosts[match[1]] = true
		}
	}
	return len(hosts)
}

// memberAddress returns an address in the rack that neither a witness nor the operator's host has.
func memberAddress(member int) string {
	if member < 80 {
		return fmt.Sprint("10.0.2.", 20+member)
	}
	return fmt.Sprint("10.0.2.", 21+member)
}

// startPatroniMembers runs two members of each cluster on the operator's host until the test ends.
func (r *rack) startPatroniMembers(m *vm) (members []*fakepatroni.Member) {
	t, host := r.t, r.operatorHost
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	fakepatroni.ServeProbesOn(t.Context(), must.Get(host.Listen(t.Context(), "0.0.0.0:8008"))(t))
	clientTLS := r.clientTLS.Clone()
	clientTLS.ServerName = m.address
	slots := make(chan struct{}, maxOpenRequests)
	dial := func(ctx context.Context, local, server string) (net.Conn, error) {
		conn := &pacedConn{slots: slots}
		conn.acquireSlot()
		plain, err := host.DialFrom(ctx, local, server)
		if err != nil {
			conn.releaseSlot()
			return nil, err
		}
		conn.Conn = tls.Client(plain, clientTLS)
		return conn, nil
	}
	for i := range 2 * activeClusters {
		host.Run(t, "ip", "address", "add", memberAddress(i)+"/32", "dev", "lo")
		member := &fakepatroni.Member{
			Cluster:  fakepatroni.ClusterName(i / 2),
			Name:     []string{"a", "b"}[i%2],
			Primary:  i%2 == 0,
			Address:  memberAddress(i),
			Port:     8008,
			Servers:  []string{m.address + ":2379"},
			Dial:     dial,
			TTL:      bootTimeout, // The test measures memory, so a slow emulator must not cause a failover.
			LoopWait: 10 * time.Second,
		}
		members = append(members, member)
		running.Go(func() { member.Run(t.Context()) })
	}
	return members
}

const maxOpenRequests = 4

// pacedConn adapts the members to the speed of the emulated CPU. A request occupies a shared slot until
// its response begins, and never times out. Members that time out would all repeat their TLS handshakes.
type pacedConn struct {
	net.Conn
	slots   chan struct{}
	hasSlot atomic.Bool
}

func (c *pacedConn) acquireSlot() {
	if !c.hasSlot.Swap(true) {
		c.slots <- struct{}{}
	}
}

func (c *pacedConn) releaseSlot() {
	if c.hasSlot.Swap(false) {
		<-c.slots
	}
}

func (c *pacedConn) Write(p []byte) (int, error) {
	c.acquireSlot()
	return c.Conn.Write(p)
}

func (c *pacedConn) Read(p []byte) (int, error) {
	defer c.releaseSlot()
	return c.Conn.Read(p)
}

func (*pacedConn) SetDeadline(time.Time) error { return nil }

// readMetric returns the value of a metric without labels from the Prometheus text format.
func readMetric(t *testing.T, metrics, name string) float64 {
	t.Helper()
	_, rest, found := strings.Cut(metrics, "\n"+name+" ")
	must.Equal(t, found, true, "the metric", name)
	value, _, _ := strings.Cut(rest, "\n")
	return must.Get(strconv.ParseFloat(value, 64))(t)
}
