//go:build linux

package pid1

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// TestLeaseIsRemembered checks that a lease is saved, is not rewritten by an identical renewal, and
// is reused only for the same witness address.
func TestLeaseIsRemembered(t *testing.T) {
	ack := must.Get(dhcpv4.New(
		dhcpv4.WithYourIP(net.IPv4(10, 0, 2, 15)), dhcpv4.WithNetmask(net.CIDRMask(24, 32)), dhcpv4.WithLeaseTime(3600),
		dhcpv4.WithRouter(net.IPv4(10, 0, 2, 1), net.IPv4(10, 0, 2, 2)), dhcpv4.WithDNS(net.IPv4(10, 0, 2, 3)),
	))(t)
	ack.UpdateOption(dhcpv4.OptSubnetMask(net.IPv4Mask(255, 0, 255, 0)))
	if g := settingsFromLease(ack); len(g.Address) > 0 {
		t.Errorf("the whole internet is in the network of %s", g.Address)
	}
	ack.UpdateOption(dhcpv4.OptSubnetMask(net.CIDRMask(24, 32)))
	file, long := filepath.Join(t.TempDir(), "lease"), time.Unix(1e9, 0)
	saveErr := saveYAML(file, settingsFromLease(ack))
	backdateErr := os.Chtimes(file, long, long)
	saveAgainErr := saveYAML(file, settingsFromLease(ack))
	must.NoError(t, errors.Join(saveErr, backdateErr, saveAgainErr))
	if info, err := os.Stat(file); err != nil || !info.ModTime().Equal(long) {
		t.Errorf("the same is written again: %v", err)
	}
	got, err := readSavedLease(file, netip.MustParseAddr("10.0.2.15"))
	if err != nil {
		t.Errorf("%+v, %v", got, err)
	} else {
		hasAddress := got.Address[0].String() == "10.0.2.15/24"
		hasGateway := len(got.Gateway) == 1 && got.Gateway[0].String() == "10.0.2.1"
		if !hasAddress || !hasGateway || got.DNS[0].String() != "10.0.2.3" {
			t.Errorf("%+v, %v", got, err)
		}
	}
	if _, err := readSavedLease(file, netip.MustParseAddr("10.0.2.16")); err == nil {
		t.Error("a saved lease for a different address was accepted, want an error")
	}
}

// TestIPv4OnlyToken checks the detection of tokens that list only IPv4 witnesses. A new machine
// with a slow DHCP server used to take a permanent IPv6 address, from which it could never reach
// them.
func TestIPv4OnlyToken(t *testing.T) {
	for _, c := range []struct {
		servers []string
		want    bool
	}{
		{[]string{"https://10.0.2.11:7480", "https://10.0.3.11:7480"}, true},
		{[]string{"https://10.0.2.11:7480", "https://[2001:db8::1]:7480"}, false},
		{[]string{"https://w1.example.org:7480"}, false},
	} {
		if got := isTokenIPv4Only((&pki.JoinToken{Servers: c.servers}).String()); got != c.want {
			t.Errorf("%v: %v", c.servers, got)
		}
	}
	if isTokenIPv4Only("") {
		t.Error("no token is one of IPv4")
	}
}
