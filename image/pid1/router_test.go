//go:build linux

package pid1

import (
	"net/netip"
	"reflect"
	"testing"

	"github.com/mdlayher/ndp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// TestRouter parses an advertisement that another implementation of the protocol has encoded.
func TestRouter(t *testing.T) {
	server, linkLocal := netip.MustParseAddr("2001:db8::53"), netip.MustParseAddr("fe80::1")
	net := netip.MustParsePrefix("2001:db8:1::/64")
	raw := must.Get(ndp.MarshalMessage(&ndp.RouterAdvertisement{OtherConfiguration: true, Options: []ndp.Option{
		ndp.NewMTU(1280),
		&ndp.PrefixInformation{PrefixLength: 64, Prefix: net.Addr(), AutonomousAddressConfiguration: true},
		&ndp.PrefixInformation{PrefixLength: 64, Prefix: netip.MustParseAddr("2001:db8:2::"), OnLink: true},
		// This prefix would make every address local.
		&ndp.PrefixInformation{PrefixLength: 0, Prefix: netip.IPv6Unspecified(), AutonomousAddressConfiguration: true},
		&ndp.RecursiveDNSServer{Lifetime: ndp.Infinity, Servers: []netip.Addr{server, linkLocal}},
		// The lifetime of this server has expired.
		&ndp.RecursiveDNSServer{Servers: []netip.Addr{netip.MustParseAddr("2001:db8::54")}},
	}}))(t)
	want := &routerAdvertisement{
		otherConfig: true,
		prefixes:    []netip.Prefix{net},
		dns:         []netip.Addr{server, linkLocal.WithZone("eth0")},
	}
	if got, err := parseRouterAdvertisement(raw, "eth0"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
	for n := range raw {
		if _, err := parseRouterAdvertisement(raw[:n], "eth0"); err == nil && (n-16)%8 != 0 {
			t.Errorf("a message truncated to %d bytes was accepted, want an error", n)
		}
	}
}

func FuzzRouter(f *testing.F) {
	f.Add([]byte{134, 0, 0, 0, 0, 0xc0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 4, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, err := parseRouterAdvertisement(raw, "eth0")
		if err == nil && 16*(len(r.dns)+len(r.prefixes)) > len(raw) {
			t.Errorf("%+v out of %d bytes", r, len(raw))
		}
	})
}

// TestWitnessKeepsItsAddress checks the choice of an IPv6 address. A witness must keep the address
// at which the other witnesses know it.
func TestWitnessKeepsItsAddress(t *testing.T) {
	one := func(text string, flags int) netlink.Addr {
		return netlink.Addr{IPNet: ipNet(netip.MustParsePrefix(text)), Flags: flags}
	}
	have := []netlink.Addr{
		one("fe80::2/64", 0),
		one("2001:db8::99/64", unix.IFA_F_TEMPORARY),
		one("fd00::2/64", 0),
		one("2001:db8::2/64", 0),
		one("2001:db8::5/128", 0),
		one("2001:db8::6/64", unix.IFA_F_TENTATIVE),
	}
	for _, c := range []struct{ known, leased, want string }{
		{want: "2001:db8::2/64"},
		{leased: "2001:db8::5", want: "2001:db8::5/128"},
		{known: "fd00::2", leased: "2001:db8::5", want: "fd00::2/64"},
		{known: "2001:db8::6"},
		{known: "2001:db8::77", leased: "2001:db8::5"}, // The witness listens on no other address.
	} {
		witnessAddr, _ := netip.ParseAddr(c.known) // An empty string gives the invalid address.
		leased, _ := netip.ParseAddr(c.leased)
		want, _ := netip.ParsePrefix(c.want)
		if got := chooseIPv6Address(have, witnessAddr, leased); got != want {
			t.Errorf("%+v: %s", c, got)
		}
	}
	for text, want := range map[string]string{
		"peer: {listen: \"[2001:db8::2]:7400\", advertise: \"[2001:db8::2]:7400\"}": "2001:db8::2",
		"peer: {listen: \"10.0.2.11:7400\"}":                                        "10.0.2.11",
		"peer: {listen: \"0.0.0.0:7400\", advertise: \"w1.example.org:7400\"}":      "invalid IP",
		"": "invalid IP",
	} {
		if got := advertisedAddress([]byte(text)).String(); got != want {
			t.Errorf("%s: %s", text, got)
		}
	}
}
