//go:build integration

package qdevice

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// idleConnections is how many connections say nothing.
const idleConnections = 5000

// TestAbuse holds a cluster with a vote on three witnesses, and does to them what
// a network may: malformed, truncated and oversized messages, a client that does
// not read, slow ones, and 5,000 that say nothing. The cluster does not notice,
// and the witnesses' memory stays bounded.
func TestAbuse(t *testing.T) {
	raiseFileLimit(t)
	tr := newTrio(t, 1)
	config := identity(t, tr.ca, tr.dir, "c1")
	casts := make(chan CastVote, 1000)
	var nodes []*Device
	for id := uint32(1); id <= 2; id++ {
		d := New("c1", id, []uint32{1, 2}, tr.Addrs(lab.QnetdPort)...)
		d.TLS = config
		d.OnVote = func(c CastVote) { casts <- c }
		nodes = append(nodes, d)
	}
	tr.waitServing()
	running(t, nodes...)
	voting := casting(nodes, wire.ACK, wire.ACK)
	lab.WaitFor(t, bound, "both nodes have the vote", voting)
	for len(casts) > 0 {
		<-casts
	}
	target := tr.Nodes[0]
	before := target.MemoryMiB(t, "VmRSS")

	for name, abuse := range map[string]func(*testing.T, string, *tls.Config){
		"malformed": malformed, "truncated": truncated, "oversized": oversized, "does not read": deaf,
	} {
		t.Run(name, func(t *testing.T) { abuse(t, target.Addr(lab.QnetdPort), config) })
	}
	// Half of the idle ones have begun a message that never ends.
	var held []net.Conn
	defer func() {
		for _, c := range held {
			_ = c.Close()
		}
	}()
	refused := 0
	for i := range idleConnections {
		c, err := net.DialTimeout("tcp", target.Addr(lab.QnetdPort), 5*time.Second)
		if err != nil {
			refused++
			continue
		}
		held = append(held, c)
		if i%2 == 0 {
			head := make([]byte, 2048)
			binary.BigEndian.PutUint16(head, uint16(wire.TypeNodeList))
			binary.BigEndian.PutUint32(head[2:], wire.MaxMessage-wire.HeaderSize)
			_, _ = c.Write(head) // the witness may have closed it already
		}
	}
	during := target.MemoryMiB(t, "VmRSS")

	// A cluster that is split meanwhile gets its decision.
	nodes[1].SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	nodes[0].SetMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
	lab.WaitFor(t, bound, "node 1 alone has the vote", casting(nodes, wire.ACK, wire.NACK))
	nodes[1].SetMembership(wire.RingID{NodeID: 1, Seq: 17}, 1, 2)
	nodes[0].SetMembership(wire.RingID{NodeID: 1, Seq: 17}, 1, 2)
	lab.WaitFor(t, bound, "both nodes have the vote", voting)
	for i, d := range nodes {
		if d.SessionCount() != 1 {
			t.Errorf("node %d has had %d sessions", i+1, d.SessionCount())
		}
	}
	t.Logf("memory of the witness: %.1f MiB before, %.1f MiB with %d connections that say nothing (%d refused)", before, during, len(held), refused)
	if during > 128 {
		t.Errorf("the witness takes %.1f MiB", during)
	}
}

func raiseFileLimit(t *testing.T) {
	t.Helper()
	var limit syscall.Rlimit
	must.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	limit.Cur = max(limit.Cur, min(limit.Max, 2*idleConnections))
	must.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
}

// plain connects, until the test ends at the latest.
func plain(t *testing.T, address string) net.Conn {
	t.Helper()
	c := must.Get(net.DialTimeout("tcp", address, bound))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func encoded(t *testing.T, m wire.Message) []byte {
	t.Helper()
	raw := must.Get(wire.Append(nil, m))(t)
	return raw
}

// secured connects for cluster c1, up to TLS.
func secured(t *testing.T, address string, config *tls.Config) *tls.Conn {
	t.Helper()
	nc := plain(t, address)
	send(t, nc, wire.Preinit{Seq: 1, Cluster: "c1"})
	if _, err := wire.NewReader(nc, wire.MaxMessage).Next(); err != nil {
		t.Fatal(err)
	}
	send(t, nc, wire.StartTLS{Seq: 2})
	c := tls.Client(nc, config)
	_ = nc.SetDeadline(time.Now().Add(bound))
	must.NoError(t, c.Handshake())
	return c
}

func send(t *testing.T, to io.Writer, m wire.Message) {
	t.Helper()
	_, err := to.Write(encoded(t, m))
	must.NoError(t, err)
}

// malformed sends seeded nonsense, before and after TLS: bytes of any kind, and
// well-framed messages with one byte changed.
func malformed(t *testing.T, address string, config *tls.Config) {
	rnd := rand.New(rand.NewPCG(1, 2))
	good := encoded(t, wire.NodeList{Seq: 1, List: wire.ListMembership, Nodes: []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}}})
	var work sync.WaitGroup
	for i := range 200 {
		raw := append([]byte{}, good...)
		if i%2 == 0 {
			for range 400 {
				raw = append(raw, byte(rnd.Uint32()))
			}
		}
		raw[rnd.IntN(len(raw))] = byte(rnd.Uint32())
		var c net.Conn
		if i%20 == 0 {
			c = secured(t, address, config)
		} else {
			c = plain(t, address)
		}
		work.Go(func() {
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(bound))
			_, _ = c.Write(raw)
			if half, is := c.(interface{ CloseWrite() error }); is {
				_ = half.CloseWrite()
			}
			_, _ = io.Copy(io.Discard, c)
		})
	}
	work.Wait()
}

// truncated ends the connection inside a message, at every byte of an INIT.
func truncated(t *testing.T, address string, config *tls.Config) {
	raw := encoded(t, wire.Init{
		Seq: 3, NodeID: 7, Algorithm: wire.AlgorithmFFSplit, HeartbeatMS: 8000, TieBreaker: wire.TieBreaker{Mode: wire.TieLowest},
	})
	for cut := range len(raw) {
		var c net.Conn
		if cut%16 == 0 {
			c = secured(t, address, config)
		} else {
			c = plain(t, address)
		}
		if _, err := c.Write(raw[:cut]); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
}

// oversized announces more than a server takes: it is told so, and either loses
// the connection or goes on.
func oversized(t *testing.T, address string, _ *tls.Config) {
	c := plain(t, address)
	head := []byte{0, byte(wire.TypeNodeList), 0xff, 0xff, 0xff, 0xff}
	if _, err := c.Write(head); err != nil {
		t.Fatal(err)
	}
	junk := make([]byte, 1<<16)
	_ = c.SetDeadline(time.Now().Add(2 * time.Second))
	for range 512 { // 32 MiB, if it is let
		if _, err := c.Write(junk); err != nil {
			break
		}
	}
}

// deaf asks a thousand times and never reads: the witness must cut it off, not
// keep its answers.
func deaf(t *testing.T, address string, _ *tls.Config) {
	c := plain(t, address)
	if tcp, is := c.(*net.TCPConn); is {
		_ = tcp.SetReadBuffer(4096)
	}
	raw := encoded(t, wire.Preinit{Seq: 1, Cluster: "c1"})
	_ = c.SetWriteDeadline(time.Now().Add(bound))
	var err error
	for i := 0; ; i++ {
		if _, err = c.Write(raw); err != nil {
			break
		}
		if i == 10_000_000 {
			t.Fatal("ten million questions are taken of a client that reads no answer")
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the witness neither reads on nor closes: %v", err)
	}
}
