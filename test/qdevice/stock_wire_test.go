//go:build integration

package qdevice

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
)

// TestDecoderMatchesStockQnetd sends thousands of valid and malformed options to the real
// corosync-qnetd, inside echo requests, which it decodes before it replies. Our decoder must reject
// exactly the messages that the real server rejects.
func TestDecoderMatchesStockQnetd(t *testing.T) {
	address, _ := startStockQnetd(t, "")
	conn := dialPlain(t, address)
	_ = conn.SetDeadline(time.Now().Add(2 * waitTimeout))
	r := wire.NewReader(conn, wire.MaxMessage)
	roundTrip := func(raw []byte) wire.Message {
		if _, err := conn.Write(raw); err != nil {
			t.Fatal(err)
		}
		f, err := r.Next()
		if err != nil {
			t.Fatalf("after % x: %v", raw, err)
		}
		if f.Type == wire.TypeEchoReply { // The body is our own, and may be malformed.
			return wire.EchoReply{Body: f.Body}
		}
		m, err := wire.Decode(f)
		if err != nil {
			t.Fatalf("cannot decode the message from the server: %v", err)
		}
		return m
	}

	roundTrip(encodeMessage(t, wire.Preinit{Seq: 1, Cluster: "labcluster"}))
	roundTrip(encodeMessage(t, wire.Init{
		Seq:         2,
		Messages:    wire.Types(),
		Options:     wire.Options(),
		NodeID:      1,
		Algorithm:   wire.AlgorithmFFSplit,
		HeartbeatMS: 120000,
		TieBreaker:  wire.TieBreaker{Mode: wire.TieLowest},
		Ring:        wire.RingID{NodeID: 1, Seq: 9},
	}))

	sent, refused := 0, 0
	var differences []string
	for _, body := range generateMessageBodies() {
		raw := make([]byte, wire.HeaderSize, wire.HeaderSize+len(body))
		binary.BigEndian.PutUint16(raw, uint16(wire.TypeEchoRequest))
		binary.BigEndian.PutUint32(raw[2:], uint32(len(body)))
		_, decodeErr := wire.Decode(wire.Frame{Type: wire.TypeEchoRequest, Body: body})
		var serverRefused bool
		switch m := roundTrip(append(raw, body...)).(type) {
		case wire.ServerError:
			if m.Code != wire.ErrorDecodingMessage {
				t.Fatalf("% x is answered %v", body, m.Code)
			}
			serverRefused = true
		case wire.EchoReply:
			if !bytes.Equal(m.Body, body) {
				t.Errorf("echo of % x is % x", body, m.Body)
			}
		default:
			t.Fatalf("% x is answered %+v", body, m)
		}
		sent++
		if serverRefused {
			refused++
		}
		if serverRefused != (decodeErr != nil) {
			differences = append(differences,
				fmt.Sprintf("% x: the server refuses it: %t; ours: %v", body, serverRefused, decodeErr))
		}
	}
	t.Logf("%d messages, of which the server refuses %d", sent, refused)
	for i, d := range differences {
		if i == 20 {
			t.Errorf("and %d more", len(differences)-i)
			break
		}
		t.Error(d)
	}
}

// generateMessageBodies returns message bodies with options of every number, in many lengths and
// values, both alone and inside NODE_INFO. Each body starts with a sequence number option. Some
// truncated bodies are added at the end.
func generateMessageBodies() [][]byte {
	seq := []byte{0, 0, 0, 4, 0, 0, 0, 7}
	option := func(number int, value []byte) []byte {
		out := binary.BigEndian.AppendUint16(nil, uint16(number))
		return append(binary.BigEndian.AppendUint16(out, uint16(len(value))), value...)
	}
	var out [][]byte
	add := func(parts ...[]byte) { out = append(out, bytes.Join(append([][]byte{seq}, parts...), nil)) }
	// Option 0, the sequence number, is already present, and no option is sent twice.
	for number := 1; number < 26; number++ {
		for length := range 15 {
			for _, first := range []byte{0, 1, 2, 3, 4, 5, 6, 255} {
				for _, rest := range []byte{0, 1} {
					value := bytes.Repeat([]byte{rest}, length)
					if length > 0 {
						value[0] = first
					}
					if number == int(wire.OptClusterName) && bytes.IndexByte(value, 0) >= 0 {
						continue // Our decoder rejects a NUL byte in a cluster name, whatever others do.
					}
					add(option(number, value))
					nestedOptions := []int{int(wire.OptNodeID), int(wire.OptDataCenterID), int(wire.OptNodeState), 25}
					if slices.Contains(nestedOptions, number) {
						add(option(int(wire.OptNodeInfo), option(number, value)))
						if number != int(wire.OptNodeID) {
							nodeID := option(int(wire.OptNodeID), []byte{0, 0, 0, 1})
							add(option(int(wire.OptNodeInfo), append(nodeID, option(number, value)...)))
						}
					}
				}
			}
		}
	}
	for cut := 1; cut < len(seq); cut++ {
		out = append(out, seq[:cut])
		add(seq[:cut])
		add(option(int(wire.OptNodeInfo), seq[:cut]))
	}
	add(option(int(wire.OptNodeInfo), append(option(int(wire.OptNodeID), []byte{0, 0, 0, 1}), 0)))
	return out
}
