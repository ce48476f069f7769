package consensus

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
)

// The witness continues to work, whatever arrives at its peer port.
func TestGarbageOnThePeerPort(t *testing.T) {
	t.Parallel()
	r := newRealCluster(t, nil, abc...)
	lead := r.leader()
	put(t, lead.Node, "/before", "v")
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 1))
	for i := range 400 {
		g := lead.ownHandshake()
		g.From, g.To, g.DiskID = fmt.Sprintf("ghost%d", i), lead.name, "00"
		sendGarbage(t, r.peers[lead.name], i%4, g, rnd)
	}
	put(t, lead.Node, "/after", "v")
	r.awaitConvergence()
}

// sendGarbage opens a connection and writes random bytes. Depending on how, it writes them
// immediately (0), after a frame header (1), or after a valid Raft (2) or RPC (3) handshake.
func sendGarbage(t *testing.T, addr string, how int, g handshake, rnd *rand.Rand) {
	t.Helper()
	c := must.Get(net.Dial("tcp", addr))(t)
	defer c.Close()
	junk := make([]byte, rnd.IntN(2000))
	for i := range junk {
		junk[i] = byte(rnd.Uint32())
	}
	switch how {
	case 0:
	case 1:
		junk = append([]byte{kindRaft, 0x0f, 0xff}, junk...)
	case 2, 3:
		kind := byte(kindRaft)
		if how == 3 {
			kind = kindRPC
			if len(junk) > 4 {
				binary.BigEndian.PutUint32(junk, uint32(rnd.IntN(3000))) // The frame gets a plausible length.
			}
		} else if len(junk) > 0 {
			junk[0] %= 6 // The request gets a plausible Raft message type.
			junk = append(binary.AppendUvarint(nil, uint64(recentWrites+len(junk))), junk...)
		}
		must.NoError(t, writeHandshake(c, kind, g))
		if _, answer, err := readHandshake(c); err != nil || answer.RejectReason != "" {
			t.Fatalf("handshake: %v %q", err, answer.RejectReason)
		}
	}
	_, _ = c.Write(junk) // The server may already have closed the connection.
	_ = c.(*net.TCPConn).CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.Copy(io.Discard, c); errorContains(err, "timeout") {
		t.Error("the witness keeps a connection open on which nothing can follow")
	}
}

func TestHandshakeRejectsIncompatiblePeers(t *testing.T) {
	own := handshake{Version: protocolVersion, Cluster: "x", ClusterID: 5, From: "a", DiskID: "1"}
	ok := handshake{Version: protocolVersion, Cluster: "x", ClusterID: 5, From: "b", To: "a", DiskID: "2"}
	must.NoError(t, own.checkCompatible(ok))
	for _, tc := range []struct {
		change func(*handshake)
		want   string
	}{
		{func(g *handshake) { g.Version++ }, "Run the same Quorate version"},
		{func(g *handshake) { g.Cluster = "y" }, `belongs to witness cluster "y"`},
		{func(g *handshake) { g.ClusterID = 6 }, "different witness clusters"},
		{func(g *handshake) { g.To = "c" }, `tried to connect to "c" but reached "a"`},
		{func(g *handshake) { g.From = "a" }, "two witnesses are named"},
	} {
		g := ok
		tc.change(&g)
		if err := own.checkCompatible(g); !errorContains(err, tc.want) {
			t.Errorf("handshake %+v: %v, want %q", g, err, tc.want)
		}
	}
	fresh := ok
	fresh.ClusterID = 0
	if err := own.checkCompatible(fresh); err != nil {
		t.Errorf("a new member that knows no cluster id: %v", err)
	}
}

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ca := newCA(t)
	r := newRealCluster(t,
		func(o *Options) { cfg := newTLSConfig(t, ca, o.Name); o.TLS = func() *tls.Config { return cfg } }, abc...)
	put(t, r.follower().Node, "/k", "v")
	r.awaitConvergence()
	for name, cfg := range map[string]*tls.Config{
		"no certificate":                   {},
		"certificate of another authority": newTLSConfig(t, newCA(t), "b"),
		"certificate of another name":      newTLSConfig(t, ca, "mallory"),
	} {
		cfg.InsecureSkipVerify, cfg.VerifyConnection = true, nil // Only the check of the server is tested.
		c, err := tls.Dial("tcp", r.peers["a"], cfg)
		if err != nil {
			continue // The TLS handshake was rejected.
		}
		g := r.nodes["b"].ownHandshake()
		g.To = "a"
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		err = writeHandshake(c, kindRPC, g)
		if err == nil {
			var answer handshake
			if _, answer, err = readHandshake(c); err == nil && answer.RejectReason == "" {
				t.Errorf("%s: accepted as b", name)
			}
		}
		_ = c.Close()
	}
	// A connection without TLS is rejected too.
	p := newTransport(r.nodes["b"].transport.ln, &Options{Name: "b"})
	p.ownHandshake, p.acceptPeer = r.nodes["b"].ownHandshake, func(byte, *handshake) error { return nil }
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if _, err := p.dial(ctx, kindRPC, "a", r.peers["a"]); err == nil {
		t.Error("a connection without TLS was accepted")
	}
}

func newCA(t *testing.T) *pki.CA {
	return must.Get(pki.NewCA("lab", time.Hour, time.Now()))(t)
}

// newTLSConfig returns the TLS configuration of a witness with a new key.
func newTLSConfig(t *testing.T, ca *pki.CA, name string) *tls.Config {
	key, files := must.Get(pki.NewKey())(t), pki.NodeFiles(fastDir(t))
	cert := must.Get(ca.SignWitness(name, nil, key.Public(), time.Hour, time.Now()))(t)
	must.NoError(t, pki.WriteIdentity(files, ca.Cert, cert, key))
	return must.Get(pki.OpenIdentity(files))(t).PeerTLSConfig()
}
