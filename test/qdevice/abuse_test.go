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

// idleConnections is the number of connections that never complete a message.
const idleConnections = 5000

// TestAbuse attacks a witness while a cluster has its vote, with malformed, truncated and oversized
// messages, a client that does not read, and 5,000 slow or idle connections. The cluster must not
// notice, and the witness's memory must stay bounded.
func TestAbuse(t *testing.T) {
	raiseFileLimit(t)
	env := newWitnessEnv(t, 1)
	config := newClientTLSConfig(t, env.ca, env.dir, "c1")
	casts := make(chan CastVote, 1000)
	var nodes []*Device
	for id := uint32(1); id <= 2; id++ {
		d := New("c1", id, []uint32{1, 2}, env.Addrs(lab.QnetdPort)...)
		d.TLS = config
		d.OnVote = func(c CastVote) { casts <- c }
		nodes = append(nodes, d)
	}
	env.waitServing()
	startDevices(t, nodes...)
	bothHaveVote := votesAre(nodes, wire.ACK, wire.ACK)
	lab.WaitFor(t, waitTimeout, "both nodes have the vote", bothHaveVote)
	for len(casts) > 0 {
		<-casts
	}
	target := env.Nodes[0]
	before := target.MemoryMiB(t, "VmRSS")

	for name, abuse := range map[string]func(*testing.T, string, *tls.Config){
		"malformed":     sendMalformed,
		"truncated":     sendTruncated,
		"oversized":     sendOversized,
		"does not read": sendWithoutReading,
	} {
		t.Run(name, func(t *testing.T) { abuse(t, target.Addr(lab.QnetdPort), config) })
	}
	// Half of the idle connections start a message and never finish it.
	var idle []net.Conn
	defer func() {
		for _, c := range idle {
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
		idle = append(idle, c)
		if i%2 == 0 {
			head := make([]byte, 2048)
			binary.BigEndian.PutUint16(head, uint16(wire.TypeNodeList))
			binary.BigEndian.PutUint32(head[2:], wire.MaxMessage-wire.HeaderSize)
			_, _ = c.Write(head) // The witness may have closed the connection already.
		}
	}
	during := target.MemoryMiB(t, "VmRSS")

	// A cluster that splits during the attack still gets a decision.
	nodes[1].SetMembership(wire.RingID{NodeID: 2, Seq: 13}, 2)
	nodes[0].SetMembership(wire.RingID{NodeID: 1, Seq: 13}, 1)
	lab.WaitFor(t, waitTimeout, "node 1 alone has the vote", votesAre(nodes, wire.ACK, wire.NACK))
	nodes[1].SetMembership(wire.RingID{NodeID: 1, Seq: 17}, 1, 2)
	nodes[0].SetMembership(wire.RingID{NodeID: 1, Seq: 17}, 1, 2)
	lab.WaitFor(t, waitTimeout, "both nodes have the vote", bothHaveVote)
	for i, d := range nodes {
		if d.SessionCount() != 1 {
			t.Errorf("node %d has had %d sessions", i+1, d.SessionCount())
		}
	}
	t.Logf("memory of the witness: %.1f MiB before, %.1f MiB with %d idle connections (%d refused)",
		before, during, len(idle), refused)
	if during > 128 {
		t.Errorf("the witness uses %.1f MiB, want at most 128", during)
	}
}

func raiseFileLimit(t *testing.T) {
	t.Helper()
	var limit syscall.Rlimit
	must.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	limit.Cur = max(limit.Cur, min(limit.Max, 2*idleConnections))
	must.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
}

// dialPlain opens an unencrypted connection, which is closed when the test ends.
func dialPlain(t *testing.T, address string) net.Conn {
	t.Helper()
	c := must.Get(net.DialTimeout("tcp", address, waitTimeout))(t)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func encodeMessage(t *testing.T, m wire.Message) []byte {
	t.Helper()
	raw := must.Get(wire.Append(nil, m))(t)
	return raw
}

// dialTLS opens a connection for cluster c1, and completes the protocol up to the TLS handshake.
func dialTLS(t *testing.T, address string, config *tls.Config) *tls.Conn {
	t.Helper()
	nc := dialPlain(t, address)
	sendMessage(t, nc, wire.Preinit{Seq: 1, Cluster: "c1"})
	if _, err := wire.NewReader(nc, wire.MaxMessage).Next(); err != nil {
		t.Fatal(err)
	}
	sendMessage(t, nc, wire.StartTLS{Seq: 2})
	c := tls.Client(nc, config)
	_ = nc.SetDeadline(time.Now().Add(waitTimeout))
	must.NoError(t, c.Handshake())
	return c
}

func sendMessage(t *testing.T, to io.Writer, m wire.Message) {
	t.Helper()
	_, err := to.Write(encodeMessage(t, m))
	must.NoError(t, err)
}

// sendMalformed sends pseudorandom garbage with a fixed seed, both with and without TLS. Each
// connection sends a valid message with one byte changed, and every second one appends random
// bytes.
func sendMalformed(t *testing.T, address string, config *tls.Config) {
	rnd := rand.New(rand.NewPCG(1, 2))
	good := encodeMessage(t, wire.NodeList{
		Seq:   1,
		List:  wire.ListMembership,
		Nodes: []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}},
	})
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
			c = dialTLS(t, address, config)
		} else {
			c = dialPlain(t, address)
		}
		work.Go(func() {
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(waitTimeout))
			_, _ = c.Write(raw)
			if half, is := c.(interface{ CloseWrite() error }); is {
				_ = half.CloseWrite()
			}
			_, _ = io.Copy(io.Discard, c)
		})
	}
	work.Wait()
}

