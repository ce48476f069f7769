//go:build integration && linux

package pid1

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestAddressConflict checks the handling of address conflicts, with Linux and arping as the other
// machine.
func TestAddressConflict(t *testing.T) {
	for family, c := range map[string]struct{ own, gateway, asks, takes string }{
		"IPv4": {
			"10.9.0.7/24",
			"10.9.0.1",
			"arping -D -c1 -I sw0 10.9.0.7 || true",
			"ip addr add 10.9.0.7/24 dev sw0; arping -U -c1 -I sw0 10.9.0.7",
		},
		"IPv6": {
			"fd00::7/64",
			"fd00::1",
			"ip addr add fd00::7/64 dev sw0",
			"ip addr add fd00::7/64 dev sw0 nodad; sysctl net.ipv6.conf.sw0.ndisc_notify=1; ip link set sw0 address " +
				"02:00:00:00:00:02; ip link set sw0 address " + otherMAC,
		},
	} {
		own, _, _ := strings.Cut(c.own, "/")
		fixed, has := fmt.Sprintf("address: %q, gateway: %q", c.own, c.gateway), fmt.Sprintf("[eth0 %s via %s]",
			own, c.gateway)
		inLAN(t, family+" is taken behind a port that opens late", func(l *testLAN) {
			l.runOnSwitch(c.takes + "; ip link set p0 nomaster")
			console, err := os.Create("/run/console")
			must.NoError(l.T, err)
			kernelLog = console
			l.startNetwork("", fixed)
			l.waitFor("Its switch port", func() string { said, _ := os.ReadFile(console.Name()); return string(said) })
			l.runOnSwitch("ip link set p0 master sw0")
			l.expectConflict("has the address " + own)
		})
		inLAN(t, family+" is left to who comes back", func(l *testLAN) {
			l.startNetwork("", fixed)
			l.waitFor("true", func() string { return fmt.Sprint(l.networkUp.Load()) })
			l.runOnSwitch(c.asks)
			l.expectConflict("is requesting the address " + own)
		})
		inLAN(t, family+" is defended by a witness", func(l *testLAN) {
			l.startNetwork(own, fixed)
			l.waitFor("true", func() string { return fmt.Sprint(l.networkUp.Load()) })
			l.runOnSwitch(c.asks)
			l.waitFor("machine with MAC "+otherMAC+" tried to use the address "+own+
				". That address belongs to w2 (MAC "+ownMAC+")", reportedProblems)
			l.runOnSwitch("ip addr flush dev sw0 to " + own + ";" + c.takes)
			l.waitFor("two machines have the address "+own+": w2 ("+ownMAC+") and "+
				"the machine with MAC 02:00:00:00:00:0", reportedProblems)
			l.waitFor(has, kernelNetwork)
		})
	}
	inLAN(t, "the copy of a witness waits", func(l *testLAN) {
		must.NoError(l.T, writeIfChanged(lastAddressFile, []byte("10.9.0.1")))
		l.startNetwork("10.9.0.1", "address: 10.9.0.1/24")
		l.waitFor(otherMAC+" has the address 10.9.0.1", reportedProblems)
		l.waitFor("[]", kernelNetwork)
		l.runOnSwitch("ip addr flush dev sw0")
		l.waitFor("[eth0 10.9.0.1]", kernelNetwork)
		l.waitFor("[]", reportedProblems)
	})
	inLAN(t, "a second address costs no vote", func(l *testLAN) {
		l.startNetwork("10.9.0.7", `address: ["fd00::1/64", 10.9.0.7/24], gateway: ["fd00::2", 10.9.0.1]`)
		l.waitFor("[eth0 10.9.0.7 via 10.9.0.1]", kernelNetwork)
		l.waitFor("has the address fd00::1", reportedProblems)
	})
	inLAN(t, "a network that answers for every address", func(l *testLAN) {
		l.runOnSwitch("ip link set lo up; ip route add local 10.9.0.0/24 dev sw0")
		l.startNetwork("", "address: 10.9.0.7/24")
		l.waitFor("[eth0 10.9.0.7]", kernelNetwork)
	})
	inLAN(t, "DHCP offers one that is taken", func(l *testLAN) {
		l.startDnsmasq("-G " + ownMAC + ",10.9.0.7")
		l.runOnSwitch("ip addr add 10.9.0.7/32 dev lo; ip link set lo up")
		l.startNetwork("", "")
		l.waitFor("[eth0 10.9.0.5", kernelNetwork)
	})
}

// TestNetworkChanges changes the cabling, the interfaces and the DHCP options under a running
// witness.
func TestNetworkChanges(t *testing.T) {
	const reserved = "-G " + ownMAC + ",10.9.0.7 "
	inLAN(t, "another gateway", func(l *testLAN) {
		end := l.startDnsmasq(reserved + "-O 42,10.9.0.123 -O 3,10.9.0.2")
		s := l.startNetwork("10.9.0.7", "")
		l.waitFor("[10.9.0.123]", func() string { return fmt.Sprint(s.timeServers()) })
		end()
		l.startDnsmasq(reserved)
		l.isolated.Store(true) // The lease is not due for renewal for hours.
		l.waitFor("[eth0 10.9.0.7 via 10.9.0.1]", kernelNetwork)
		l.waitFor("[10.9.0.1]", func() string { return fmt.Sprint(readSavedLease(leaseFile, s.witnessAddr)) })
	})
	inLAN(t, "the other port, and a card that comes back", func(l *testLAN) {
		l.startDnsmasq(reserved)
		l.startNetwork("10.9.0.7", "")
		l.waitFor("[eth0 10.9.0.7 via 10.9.0.1]", kernelNetwork)
		l.runOnSwitch("ip link set p0 down; ip link set p1 up")
		l.waitFor("[eth1 10.9.0.7 via 10.9.0.1]", kernelNetwork)
		l.waitFor("reserve 10.9.0.7 for the MAC address 02:00:00:00:00:11", reportedProblems)
		l.runOnSwitch("ip link del p1")
		l.addInterface(1)
		l.waitFor("[eth1 10.9.0.7 via 10.9.0.1]", kernelNetwork)
	})
	inLAN(t, "a cable that leads nowhere", func(l *testLAN) {
		l.startNetwork("10.9.0.7", "address: 10.9.0.7/24, gateway: 10.9.0.1")
		l.waitFor("[eth0 10.9.0.7 via 10.9.0.1]", kernelNetwork)
		l.runOnSwitch("ip link set p0 nomaster")
		l.isolated.Store(true)
		l.waitFor("eth0 has a link, but no machine responds on it", reportedProblems)
		l.runOnSwitch("ip link set p1 up")
		l.waitFor("[eth1 10.9.0.7 via 10.9.0.1]", kernelNetwork)
	})
	inLAN(t, "two addresses of one network are taken away", func(l *testLAN) {
		l.startNetwork("", "address: [10.9.0.7/24, 10.9.0.8/24], gateway: 10.9.0.1")
		l.waitFor("10.9.0.8 via", kernelNetwork)
		must.NoError(l.T, clearNetwork())
		l.waitFor("[]", kernelNetwork)
	})
}
