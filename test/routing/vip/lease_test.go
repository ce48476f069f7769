//go:build integration

package vip

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/agent/selffence"
)

// redisPair is a Redis pair whose agents manage both addresses.
type redisPair struct {
	*pairs.Pair
	primary *pairs.Member
}

func newRedisPair(t *testing.T, ttl time.Duration) *redisPair {
	p := &redisPair{Pair: pairs.Prepare(t, pairs.Options{
		Service: routerlab.Redis{}, Port: routerlab.RedisPort, TTL: ttl, RealClock: true,
		WitnessConfig: routerlab.DNSConfig, WriteInterval: 100 * time.Millisecond,
	})}
	routerlab.Attach(t, p.Witnesses.Client)
	for _, m := range p.Members {
		routerlab.Attach(t, m.Host)
		section := readExampleSection(t, "agent.yaml", pairs.LeaseName, m.Name, m.Host)
		lab.WriteFile(t, m.Dir, "agent.yaml", lab.ReadFile(t, m.Config())+section)
	}
	p.primary = p.Heal(t)
	waitAddresses(t, p.primary.Host, true)
	return p
}

func (p *redisPair) startClient(t *testing.T, ip string, interval time.Duration) *routerlab.Client {
	return routerlab.StartClient(t, ip, interval, routerlab.WriteToRedis(p.Witnesses.Client, ip))
}

func (p *redisPair) startMonitor(t *testing.T) *monitor {
	return startMonitor(t, p.Members[0].Host, p.Members[1].Host)
}

// switchOver makes the replica the primary.
func (p *redisPair) switchOver(t *testing.T) {
	p.primary = p.primary.Peer
	lab.Wait(t, lab.DefaultTimeout, "a switchover to "+p.primary.Name, func(ctx context.Context) error {
		if p.Witnesses.Get(ctx, "/v1/clusters/"+pairs.LeaseName+"/role/primary/"+p.primary.Name, nil) == nil {
			return nil
		}
		_, err := p.Witnesses.TryCtl(ctx, "switchover", pairs.LeaseName, "--to", p.primary.Name,
			"--by", "anna", "--reason", "a test")
		return err
	})
}

func runStatus(t *testing.T, m *pairs.Member) (string, error) {
	return m.Host.Exec(t.Context(), m.Command(lab.Build(t, "cmd/witness-agent"), "status", "--config", m.Config()))
}

// waitNeighborEntries waits until the client's neighbor cache maps both addresses to a host.
func (p *redisPair) waitNeighborEntries(t *testing.T, h *lab.Host) {
	t.Helper()
	mac := strings.Fields(h.Run(t, "ip", "-brief", "link", "show", "eth0"))[2]
	for _, ip := range addresses {
		lab.WaitText(t, 20*time.Second, func(ctx context.Context) (string, error) {
			return p.Witnesses.Client.TryRun(ctx, "ip", "neighbor", "show", ip)
		}, mac)
	}
}

func TestAddressesFollowRedis(t *testing.T) {
	t.Parallel()
	p := newRedisPair(t, 10*time.Second)
	p.startMonitor(t)
	// Without announcements, the client would use a wrong neighbor entry for at least five minutes.
	p.Witnesses.Client.Run(t, "sysctl", "-w", "net.ipv4.neigh.eth0.base_reachable_time_ms=600000",
		"net.ipv6.neigh.eth0.base_reachable_time_ms=600000", "net.ipv4.neigh.eth0.delay_first_probe_time=600",
		"net.ipv6.neigh.eth0.delay_first_probe_time=600")
	clients := lab.Map(addresses, func(ip string) *routerlab.Client {
		return p.startClient(t, ip, 50*time.Millisecond)
	})
	waitWrites := func(since time.Time) {
		t.Helper()
		for _, c := range clients {
			c.WaitWrite(t, since, p.primary.Name)
		}
	}
	waitWrites(time.Now())

	old := p.primary
	// The IPv6 destination is closer to the virtual IP than to the host's own address.
	for _, destination := range []string{"10.77.0.101", "fd00:77::101"} {
		want := routerlab.AddressFor(old.Host, destination)
		must.Contain(t, old.Host.Run(t, "ip", "route", "get", destination), "src "+want+" ")
	}
	must.Contain(t, must.Get(runStatus(t, old))(t),
		"holds the lease", "has the virtual IP "+ipv4, "has the virtual IP "+ipv6)

	old.Host.Run(t, "ip", "address", "add", "10.77.0.200/24", "dev", "eth0")
	since := time.Now()
	p.switchOver(t)
	waitWrites(since)
	must.Contain(t, old.Host.Run(t, "ip", "address", "show", "eth0"),
		old.Host.IP(), routerlab.IPv6(old.Host), "10.77.0.200")
	status, err := runStatus(t, old)
	must.Equal(t, lab.ExitCode(err), 2, status)
	must.Contain(t, status, "does not have the virtual IP "+ipv4)

	// The client misses the first announcements, and keeps the old primary's MAC address.
	p.Heal(t)
	p.Lab.Cut(t, p.Witnesses.Client, old.Host)
	p.switchOver(t)
	waitAddresses(t, p.primary.Host, true)
	lab.Sleep(t, 4*time.Second)
	p.waitNeighborEntries(t, p.primary.Peer.Host)
	p.Lab.Heal(t, p.Witnesses.Client)
	p.waitNeighborEntries(t, p.primary.Host)
	waitWrites(time.Now())

	// A stopped agent leaves no address behind.
	p.primary.Agent.Stop(t)
	for _, ip := range addresses {
		must.Equal(t, hasAddress(t.Context(), p.primary.Host, ip), false, ip)
	}
}

