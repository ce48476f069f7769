package raft

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"time"
)

// FuzzGossip sends bytes to the gossip port as anybody can: a datagram, and a
// connection. The library reads them on goroutines of its own, so a panic there
// ends the process, and the fuzzer sees it.
func FuzzGossip(f *testing.F) {
	for _, seed := range [][]byte{
		nil, {0}, []byte("GET / HTTP/1.1\r\n\r\n"), {244, 3, 'l', 'a', 'b', 1}, {244, 3, 'l', 'a', 'b', 10, 0, 0, 0, 16, 1, 2, 3}, {10, 255, 255, 255, 255}, {7, 200, 1, 1}, {9, 1, 2}, {12, 0, 0, 0, 0, 1},
	} {
		f.Add(seed)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	addr := ln.Addr().String()
	_ = ln.Close()
	o := Options{Name: "a", Cluster: "lab", GossipListen: addr, GossipKey: make([]byte, 32), Log: slog.New(slog.DiscardHandler)}
	o.Refused = func(string, net.Addr, error) {}
	n := &Node{opts: o, book: &peerBook{known: map[string]*peerInfo{}}}
	ctx, cancel := context.WithCancel(context.Background())
	g, err := n.startGossip(ctx)
	if err != nil {
		f.Fatal(err)
	}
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
			_, _ = conn.Write(data) // it may hang up in the middle
			_ = conn.Close()
		}
	})
}
