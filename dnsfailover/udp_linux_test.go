//go:build amd64 || arm64

package dnsfailover

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/test/must"
)

// stoppingSource stops the server when the first batch is answered.
type stoppingSource struct {
	StaticSource
	end   func()
	calls int // calls increases once per batch, and once per query.
}

func (s *stoppingSource) QuorumContactAge() time.Duration {
	if s.calls++; s.calls == 1 {
		s.end()
	}
	return 0
}

// A reader stops even if there is always more to read, so that a flood of queries cannot keep a
// witness from shutting down.
func TestReaderStopsUnderLoad(t *testing.T) {
	c := must.Get(listenUDP(netip.MustParseAddrPort("127.0.0.1:0"), false))(t)
	ctx, cancel := context.WithCancel(t.Context())
	source := &stoppingSource{end: func() {
		cancel()
		go c.Close() // Close waits for the reader.
	}}
	s := newServer(t, Config{Source: source})
	client := must.Get(net.Dial("udp", c.LocalAddr().String()))(t)
	defer client.Close()
	query := mustPack(t, new(dns.Msg).SetQuestion("example.test.", dns.TypeA))
	for range 4 * udpBatch {
		must.Get(client.Write(query))(t)
	}
	if err := s.serveUDP(ctx, c); err != nil || source.calls > 1+udpBatch {
		t.Errorf("%d queries were answered, and the end was in the first batch of %d; %v",
			source.calls-1, udpBatch, err)
	}
}
