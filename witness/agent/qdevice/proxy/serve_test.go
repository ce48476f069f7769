package proxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/qdevice"
)

// fakeWitness is a witness for a single node. It follows the protocol, and gives the vote that the
// test has set. The tests in test/qdevice use a real witness and real time.
type fakeWitness struct {
	mu          sync.Mutex
	mode        mode
	vote        wire.Vote
	conns       []net.Conn
	inits       int
	voteReplies []wire.VoteInfoReply
}

type mode int

const (
	modeWorking  mode = iota
	modeRefusing      // The witness's process is gone.
	modeSilent        // The network drops all packets, so nothing is answered or closed.
)

// setMode changes how the witness behaves. modeRefusing also closes its connections.
func (s *fakeWitness) setMode(m mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mode = m
	if m == modeRefusing {
		for _, c := range s.conns {
			_ = c.Close()
		}
		s.conns = nil
	}
}

func (s *fakeWitness) modeAndVote() (mode, wire.Vote) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mode, s.vote
}

func (s *fakeWitness) dial(ctx context.Context) (net.Conn, error) {
	switch m, _ := s.modeAndVote(); m {
	case modeRefusing:
		return nil, syscall.ECONNREFUSED
	case modeSilent:
		<-ctx.Done()
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	s.mu.Lock()
	s.conns = append(s.conns, far)
	s.mu.Unlock()
	go s.serve(far)
	return near, nil
}

// serve replies to the qnetd messages on one connection, and sends a vote after each membership.
func (s *fakeWitness) serve(nc net.Conn) {
	defer nc.Close()
	r := wire.NewReader(nc, wire.MaxMessage)
	var ring wire.RingID
	var voteSeq uint32
	for {
		m, err := r.ReadMessage()
		if err != nil {
			return
		}
		mode, vote := s.modeAndVote()
		if mode == modeSilent {
			continue
		}
		var out []wire.Message
		switch m := m.(type) {
		case wire.Preinit:
			out = append(out, wire.PreinitReply{Seq: m.Seq, TLS: wire.TLSUnsupported})
		case wire.Init:
			s.mu.Lock()
			s.inits++
			s.mu.Unlock()
			ring = m.Ring
			out = append(out, newInitReply(m.Seq, m.Hold))
		case wire.SetOption:
			out = append(out, wire.SetOptionReply(m))
		case wire.EchoRequest:
			out = append(out, m.Reply())
		case wire.NodeList:
			if m.List == wire.ListMembership {
				ring = m.Ring
			}
			out = append(out, wire.NodeListReply{Seq: m.Seq, List: m.List, Ring: ring, Vote: wire.NoChange})
			if m.List == wire.ListMembership {
				voteSeq++
				out = append(out, wire.VoteInfo{Seq: voteSeq, Vote: vote, Ring: ring})
			}
		case wire.VoteInfoReply:
			s.mu.Lock()
			s.voteReplies = append(s.voteReplies, m)
			s.mu.Unlock()
		}
		for _, o := range out {
			raw, _ := wire.Append(nil, o)
			if _, err := nc.Write(raw); err != nil {
				return
			}
		}
	}
}

// node is a qdevice, a proxy, and three witnesses.
type node struct {
	device    *qdevice.Device
	witnesses [3]*fakeWitness
}

// setUp starts a qdevice, a proxy and three witnesses that give the specified vote. It must be
// called in a synctest bubble.
func setUp(t *testing.T, vote wire.Vote) *node {
	n := &node{}
	for i := range n.witnesses {
		n.witnesses[i] = &fakeWitness{vote: vote}
	}
	names := []string{"w1:1", "w2:1", "w3:1"}
	p := &Proxy{
		Witnesses: names, Cluster: "lab", Lease: DefaultLease, Log: slog.New(slog.DiscardHandler),
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return n.witnesses[slices.Index(names, address)].dial(ctx)
		},
	}
	ctx := t.Context()
	var work sync.WaitGroup
	n.device = qdevice.New("lab", 1, []uint32{1, 2}, "proxy")
	n.device.ReconnectDelay = func() time.Duration { return time.Second }
	n.device.Dial = func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		work.Go(func() { p.Serve(ctx, far) })
		return near, nil
	}
	work.Go(func() {
		if err := n.device.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { // The test's context has ended by now.
		for _, w := range n.witnesses {
			w.setMode(modeRefusing)
		}
		work.Wait()
	})
	return n
}

// sessionWitness returns the index of a working witness that has received an INIT since the last
// call, and so has the session. It returns -1 if there is none.
func (n *node) sessionWitness() int {
	for i, w := range n.witnesses {
		w.mu.Lock()
		inits, mode := w.inits, w.mode
		w.inits = 0
		w.mu.Unlock()
		if inits > 0 && mode == modeWorking {
			return i
		}
	}
	return -1
}

