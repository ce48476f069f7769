package qnetd

import (
	"bytes"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/corosync"
)

// TestErrorCodes checks the error code for each kind of invalid message, and that the connection
// stays open afterwards.
func TestErrorCodes(t *testing.T) {
	s, _ := startServer(t, nil)
	modifiedInit := func(edit func(*wire.Init)) wire.Message {
		m := initMessage(1)
		edit(&m)
		return m
	}
	for _, c := range []struct {
		name string
		say  []wire.Message
		raw  []byte
		want wire.ErrorCode
		init bool // The code is expected in an INIT_REPLY.
	}{
		{name: "a message before PREINIT", say: []wire.Message{wire.NewEchoRequest(1)}, want: wire.InitRequired},
		{name: "STARTTLS before PREINIT", say: []wire.Message{wire.StartTLS{Seq: 1}}, want: wire.PreinitRequired},
		{name: "INIT before PREINIT", say: []wire.Message{initMessage(1)}, want: wire.PreinitRequired, init: true},
		{
			name: "STARTTLS without TLS",
			say:  []wire.Message{preinitMessage(), wire.StartTLS{Seq: 2}},
			want: wire.UnexpectedMessage,
		},
		{name: "a list before INIT", say: []wire.Message{preinitMessage(), configList(2)}, want: wire.InitRequired},
		{
			name: "a heartbeat too short",
			say:  []wire.Message{preinitMessage(), modifiedInit(func(m *wire.Init) { m.HeartbeatMS = 999 })},
			want: wire.InvalidHeartbeatInterval,
			init: true,
		},
		{
			name: "a heartbeat too long",
			say:  []wire.Message{preinitMessage(), modifiedInit(func(m *wire.Init) { m.HeartbeatMS = 120001 })},
			want: wire.InvalidHeartbeatInterval,
			init: true,
		},
		{
			name: "the algorithm test",
			say: []wire.Message{
				preinitMessage(),
				modifiedInit(func(m *wire.Init) { m.Algorithm = wire.AlgorithmTest }),
			},
			want: wire.UnsupportedAlgorithm,
			init: true,
		},
		{
			name: "an algorithm of the future",
			say:  []wire.Message{preinitMessage(), modifiedInit(func(m *wire.Init) { m.Algorithm = 77 })},
			want: wire.UnsupportedAlgorithm,
			init: true,
		},
		{
			name: "INIT that lacks all",
			say:  []wire.Message{preinitMessage()},
			raw:  []byte{0, 3, 0, 0, 0, 8, 0, 0, 0, 4, 0, 0, 0, 2},
			want: wire.DoesntContainRequiredOption,
			init: true,
		},
		{
			name: "PREINIT without a name",
			raw:  []byte{0, 0, 0, 0, 0, 8, 0, 0, 0, 4, 0, 0, 0, 1},
			want: wire.DoesntContainRequiredOption,
		},
		{name: "an empty body", raw: []byte{0, 0, 0, 0, 0, 0}, want: wire.ErrorDecodingMessage},
		{name: "an option past the end", raw: []byte{0, 0, 0, 0, 0, 5, 0, 0, 0, 9, 1}, want: wire.ErrorDecodingMessage},
		{
			name: "a message of the server",
			raw:  []byte{0, 1, 0, 0, 0, 8, 0, 0, 0, 4, 0, 0, 0, 1},
			want: wire.UnexpectedMessage,
		},
		{
			name: "an unknown message",
			raw:  append([]byte{0, 99, 0, 0, 0, 8}, make([]byte, 8)...),
			want: wire.UnsupportedMessage,
		},
		{
			name: "a message too long",
			raw:  append([]byte{0, 0, 0, 0, 0x80, 0}, make([]byte, 0x8000)...),
			want: wire.MessageTooLong,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := dialServer(t, s).send(c.say...).sendRaw(c.raw...)
			var code wire.ErrorCode
			if c.init {
				code = receiveUntil[wire.InitReply](p).Code
			} else {
				code = receiveUntil[wire.ServerError](p).Code
			}
			if code != c.want {
				t.Errorf("%v, want %v", code, c.want)
			}
			p.send(preinitMessage()) // The connection is still usable.
			receiveUntil[wire.PreinitReply](p)
		})
	}
}

