//go:build integration && linux

package pid1

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestAnycastAddresses(t *testing.T) {
	if rerunInNetns(t) == "" {
		return
	}
	runIP := func(args string) string {
		return string(must.Get(exec.Command("ip", strings.Fields(args)...).Output())(t))
	}
	listAddresses := func(filter string) string {
		return strings.Join(strings.Fields(runIP("-brief address show dev lo " + filter))[2:], " ")
	}
	v4, v6 := netip.MustParseAddr("192.0.2.53"), netip.MustParseAddr("2001:db8::53")

	// At boot, the addresses are assigned before the interface is up.
	must.NoError(t, setAnycastAddresses([]netip.Addr{v4, v6}))
	runIP("link set lo up")
	for range 2 {
		// witness-bgp accepts only permanent addresses as configured by the operator.
		for _, want := range []string{"127.0.0.1/8", "192.0.2.53/32", "2001:db8::53/128"} {
			must.Contain(t, listAddresses("permanent"), want)
		}
		must.Contain(t, listAddresses("scope host"), "192.0.2.53/32")
		must.Equal(t, listAddresses("deprecated"), "2001:db8::53/128")
		must.NoError(t, setAnycastAddresses([]netip.Addr{v4, v6}))
	}

	must.NoError(t, setAnycastAddresses([]netip.Addr{v4.Next()}))
	must.Equal(t, listAddresses(""), "127.0.0.1/8 192.0.2.54/32 ::1/128")
	must.NoError(t, setAnycastAddresses(nil))
	must.Equal(t, listAddresses(""), "127.0.0.1/8 ::1/128")
}
