package dnsfailover

import (
	"context"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestReceivesFor(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"0.0.0.0:53", "192.0.2.53:53"}:     true,
		{"0.0.0.0:53", "[2001:db8::53]:53"}: false,
		{"[::]:53", "192.0.2.53:53"}:        true,
		{"[::]:53", "[2001:db8::53]:53"}:    true,
		{"[::]:5353", "192.0.2.53:53"}:      false,
		{"10.0.1.11:53", "192.0.2.53:53"}:   false,
		{"192.0.2.53:53", "192.0.2.53:53"}:  true,
	} {
		must.Equal(t, receivesFor(netip.MustParseAddrPort(pair[0]), netip.MustParseAddrPort(pair[1])), want, pair)
	}
}

func TestCheckAddressRequiresAnAnswerFromThisServer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	loopback := netip.MustParseAddr("127.0.0.1")
	server := runServer(t, Config{Source: benchSource(t), ID: "w1"})
	must.NoError(t, server.CheckAddress(ctx, loopback))

	// This server expects its own answer on the port of the first server.
	other := newServer(t, Config{Source: benchSource(t), ID: "w2"})
	other.addrs = server.Addrs()
	close(other.ready)
	err := other.CheckAddress(ctx, loopback)
	if err == nil {
		t.Fatal("the answer of another server was accepted")
	}
	must.Contain(t, err.Error(), "another DNS server")
}
