package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
)

func TestGossipIsAHint(t *testing.T) {
	t.Parallel()
	addr := map[string]string{}
	var seeds []string
	for i, name := range abc {
		// The test has its own loopback addresses, so a port that is free now stays free.
		ln := must.Get(net.Listen("tcp", fmt.Sprintf("127.83.%d.1:0", i)))(t)
		addr[name] = ln.Addr().String()
		seeds = append(seeds, addr[name])
		_ = ln.Close()
	}
	r := newRealCluster(t, func(o *Options) {
		o.GossipListen, o.GossipSeeds, o.GossipKey = addr[o.Name], seeds, []byte("0123456789abcdef")
	}, abc...)
	r.leader()
	alive := func(n *Node) (count int) {
		for _, m := range n.Witnesses() {
			if m.GossipAlive {
				count++
			}
		}
		return count
	}
	for _, n := range r.nodes {
		waitUntil(t, "gossip shows three witnesses", func() bool { return alive(n.Node) == 3 })
	}
	r.stop("c")
	waitUntil(t, "gossip notices that one left", func() bool { return alive(r.nodes["a"].Node) == 2 })
	r.put("/k", "v")
}

func TestSlowGossipIsNotReportedAsRejected(t *testing.T) {
	for line, want := range map[string]bool{
		"[DEBUG] memberlist: Stream connection":                                            false,
		"[WARN] memberlist: handler queue full, dropping message (3)":                      false,
		"[ERR] memberlist: failed to receive: read tcp 127.0.0.1:1: i/o timeout":           false,
		"[ERR] memberlist: failed to receive and remove the stream label header: EOF":      false,
		"[ERR] memberlist: Failed to push local state: write: broken pipe":                 false,
		"[ERR] memberlist: Failed to send ack: sendto: no buffer space available":          false,
		"[WARN] memberlist: Got ping for unexpected node 'w2'":                             false,
		"[ERR] memberlist: failed to receive: no installed keys could decrypt the message": true,
		"[ERR] memberlist: Decrypt packet failed: unsupported encryption version 7":        true,
		`[ERR] memberlist: discarding packet with unacceptable label "[DEBUG]: EOF":`:      true,
	} {
		got := false
		fmt.Fprintf(gossipLog{func(string, net.Addr, error) { got = true }},
			"2026/01/01 00:00:00 %s from=127.0.0.2:7401\n", line)
		if got != want {
			t.Errorf("%s: got reported as an unknown peer=%t, want the opposite", line, got)
		}
	}
}

func TestGossipFollowsAWitnessThatWasKilled(t *testing.T) {
	t.Parallel()
	start := func(name, ip string) *gossip {
		n := &Node{
			peers: &peerTable{known: map[string]*peerInfo{}},
			opts:  Options{Name: name, GossipListen: ip + ":0", OnConnRejected: func(string, net.Addr, error) {}},
		}
		n.fsm, n.trust.list = newFSM(), new(trustList)
		g := must.Get(n.startGossip(t.Context()))(t)
		t.Cleanup(func() { _ = g.list.Shutdown() })
		return g
	}
	a := start("a", "127.83.7.1")
	finds := func(b *gossip) bool {
		_, _ = a.list.Join([]string{b.list.LocalNode().Address()})
		return a.node.peers.get("b").gossipAlive
	}
	b := start("b", "127.83.7.2")
	waitUntil(t, "they meet", func() bool { return finds(b) })
	_ = b.list.Shutdown()
	waitUntil(t, "it is missed", func() bool { return !a.node.peers.get("b").gossipAlive })
	b = start("b", "127.83.7.3")
	for range 3 {
		if finds(b) {
			return
		}
	}
	t.Error("it is not taken at its new address")
}

// FuzzGossip sends arbitrary bytes to the gossip port over UDP and TCP, as any client can.
// memberlist reads them on its own goroutines, so a panic there ends the process, which the fuzzer
// detects.
func FuzzGossip(f *testing.F) {
	for _, seed := range [][]byte{
		nil,
		{0},
		[]byte("GET / HTTP/1.1\r\n\r\n"),
		{244, 3, 'l', 'a', 'b', 1},
		{244, 3, 'l', 'a', 'b', 10, 0, 0, 0, 16, 1, 2, 3},
		{10, 255, 255, 255, 255},
		{7, 200, 1, 1},
		{9, 1, 2},
		{12, 0, 0, 0, 0, 1},
	} {
		f.Add(seed)
	}
	addr := ports.Addr(f)
	o := Options{
		Name:         "a",
		Cluster:      "lab",
		GossipListen: addr,
		GossipKey:    make([]byte, 32),
		Log:          slog.New(slog.DiscardHandler),
	}
	o.OnConnRejected = func(string, net.Addr, error) {}
	n := &Node{opts: o, peers: &peerTable{known: map[string]*peerInfo{}}}
	n.fsm, n.trust.list = newFSM(), new(trustList)
	ctx, cancel := context.WithCancel(context.Background())
	g := must.Get(n.startGossip(ctx))(f)
	f.Cleanup(func() {
		cancel()
		n.background.wait()
		g.stop()
	})
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, network := range []string{"udp", "tcp"} {
			conn, err := net.DialTimeout(network, addr, 10*time.Second)
			if err != nil {
				t.Fatalf("%s: the port is gone: %v", network, err)
			}
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = conn.Write(data) // The server may close the connection during the write.
			_ = conn.Close()
		}
	})
}