// TestCutOff checks the cases that close the connection without a reply. A SERVER_ERROR would make
// the client exit permanently.
func TestCutOff(t *testing.T) {
	refusals := make(chan string, 10)
	s, _ := startServer(t, func(s *Server) {
		s.OnRefused = func(cluster, _, why string) { refusals <- cluster + ": " + why }
	})
	for name, say := range map[string][]wire.Message{
		"a cluster that is not configured": {wire.Preinit{Seq: 1, Cluster: "nosuch"}},
		"a second INIT":                    {preinitMessage(), initMessage(1), initMessage(1)},
		"PREINIT in a session":             {preinitMessage(), initMessage(1), preinitMessage()},
	} {
		t.Run(name, func(t *testing.T) { dialServer(t, s).send(say...).expectClose() })
	}
	// The refusal must be reported, because operators check the status and not the log of one
	// witness. The other two clients had a session, so they do not count as refused.
	if got := <-refusals; !strings.HasPrefix(got, `nosuch: cluster "nosuch" is not configured`) || len(refusals) > 0 {
		t.Errorf("got the refusal %q and %d more, want one about the unconfigured cluster", got, len(refusals))
	}
}

// TestAlgorithmErrors checks the errors that only the state machine can detect.
func TestAlgorithmErrors(t *testing.T) {
	s, _ := startServer(t, nil)
	one := connectNode(t, s, 1)
	one.send(configList(3), wire.NodeList{Seq: 4, List: wire.ListChangedConfig, Nodes: []wire.NodeInfo{{NodeID: 2}}})
	if m := receiveUntil[wire.NodeListReply](one); m.Seq != 3 || m.Vote != wire.AskLater {
		t.Errorf("the initial configuration is answered %+v", m)
	}
	if m := receiveUntil[wire.ServerError](one); m.Code != wire.InvalidConfigNodeList || m.Seq == nil || *m.Seq != 4 {
		t.Errorf("a configuration without the node itself is answered %+v", m)
	}
	one.send(membershipList(5, wire.RingID{NodeID: 1, Seq: 13}, 2))
	if m := receiveUntil[wire.ServerError](one); m.Code != wire.InvalidMembershipNodeList {
		t.Errorf("a membership without the node itself is answered %v", m.Code)
	}
	one.send(wire.AskForVote{Seq: 6})
	if m := receiveUntil[wire.ServerError](one); m.Code != wire.UnsupportedAlgorithmMessage {
		t.Errorf("ASK_FOR_VOTE under ffsplit is answered %v", m.Code)
	}
	for want, edit := range map[wire.ErrorCode]func(*wire.Init){
		wire.TieBreakerDiffersFromOtherNodes: func(m *wire.Init) { m.TieBreaker.Mode = wire.TieHighest },
		wire.AlgorithmDiffersFromOtherNodes:  func(m *wire.Init) { m.Algorithm = wire.AlgorithmLMS },
	} {
		m := initMessage(2)
		edit(&m)
		p := dialServer(t, s).send(preinitMessage(), m)
		if r := receiveUntil[wire.InitReply](p); r.Code != want {
			t.Errorf("%v, want %v", r.Code, want)
		}
	}
	one.send(wire.SetOption{Seq: 7, HeartbeatMS: new(uint32(1))})
	if m := receiveUntil[wire.ServerError](one); m.Code != wire.InvalidHeartbeatInterval {
		t.Errorf("a heartbeat of 1 ms is answered %v", m.Code)
	}
	one.send(wire.SetOption{Seq: 8, HeartbeatMS: new(uint32(9000)), KeepActive: new(true)})
	if m := receiveUntil[wire.SetOptionReply](one); m.Seq != 8 || *m.HeartbeatMS != 9000 || !*m.KeepActive {
		t.Errorf("SET_OPTION is answered %+v", m)
	}
}

// TestTwoNodeLMSRefusesThreeNodes checks that the error code is the one that corosync-qnetd sends.
func TestTwoNodeLMSRefusesThreeNodes(t *testing.T) {
	s, _ := startServer(t, nil)
	initial := initMessage(1)
	initial.Algorithm = wire.Algorithm2NodeLMS
	nodes := []wire.NodeInfo{{NodeID: 1}, {NodeID: 2}, {NodeID: 3}}
	p := dialServer(t, s).send(preinitMessage(), initial)
	receiveUntil[wire.InitReply](p)
	p.send(wire.NodeList{Seq: 3, List: wire.ListInitialConfig, Nodes: nodes})
	if m := receiveUntil[wire.ServerError](p); m.Code != wire.UnsupportedAlgorithm {
		t.Errorf("got error %v, want %v", m.Code, wire.UnsupportedAlgorithm)
	}
}

// TestOneByteAtATime checks that messages are framed correctly however TCP splits them.
func TestOneByteAtATime(t *testing.T) {
	s, _ := startServer(t, nil)
	p := dialServer(t, s)
	for _, m := range []wire.Message{
		preinitMessage(),
		initMessage(1),
		configList(3),
		membershipList(4, wire.RingID{NodeID: 1, Seq: 9}, 1),
	} {
		for _, b := range must.Get(wire.Append(nil, m))(t) {
			p.sendRaw(b)
		}
	}
	p.expectACK()
}