// sendTruncated closes connections in the middle of an INIT message, once at every byte offset.
func sendTruncated(t *testing.T, address string, config *tls.Config) {
	raw := encodeMessage(t, wire.Init{
		Seq:         3,
		NodeID:      7,
		Algorithm:   wire.AlgorithmFFSplit,
		HeartbeatMS: 8000,
		TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
	})
	for cut := range len(raw) {
		var c net.Conn
		if cut%16 == 0 {
			c = dialTLS(t, address, config)
		} else {
			c = dialPlain(t, address)
		}
		if _, err := c.Write(raw[:cut]); err != nil {
			t.Fatal(err)
		}
		_ = c.Close()
	}
}

// sendOversized announces a message that is larger than the server accepts, and starts to send it.
// The server reports the error, and may either close the connection or keep reading.
func sendOversized(t *testing.T, address string, _ *tls.Config) {
	c := dialPlain(t, address)
	head := []byte{0, byte(wire.TypeNodeList), 0xff, 0xff, 0xff, 0xff}
	if _, err := c.Write(head); err != nil {
		t.Fatal(err)
	}
	junk := make([]byte, 1<<16)
	_ = c.SetDeadline(time.Now().Add(2 * time.Second))
	for range 512 { // This sends up to 32 MiB.
		if _, err := c.Write(junk); err != nil {
			break
		}
	}
}

// sendWithoutReading keeps sending requests and never reads a reply. The witness must close the
// connection instead of buffering its replies.
func sendWithoutReading(t *testing.T, address string, _ *tls.Config) {
	c := dialPlain(t, address)
	if tcp, is := c.(*net.TCPConn); is {
		_ = tcp.SetReadBuffer(4096)
	}
	raw := encodeMessage(t, wire.Preinit{Seq: 1, Cluster: "c1"})
	_ = c.SetWriteDeadline(time.Now().Add(waitTimeout))
	var err error
	for i := 0; ; i++ {
		if _, err = c.Write(raw); err != nil {
			break
		}
		if i == 10_000_000 {
			t.Fatal("the server accepted ten million requests from a client that reads no responses")
		}
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the witness neither reads on nor closes: %v", err)
	}
}
