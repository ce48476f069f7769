package raft

import (
	"fmt"
	"net"
	"testing"
)

func TestGossipIsAHint(t *testing.T) {
	addr := map[string]string{}
	var seeds []string
	for i, name := range []string{"a", "b", "c"} {
		// Loopback addresses of our own, so that any free port is free on all.
		ln, err := net.Listen("tcp", fmt.Sprintf("127.83.%d.1:0", i))
		if err != nil {
			t.Fatal(err)
		}
		addr[name] = ln.Addr().String()
		seeds = append(seeds, addr[name])
		_ = ln.Close()
	}
	r := newReal(t, func(o *Options) {
		o.GossipListen, o.GossipSeeds, o.GossipKey = addr[o.Name], seeds, []byte("0123456789abcdef")
	}, "a", "b", "c")
	r.leader()
	alive := func(n *Node) (count int) {
		for _, m := range n.Members() {
			if m.Gossip {
				count++
			}
		}
		return count
	}
	for _, n := range r.live {
		until(t, "gossip shows three witnesses", func() bool { return alive(n.Node) == 3 })
	}
	r.stop("c")
	until(t, "gossip notices that one left", func() bool { return alive(r.live["a"].Node) == 2 })
	put(t, r.leader().Node, "/k", "v")
}

func TestASlowWitnessIsNoStranger(t *testing.T) {
	for line, want := range map[string]bool{
		"[DEBUG] memberlist: Stream connection":                                            false,
		"[WARN] memberlist: handler queue full, dropping message (3)":                      false,
		"[ERR] memberlist: failed to receive: read tcp 127.0.0.1:1: i/o timeout":           false,
		"[ERR] memberlist: failed to receive and remove the stream label header: EOF":      false,
		"[ERR] memberlist: Failed to push local state: write: broken pipe":                 false,
		"[ERR] memberlist: Failed to send ack: sendto: no buffer space available":          false,
		"[ERR] memberlist: failed to receive: no installed keys could decrypt the message": true,
		"[ERR] memberlist: Decrypt packet failed: unsupported encryption version 7":        true,
		`[ERR] memberlist: discarding packet with unacceptable label "[DEBUG]: EOF":`:      true,
	} {
		got := false
		fmt.Fprintf(gossipLog{func(string, net.Addr, error) { got = true }}, "2026/01/01 00:00:00 %s from=127.0.0.2:7401\n", line)
		if got != want {
			t.Errorf("%s: a stranger: %t", line, got)
		}
	}
}