func TestWitnessDies(t *testing.T) {
	for name, how := range map[string]mode{"refused": modeRefusing, "black-holed": modeSilent} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := setUp(t, wire.ACK)
				time.Sleep(20 * time.Second)
				for range 20 { // Each round fails the witness that has the session, at a different moment.
					if got := n.device.CurrentVote(); got.Vote != wire.ACK || n.device.SessionCount() != 1 {
						t.Fatalf("%+v, %d sessions", got, n.device.SessionCount())
					}
					lost := n.sessionWitness()
					if lost < 0 {
						t.Fatal("no witness has the session")
					}
					n.witnesses[lost].setMode(how)
					time.Sleep(15*time.Second + 321*time.Millisecond)
					n.witnesses[lost].setMode(modeWorking)
				}
			})
		})
	}
}

func TestAllWitnessesDie(t *testing.T) {
	for name, how := range map[string]mode{"refused": modeRefusing, "black-holed": modeSilent} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := setUp(t, wire.ACK)
				time.Sleep(20 * time.Second)
				for _, w := range n.witnesses {
					w.setMode(how)
				}
				time.Sleep(DefaultLease + time.Millisecond) // The lease counts from an earlier request.
				synctest.Wait()
				if got := n.device.CurrentVote(); got.Vote != wire.NACK {
					t.Errorf("beyond the lease: %+v", got)
				}
				for _, w := range n.witnesses {
					w.setMode(modeWorking)
				}
				time.Sleep(10 * time.Second)
				if got := n.device.CurrentVote(); got.Vote != wire.ACK || n.device.SessionCount() != 2 {
					t.Errorf("with the witnesses back: %+v, %d sessions", got, n.device.SessionCount())
				}
			})
		})
	}
}

// TestNACKReachesTheNode checks that a NACK from the new witness reaches qdevice after a switch of
// witnesses, and that qdevice's reply reaches the witness.
func TestNACKReachesTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := setUp(t, wire.ACK)
		time.Sleep(20 * time.Second)
		lost := n.sessionWitness()
		for i, w := range n.witnesses {
			w.mu.Lock()
			w.voteReplies = nil
			if i != lost {
				w.vote = wire.NACK
			}
			w.mu.Unlock()
		}
		n.witnesses[lost].setMode(modeRefusing)
		time.Sleep(time.Second)
		synctest.Wait()
		if got := n.device.CurrentVote(); got.Vote != wire.NACK || n.device.SessionCount() != 1 {
			t.Errorf("%+v, %d sessions", got, n.device.SessionCount())
		}
		replies := 0
		for _, w := range n.witnesses {
			replies += len(w.voteReplies)
		}
		if replies != 1 {
			t.Errorf("the NACK was answered %d times", replies)
		}
	})
}

// TestAbuse checks that invalid input from a local process ends only that connection, and does not
// stop the proxy.
func TestAbuse(t *testing.T) {
	huge, _ := wire.Append(nil, wire.Preinit{Seq: 1, Cluster: "lab"})
	for name, raw := range map[string][]byte{
		"junk":      []byte("GET / HTTP/1.0\r\n\r\n"),
		"oversized": {0, 10, 0xff, 0xff, 0xff, 0xff},
		"unknown":   {0, 99, 0, 0, 0, 4, 0, 0, 0, 0},
		"empty":     {0, 0, 0, 0, 0, 0},
		"truncated": huge[:len(huge)-1],
		"silence":   nil,
		"half":      huge,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &Proxy{
					Witnesses: []string{"w1:1"},
					Cluster:   "lab",
					Lease:     DefaultLease,
					Log:       slog.New(slog.DiscardHandler),
					Dial: func(context.Context, string) (net.Conn, error) {
						return nil, errors.New("not in this test")
					},
				}
				near, far := net.Pipe()
				go func() { _, _ = io.Copy(io.Discard, near) }()
				go func() { _, _ = near.Write(raw) }()
				// Serve must return within the handshake timeout, or the bubble deadlocks.
				p.Serve(t.Context(), far)
				_ = near.Close()
			})
		})
	}
}

func TestOpenReportsAllErrors(t *testing.T) {
	p := &Proxy{Listen: "0.0.0.0:5403", Witnesses: []string{"w1"}, Lease: time.Hour}
	err := p.Open()
	if err == nil {
		t.Fatal("opened")
	}
	for _, want := range []string{"loopback", "host:port", "cluster name is missing", "--grace-period"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
}
