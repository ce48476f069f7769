//go:build integration

package vip

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestMain lets three tests run at once by default, because they mostly wait.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "3") // The flag exists, and the command line overrides it.
	os.Exit(m.Run())
}

const (
	ipv4, ipv6     = "10.77.0.100", "fd00:77::100"
	sampleInterval = 5 * time.Millisecond
	// lostLogLine is what the agent logs when an address is gone, however briefly.
	lostLogLine = "no longer has the virtual IP"
)

var addresses = []string{ipv4, ipv6}

func startLongTest(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("a long test: set QUORATE_FULL=1")
	}
	t.Parallel()
}

// readExampleSection returns the section virtual_ips of one of the guide's files, for the given
// member.
func readExampleSection(t *testing.T, file, cluster, member string, h *lab.Host) string {
	_, entry, _ := strings.Cut(lab.ReadExample(t, "client-routing/"+file), "virtual_ips:\n")
	return "virtual_ips:\n" + strings.NewReplacer("cluster: shop", "cluster: "+cluster, "member: a", "member: "+member,
		"10.0.1.100", ipv4, "2001:db8:1::100", ipv6, "10.0.1.21", h.IP()).Replace(entry)
}

// agent is a witness-agent without leases.
type agent struct {
	*lab.Process
	host   *lab.Host
	config string
}

// startAgent starts an agent with the given lines in its configuration.
func startAgent(t *testing.T, w *lab.WitnessCluster, h *lab.Host, lines string) *agent {
	dir := filepath.Join(w.Lab.DataDir(), h.Name()+"-agent")
	text := fmt.Sprintf("witnesses: [%s]\nstate_dir: %s\n%s", w.URLs(), dir, lines)
	a := &agent{host: h, config: lab.WriteFile(t, dir, "agent.yaml", text)}
	a.start(t)
	return a
}

func (a *agent) start(t *testing.T) {
	argv := []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", a.config}
	a.Process = a.host.MustStart(t, lab.Command{Argv: argv})
}

// hasAddress reports whether a host accepts connections at an address. Only then can it be bound.
func hasAddress(ctx context.Context, h *lab.Host, ip string) bool {
	listener, err := h.Listen(ctx, net.JoinHostPort(ip, "0"))
	if err == nil {
		_ = listener.Close()
	}
	return err == nil
}

// waitAddresses waits until a host has both addresses, or has neither.
func waitAddresses(t *testing.T, h *lab.Host, want bool) {
	t.Helper()
	what := fmt.Sprintf("the presence of the addresses on %s to be %t", h.Name(), want)
	must.NoError(t, lab.PollEvery(t.Context(), time.Minute, sampleInterval, what, func(ctx context.Context) error {
		got := lab.Map(addresses, func(ip string) bool { return hasAddress(ctx, h, ip) })
		return lab.ErrorUnless(!slices.Contains(got, !want), got)
	}))
}

// monitor samples which of two hosts have the addresses.
type monitor struct {
	mu       sync.Mutex
	overlaps []time.Time // When both hosts had the same address.
	gaps     []time.Time // When neither host had one of the addresses.
}

// startMonitor samples until the test ends. The test fails if it leaves an overlap unexamined.
func startMonitor(t *testing.T, a, b *lab.Host) *monitor {
	m := &monitor{}
	t.Cleanup(func() {
		if length, count := m.takeOverlap(); count > 0 {
			t.Errorf("both hosts had an address in %d samples within %s", count, length)
		}
	})
	must.Run(t, func(ctx context.Context) error {
		for ; ctx.Err() == nil; time.Sleep(sampleInterval) {
			for _, ip := range addresses {
				// The first host is sampled twice, so that a handover between two samples is no
				// overlap.
				before, other, after := hasAddress(ctx, a, ip), hasAddress(ctx, b, ip), hasAddress(ctx, a, ip)
				m.mu.Lock()
				if before && other && after {
					m.overlaps = append(m.overlaps, time.Now())
				} else if !before && !other && ctx.Err() == nil {
					m.gaps = append(m.gaps, time.Now())
				}
				m.mu.Unlock()
			}
		}
		return nil
	})
	return m
}

// takeOverlap returns the time from the first overlap to the last, and the number of such samples.
// It then forgets them.
func (m *monitor) takeOverlap() (length time.Duration, count int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if count = len(m.overlaps); count > 0 {
		length = m.overlaps[count-1].Sub(m.overlaps[0])
	}
	m.overlaps = nil
	return length, count
}

// expectToStay injects a fault and then waits for the given time. It fails the test unless holder
// has both addresses throughout.
func (m *monitor) expectToStay(t *testing.T, holder *lab.Host, fault string, duration time.Duration, inject func()) {
	t.Helper()
	waitAddresses(t, holder, true)
	lab.Sleep(t, 20*sampleInterval) // A sample that began earlier must not count.
	since := time.Now()
	inject()
	lab.Sleep(t, duration)
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.IndexFunc(m.gaps, since.Before); i >= 0 {
		t.Errorf("%s: an address was missing after %s", fault, m.gaps[i].Sub(since))
	}
	for _, ip := range addresses {
		if !hasAddress(t.Context(), holder, ip) {
			t.Errorf("%s: %s no longer has %s", fault, holder.Name(), ip)
		}
	}
}

// expectToSurviveWitnessFaults cuts off the Raft leader, then kills a second witness, and then the
// third. Each of the last two faults lasts for the given time. The witnesses are running again
// afterwards.
func (m *monitor) expectToSurviveWitnessFaults(t *testing.T, w *lab.WitnessCluster, holder *lab.Host, d time.Duration) {
	t.Helper()
	leader := w.WaitLeader(t)
	others := w.Others(leader)
	m.expectToStay(t, holder, "the Raft leader is cut off from the other witnesses", 7*time.Second, func() {
		w.Lab.Partition(t, []*lab.Host{leader.Host}, []*lab.Host{others[0].Host, others[1].Host})
	})
	m.expectToStay(t, holder, "the witnesses have no quorum", d, others[0].Kill)
	m.expectToStay(t, holder, "all witnesses are down", d, w.Kill)
	m.expectToStay(t, holder, "the witnesses return", 2*time.Second, func() {
		w.Lab.Heal(t, leader.Host)
		w.Start(t, w.Nodes...)
		w.WaitLeader(t)
	})
}

// expectToSurviveRestart kills an agent, and starts it after the delay of its systemd unit.
func (m *monitor) expectToSurviveRestart(t *testing.T, a *agent) {
	t.Helper()
	m.expectToStay(t, a.host, "the agent restarts", 5*time.Second, func() {
		a.Kill()
		lab.Sleep(t, time.Second)
		a.start(t)
	})
}