func TestFailsafeModeKeepsAddresses(t *testing.T) {
	startLongTest(t)
	p := newRedisPair(t, 6*time.Second)
	p.Witnesses.WaitCtlOutput(t, lab.DefaultTimeout, `"available": true`,
		"cluster", "show", pairs.LeaseName, "-o", "json")
	p.startMonitor(t).expectToSurviveWitnessFaults(t, p.Witnesses, p.primary.Host, 2*p.TTL)
	log := p.primary.Agent.Output()
	must.Contain(t, log, "entering failsafe mode")
	must.Equal(t, strings.Contains(log, lostLogLine), false, log)
}

// TestAddressesExpireBeforeLease freezes all processes of the primary's host, so that only the
// kernel can remove the addresses. The lease is short enough to be what limits their lifetime.
func TestAddressesExpireBeforeLease(t *testing.T) {
	startLongTest(t)
	p := newRedisPair(t, 5*time.Second)
	p.startMonitor(t)
	for range 3 {
		frozen := p.Heal(t)
		waitAddresses(t, frozen.Host, true)
		frozen.Signal(t, syscall.SIGSTOP)
		expiry := readLeaseExpiry(t, frozen)
		// An address counts as present only when its check began, so a slow check causes no
		// failure.
		var lastSeen time.Time
		must.NoError(t, lab.PollEvery(t.Context(), time.Minute, sampleInterval, "the addresses to expire",
			func(ctx context.Context) error {
				began := time.Now()
				if !hasAddress(ctx, frozen.Host, ipv4) && !hasAddress(ctx, frozen.Host, ipv6) {
					return nil
				}
				lastSeen = began
				return errors.New("an address is present")
			}))
		t.Logf("an address was last seen %s before the lease expired", expiry.Sub(lastSeen))
		if lastSeen.IsZero() || lastSeen.After(expiry) {
			t.Error("the addresses did not expire between the freeze and the end of the lease")
		}
		frozen.Signal(t, syscall.SIGCONT)
		lab.Sleep(t, p.TTL)
	}
}

// TestEarlyFailoverWindow promotes the replica while the old primary is cut off but still running,
// and before its lease can have expired. Both hosts may have the addresses only until that expiry.
func TestEarlyFailoverWindow(t *testing.T) {
	startLongTest(t)
	p := newRedisPair(t, 10*time.Second)
	old := p.primary.Peer
	p.installWrongBMC(t, old)
	p.Heal(t)
	p.switchOver(t)
	m := p.startMonitor(t)
	client := p.startClient(t, ipv4, 50*time.Millisecond)
	client.WaitWrite(t, time.Now(), p.Heal(t).Name)
	p.Lab.Partition(t, []*lab.Host{old.Host}, append(p.Witnesses.Hosts(), old.Peer.Host))
	cut := time.Now()
	waitAddresses(t, old.Peer.Host, true)
	moved := time.Since(cut)
	waitAddresses(t, old.Host, false)
	if gone := time.Since(cut); gone > max(p.TTL, moved+time.Second) {
		t.Errorf("the old primary kept an address for %s after the cut", gone)
	}
	length, _ := m.takeOverlap()
	fmt.Printf("vip-early-failover moved=%.1fs overlap=%.1fs\n", moved.Seconds(), length.Seconds())
	wrote := client.WaitWrite(t, cut, old.Peer.Name)
	client.WaitWrite(t, time.Now(), old.Peer.Name)
	t.Logf("the client wrote to the new primary %s after the cut", wrote.Sub(cut))
	must.Equal(t, old.Agent.Exited(), false, "the old primary must keep running")
}

// installWrongBMC gives a replica a fence device that switches another machine. The device passes
// its test, because the replica's host loses power at the same moment.
func (p *redisPair) installWrongBMC(t *testing.T, m *pairs.Member) {
	m.BMC = p.Lab.AddBMC(t, 3, p.Lab.AddHost(t, "spare", 23))
	p.Witnesses.Apply(t, "devices:\n"+m.BMC.DeviceYAML("bmc"+strings.TrimPrefix(m.Host.Name(), "h"))+"\n")
	since, result := time.Now(), make(chan error, 1)
	go func() {
		_, err := p.Witnesses.TryCtl(t.Context(), "fence", "off", m.Host.Name(),
			"--yes", "--by", "anna", "--reason", "a test")
		result <- err
	}()
	m.BMC.WaitOff(t, lab.DefaultTimeout, since)
	p.CutPower(t, m)
	must.NoError(t, <-result)
}

// readLeaseExpiry returns when the lease expires that a member's agent has last recorded.
func readLeaseExpiry(t *testing.T, m *pairs.Member) time.Time {
	var state struct{ End time.Duration }
	must.NoError(t, json.Unmarshal(must.ReadFile(t, m.Dir+"/agent/"+pairs.LeaseName+".json"), &state))
	// The agent's boot clock is ahead of the test's by the offset of its time namespace.
	_, offsets, _ := strings.Cut(lab.ReadFile(t, fmt.Sprintf("/proc/%d/timens_offsets", m.Agent.PID)), "boottime")
	offset := time.Duration(must.Get(strconv.Atoi(strings.Fields(offsets)[0]))(t)) * time.Second
	return time.Now().Add(state.End - offset - selffence.Now())
}
