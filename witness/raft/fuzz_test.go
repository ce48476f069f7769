package raft

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"testing"

	"quorate/witness"
)

// FuzzReadSnapshot: any bytes give a state or an error, and a state that is given
// goes on: the entries after it can be applied.
func FuzzReadSnapshot(f *testing.F) {
	s := witness.New()
	for i, cmd := range []witness.Command{
		witness.Bootstrap{ClusterID: 7, Level: witness.Level}, witness.LeaseGrant{ID: 1, TTL: 9}, putCmd("/k", "v", 1), witness.NodeKey{Node: "a", Public: "b"},
	} {
		s, _, _ = s.Apply(witness.Entry{Index: uint64(i + 1), Term: 1, Cmd: cmd})
	}
	var whole bytes.Buffer
	if err := (snapshot{s}).write(&whole); err != nil {
		f.Fatal(err)
	}
	f.Add(whole.Bytes(), false)
	_, body, _ := bytes.Cut(whole.Bytes(), []byte("\n"))
	f.Add(body, true)
	f.Fuzz(func(t *testing.T, raw []byte, seal bool) {
		if seal { // with a header that is right, as only a witness writes it
			s, err := witness.Unmarshal(raw)
			if err != nil {
				return
			}
			head, err := json.Marshal(snapshotHeader{Format: snapshotFormat, Index: s.Index, Hash: s.Hash()})
			if err != nil {
				t.Fatal(err)
			}
			raw = append(append(head, '\n'), raw...)
		}
		s, err := readSnapshot(bytes.NewReader(raw))
		if err != nil {
			return
		}
		for _, cmd := range []witness.Command{witness.Touch{}, putCmd("/k", "w", 0), witness.LeaseRevoke{ID: 1}, witness.Configure{}} {
			s, _, _ = s.Apply(witness.Entry{Index: s.Index + 1, Term: s.Term, Cmd: cmd})
		}
	})
}

// FuzzStranger sends any bytes to the peer port, before and after a greeting. It
// lets nobody in who does not greet, and a call that is none costs a connection.
func FuzzStranger(f *testing.F) {
	var hello bytes.Buffer
	if err := writeGreeting(&hello, kindRPC, greeting{Version: greetingVersion, Cluster: "lab", From: "b", Disk: "2"}); err != nil {
		f.Fatal(err)
	}
	frame := bytes.NewBuffer(bytes.Clone(hello.Bytes()))
	if err := writeFrame(frame, 1, 4, []byte{0, 0, 1, 0}, []byte("echo"), []byte("x")); err != nil {
		f.Fatal(err)
	}
	f.Add(hello.Bytes())
	f.Add(frame.Bytes())
	f.Add([]byte{kindRaft, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, raw []byte) {
		p := &port{conns: map[*trackedConn]struct{}{}, meet: func(byte, *greeting) error { return nil }, seen: func(string) *sighting { return nil }}
		p.self = func() greeting {
			return greeting{Version: greetingVersion, Cluster: "lab", From: "a", Disk: "1"}
		}
		client, server := net.Pipe()
		go func() {
			_, _ = client.Write(raw)
			_ = client.Close()
		}()
		go func() { // whatever is answered is read
			buf := make([]byte, 4096)
			for {
				if _, err := client.Read(buf); err != nil {
					return
				}
			}
		}()
		c, err := p.track(server)
		if err != nil {
			t.Fatal(err)
		}
		conn, kind, g, err := p.answer(c)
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