// TestVoteDoesNotOvertakeEarlierReplies checks that a vote does not overtake the replies to earlier
// messages. A witness can see the new state before the leader's reply arrives, and a client that
// receives ASK_LATER after its ACK casts no vote.
func TestVoteDoesNotOvertakeEarlierReplies(t *testing.T) {
	s, n := startServer(t, nil)
	n.replyDelay.Store(int64(50 * time.Millisecond))
	p := connectNode(t, s, 1)
	p.send(configList(3), membershipList(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
	for _, want := range []uint32{3, 4} {
		m, ok := p.receive().(wire.NodeListReply)
		if !ok || m.Seq != want {
			t.Fatalf("before the answer to message %d comes %+v", want, m)
		}
	}
	p.expectACK()
}

// TestEchoIsByteForByte checks that an echo reply repeats the request exactly, even with options
// and an option order that no real client sends.
func TestEchoIsByteForByte(t *testing.T) {
	s, _ := startServer(t, nil)
	p := connectNode(t, s, 1)
	body := []byte{0x70, 1, 0, 3, 1, 2, 3, 0, 0, 0, 4, 0xff, 0xff, 0xff, 0xff}
	p.sendRaw(append([]byte{0, 8, 0, 0, 0, byte(len(body))}, body...)...)
	if m := receiveUntil[wire.EchoReply](p); !bytes.Equal(m.Body, body) {
		t.Errorf("echo of % x is % x", body, m.Body)
	}
}

// TestNoContact checks that a witness without a leader ends its sessions and refuses connections,
// and that it serves clients again once it has a leader.
func TestNoContact(t *testing.T) {
	t.Parallel()
	s, n := startServer(t, nil)
	p := connectNode(t, s, 1)
	n.setLeading(false)
	p.expectClose()
	waitUntil(t, "connections are refused", func() bool { return errors.Is(probePort(s), syscall.ECONNREFUSED) })
	n.setLeading(true)
	waitUntil(t, "connections are taken", func() bool { return probePort(s) == nil })
	connectNode(t, s, 1)
	waitUntil(t, "the state has the new session", func() bool {
		q := n.quorumState().Node(1)
		return q != nil && q.Session != nil && s.hasSession(q.Session.Conn)
	})
}

// TestIdleConnections checks that a flood of idle connections stays within its limit and does not
// affect real clients.
func TestIdleConnections(t *testing.T) {
	s, _ := startServer(t, func(s *Server) { s.Limits = Limits{Unauthenticated: 50} })
	kept := connectNode(t, s, 1)
	for range 300 {
		dialServer(t, s)
	}
	waitUntil(t, "the idle sessions are evicted", func() bool { return len(s.listSessions()) <= 51 })
	connectNode(t, s, 2)
	kept.send(wire.NewEchoRequest(1))
	receiveUntil[wire.EchoReply](kept)
}

// TestClientThatDoesNotRead checks that a client that never reads is disconnected, and that other
// clients are still served.
func TestClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	s, n := startServer(t, nil)
	nonReader := connectNode(t, s, 1)
	body := append([]byte{0x70, 1, 0x70, 0}, bytes.Repeat([]byte("x"), 0x7000)...)
	echo := append([]byte{0, 8, 0, 0, 0x70, 4}, body...)
	_ = nonReader.conn.(*net.TCPConn).SetReadBuffer(4096)
	for range 100000 {
		if _, err := nonReader.conn.Write(echo); err != nil {
			break
		}
	}
	n.waitForSessionEnd(t)
	connectNode(t, s, 2)
}

// TestDeadPeer checks that an idle client times out after 2.25 heartbeat intervals, which is later
// than the two intervals after which the client gives up its vote.
func TestDeadPeer(t *testing.T) {
	t.Parallel()
	for _, hb := range []uint32{1000, 8000, 120000} {
		clientTimeout := 2 * time.Duration(hb) * time.Millisecond
		if got := corosync.PeerTimeout(hb); got <= clientTimeout {
			t.Errorf("HB %d ms: dead after %s, its client gives up after %s", hb, got, clientTimeout)
		}
		if got := corosync.SessionTimeout(hb, 5*time.Second); got <= clientTimeout+5*time.Second {
			t.Errorf("HB %d ms: the leader waits %s for a witness that answers echoes for 5s after its report", hb, got)
		}
	}
	s, n := startServer(t, nil)
	p := dialServer(t, s)
	m := initMessage(1)
	m.HeartbeatMS = 1000
	p.send(preinitMessage(), m, configList(3), membershipList(4, wire.RingID{NodeID: 1, Seq: 9}, 1))
	receiveUntil[wire.VoteInfo](p)
	for p.receive() != nil {
	}
	n.waitForSessionEnd(t)
	var events string
	for _, ev := range n.State().Events(0) {
		events += ev.Text() + "\n"
	}
	if !strings.Contains(events, "its heartbeats timed out") {
		t.Errorf("the events do not mention the heartbeat timeout:\n%s", events)
	}
}
