//go:build integration && linux

package pid1

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestDoubleAddress has Linux and arping as the other machine.
func TestDoubleAddress(t *testing.T) {
	for family, c := range map[string]struct{ own, gateway, asks, takes string }{
		"IPv4": {"10.9.0.7/24", "10.9.0.1", "arping -D -c1 -I sw0 10.9.0.7 || true", "ip addr add 10.9.0.7/24 dev sw0; arping -U -c1 -I sw0 10.9.0.7"},
		"IPv6": {"fd00::7/64", "fd00::1", "ip addr add fd00::7/64 dev sw0", "ip addr add fd00::7/64 dev sw0 nodad; sysctl net.ipv6.conf.sw0.ndisc_notify=1; ip link set sw0 address 02:00:00:00:00:02; ip link set sw0 address " + otherMAC},
	} {
		own, _, _ := strings.Cut(c.own, "/")
		fixed, has := fmt.Sprintf("address: %q, gateway: %q", c.own, c.gateway), fmt.Sprintf("[eth0 %s via %s]", own, c.gateway)
		inLAN(t, family+" is taken behind a port that opens late", func(l *lan) {
			l.sh(c.takes + "; ip link set p0 nomaster")
			console, err := os.Create("/run/console")
			must.NoError(l.T, err)
			kernelLog = console
			l.start("", fixed)
			l.until("for the switch", func() string { said, _ := os.ReadFile(console.Name()); return string(said) })
			l.sh("ip link set p0 master sw0")
			l.givesUp("has the address " + own)
		})
		inLAN(t, family+" is left to who comes back", func(l *lan) {
			l.start("", fixed)
			l.until("true", func() string { return fmt.Sprint(l.listens.Load()) })
			l.sh(c.asks)
			l.givesUp("is requesting the address " + own)
		})
		inLAN(t, family+" is defended by a witness", func(l *lan) {
			l.start(own, fixed)
			l.until("true", func() string { return fmt.Sprint(l.listens.Load()) })
			l.sh(c.asks)
			l.until("machine "+otherMAC+" tried to use the address "+own+", which belongs to w2 ("+ownMAC+")", told)
			l.sh("ip addr flush dev sw0 to " + own + ";" + c.takes)
			l.until("two machines have the address "+own+": w2 ("+ownMAC+") and 02:00:00:00:00:0", told)
			l.until(has, kernel)
		})
	}
	inLAN(t, "the copy of a witness waits", func(l *lan) {
		must.NoError(l.T, write(heldFile, []byte("10.9.0.1")))
		l.start("10.9.0.1", "address: 10.9.0.1/24")
		l.until(otherMAC+" has the address 10.9.0.1", told)
		l.until("[]", kernel)
		l.sh("ip addr flush dev sw0")
		l.until("[eth0 10.9.0.1]", kernel)
		l.until("[]", told)
	})
	inLAN(t, "a second address costs no vote", func(l *lan) {
		l.start("10.9.0.7", `address: ["fd00::1/64", 10.9.0.7/24], gateway: ["fd00::2", 10.9.0.1]`)
		l.until("[eth0 10.9.0.7 via 10.9.0.1]", kernel)
		l.until("has the address fd00::1", told)
	})
	inLAN(t, "a network that answers for everybody", func(l *lan) {
		l.sh("ip link set lo up; ip route add local 10.9.0.0/24 dev sw0")
		l.start("", "address: 10.9.0.7/24")
		l.until("[eth0 10.9.0.7]", kernel)
	})
	inLAN(t, "DHCP offers one that is taken", func(l *lan) {
		l.dhcp("-G " + ownMAC + ",10.9.0.7")
		l.sh("ip addr add 10.9.0.7/32 dev lo; ip link set lo up")
		l.start("", "")
		l.until("[eth0 10.9.0.5", kernel)
	})
}

// TestSurroundings changes cables, cards and what dnsmasq tells under a witness.
func TestSurroundings(t *testing.T) {
	const reserved = "-G " + ownMAC + ",10.9.0.7 "
	inLAN(t, "another gateway", func(l *lan) {
		end := l.dhcp(reserved + "-O 42,10.9.0.123 -O 3,10.9.0.2")
		s := l.start("10.9.0.7", "")
		l.until("[10.9.0.123]", func() string { return fmt.Sprint(s.timeServers()) })
		end()
		l.dhcp(reserved)
		l.cutOff.Store(true) // hours before the lease is due
		l.until("[eth0 10.9.0.7 via 10.9.0.1]", kernel)
		l.until("[10.9.0.1]", func() string { return fmt.Sprint(remembered(leaseFile, s.known)) })
	})
	inLAN(t, "the other port, and a card that comes back", func(l *lan) {
		l.dhcp(reserved)
		l.start("10.9.0.7", "")
		l.until("[eth0 10.9.0.7 via 10.9.0.1]", kernel)
		l.sh("ip link set p0 down; ip link set p1 up")
		l.until("[eth1 10.9.0.7 via 10.9.0.1]", kernel)
		l.until("reserve 10.9.0.7 for 02:00:00:00:00:11", told)
		l.sh("ip link del p1")
		l.card(1)
		l.until("[eth1 10.9.0.7 via 10.9.0.1]", kernel)
	})
	inLAN(t, "a cable that leads nowhere", func(l *lan) {
		l.start("10.9.0.7", "address: 10.9.0.7/24, gateway: 10.9.0.1")
		l.until("[eth0 10.9.0.7 via 10.9.0.1]", kernel)
		l.sh("ip link set p0 nomaster")
		l.cutOff.Store(true)
		l.until("eth0 has a link, but no machine responds on it", told)
		l.sh("ip link set p1 up")
		l.until("[eth1 10.9.0.7 via 10.9.0.1]", kernel)
	})
	inLAN(t, "two addresses of one network are taken away", func(l *lan) {
		l.start("", "address: [10.9.0.7/24, 10.9.0.8/24], gateway: 10.9.0.1")
		l.until("10.9.0.8 via", kernel)
		must.NoError(l.T, clearNetwork())
		l.until("[]", kernel)
	})
}
