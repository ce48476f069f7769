package consensus

import (
	"bytes"
	"context"
	"crypto/x509"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/health"
)

// FuzzPeerPort sends arbitrary bytes to the peer port, before and after a handshake. No client is
// accepted without a valid handshake, and a malformed call only closes its connection.
func FuzzPeerPort(f *testing.F) {
	var hello bytes.Buffer
	must.NoError(f, writeHandshake(&hello, kindRPC, handshake{
		Version: protocolVersion,
		Cluster: "lab",
		From:    "b",
		DiskID:  "2",
	}))
	frame := bytes.NewBuffer(bytes.Clone(hello.Bytes()))
	must.NoError(f, writeFrame(frame, 1, 4, []byte{0, 0, 1, 0}, []byte("echo"), []byte("x")))
	f.Add(hello.Bytes())
	f.Add(frame.Bytes())
	f.Add([]byte{kindRaft, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, raw []byte) {
		p := &transport{
			conns:      map[*trackedConn]struct{}{},
			acceptPeer: func(byte, *handshake) error { return nil },
			lastSeenOf: func(string) *lastSeen { return nil },
		}
		p.checkBindings = func(*handshake) error { return nil }
		p.checkTrusted = func(string, *x509.Certificate) error { return nil }
		p.haltReason = func() *health.Impairment { return nil }
		p.ownHandshake = func() handshake {
			return handshake{Version: protocolVersion, Cluster: "lab", From: "a", DiskID: "1"}
		}
		client, server := net.Pipe()
		go func() {
			_, _ = client.Write(raw)
			_ = client.Close()
		}()
		go func() { _, _ = io.Copy(io.Discard, client) }() // Discard all responses.
		c := must.Get(p.trackConn(server))(t)
		conn, kind, g, err := p.acceptHandshake(c)
		if err != nil {
			_ = c.Close()
			return
		}
		if g.Cluster != "lab" || g.From == "" || g.From == "a" {
			t.Errorf("let in: %+v", g)
		}
		if kind == kindRPC {
			echo := func(_ context.Context, _ string, req []byte) ([]byte, error) { return req, nil }
			serveCalls(conn, g.From, func(string) Handler { return echo })
		}
		_ = conn.Close()
	})
}

func FuzzReadHandshake(f *testing.F) {
	var b strings.Builder
	must.NoError(f, writeHandshake(&b, kindRPC, handshake{From: "a", DiskID: "1"}))
	f.Add([]byte(b.String()))
	f.Add([]byte{kindRaft, 0, 2, '{', '}'})
	f.Fuzz(func(t *testing.T, raw []byte) {
		kind, g, err := readHandshake(strings.NewReader(string(raw)))
		isKnownKind := kind == kindRaft || kind == kindRPC
		isValid := isKnownKind && g.From != "" && g.DiskID != ""
		if err == nil && !isValid {
			t.Errorf("accepted %q", raw)
		}
	})
}

func FuzzReadFrame(f *testing.F) {
	var b strings.Builder
	must.NoError(f, writeFrame(&b, 1, 2, []byte("body")))
	f.Add([]byte(b.String()))
	f.Add([]byte{0x01, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, raw []byte) {
		_, _, rest, err := readFrame(strings.NewReader(string(raw)))
		if err == nil && len(rest) > len(raw) {
			t.Errorf("%d bytes out of %d", len(rest), len(raw))
		}
	})
}
