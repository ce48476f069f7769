package qdevice

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/qnetd/wire"
	"github.com/quorate/quorate/witness/agent/qdevice/client"
)

// session is one connection of a device to a qnetd server.
type session struct {
	device           *Device
	conn             *client.Conn
	sent             corosyncView // This is the view that was last sent to the server.
	lastEchoSent     uint32
	lastEchoAnswered uint32
}

// runSession connects to a server and runs one session until it ends. seq is the first message
// sequence number. It returns the next sequence number, because the counter continues across
// connections.
func (d *Device) runSession(ctx context.Context, seq uint32) (uint32, error) {
	// Like the heartbeat interval, corosync-qdevice's connect_timeout is 0.8 times its timeout.
	connectCtx, cancel := context.WithTimeout(ctx, d.Heartbeat)
	defer cancel()
	netConn, err := d.dialServer(connectCtx)
	if err != nil {
		return seq, err
	}
	conn, err := client.Handshake(connectCtx, netConn, d.Cluster, d.TLS, seq)
	if err != nil {
		return seq + 2, err
	}
	defer func() { _ = conn.Close() }()
	s := &session{device: d, conn: conn}
	err = s.run(ctx, connectCtx)
	return conn.NextSeq(), err
}

// run initializes the session within the deadline of connectCtx. It then handles server messages,
// heartbeats and view changes, until an error occurs or ctx is canceled.
func (s *session) run(ctx, connectCtx context.Context) error {
	view, changed := s.device.currentView()
	reply, err := s.conn.Init(connectCtx, wire.Init{
		Messages: wire.Types(), Options: wire.Options(), NodeID: s.device.NodeID, Algorithm: s.device.Algorithm,
		HeartbeatMS: uint32(s.device.Heartbeat.Milliseconds()), TieBreaker: s.device.TieBreaker, Ring: view.ring,
	})
	if err != nil {
		return err
	}
	s.device.mu.Lock()
	s.device.lastRing = view.ring
	s.device.sessions++
	s.device.mu.Unlock()
	if err := s.sendInitialState(reply, view); err != nil {
		return err
	}

	receiveErr := make(chan error, 1)
	messages := make(chan wire.Message)
	done := make(chan struct{})
	defer close(done)
	go func() {
		for {
			m, err := s.conn.Receive()
			if err != nil {
				receiveErr <- err
				return
			}
			select {
			case messages <- m:
			case <-done:
				return
			}
		}
	}()
	tick := time.NewTicker(s.device.Heartbeat)
	defer tick.Stop()
	for {
		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err = <-receiveErr:
		case m := <-messages:
			err = s.handleMessage(m)
		case <-tick.C:
			err = s.sendHeartbeat()
		case <-changed:
			view, changed = s.device.currentView()
			err = s.sendChanges(view)
		}
		if err != nil {
			return err
		}
	}
}

// sendInitialState sends the messages that follow INIT_REPLY, without waiting for replies: the
// options, the configured nodes, and the current membership.
func (s *session) sendInitialState(reply wire.InitReply, v corosyncView) error {
	if slices.Contains(reply.Options, wire.OptKeepActive) {
		if err := s.conn.Send(wire.SetOption{Seq: s.conn.NextSeq(), KeepActive: new(s.device.KeepActive)}); err != nil {
			return err
		}
	}
	configuredNodes := wire.NodeList{
		Seq:   s.conn.NextSeq(),
		List:  wire.ListInitialConfig,
		Nodes: nodeInfos(s.device.Nodes, 0),
	}
	if err := s.conn.Send(configuredNodes); err != nil {
		return err
	}
	s.sent.heuristics = v.heuristics
	return s.sendMembership(v)
}

// sendMembership sends the membership list and the quorum list. The device casts no vote until the
// server has voted on the new membership.
func (s *session) sendMembership(v corosyncView) error {
	s.device.setVote(0, v.ring, "a new membership waits for its vote")
	s.device.mu.Lock()
	s.device.lastRing = v.ring
	s.device.mu.Unlock()
	s.sent.ring = v.ring
	s.sent.members = v.members
	s.sent.heuristics = v.heuristics
	err := s.conn.Send(wire.NodeList{
		Seq:        s.conn.NextSeq(),
		List:       wire.ListMembership,
		Ring:       v.ring,
		Nodes:      nodeInfos(v.members, 0),
		Heuristics: v.heuristics,
	})
	if err != nil {
		return err
	}
	return s.conn.Send(wire.NodeList{
		Seq: s.conn.NextSeq(), List: wire.ListQuorum, Quorate: v.quorate, Nodes: nodeInfos(v.members, wire.NodeMember),
	})
}

// sendChanges sends the membership or the heuristics result, if it differs from what the server
// knows.
func (s *session) sendChanges(v corosyncView) error {
	if v.ring != s.sent.ring || !slices.Equal(v.members, s.sent.members) {
		return s.sendMembership(v)
	}
	if v.heuristics != s.sent.heuristics && v.heuristics != 0 {
		s.sent.heuristics = v.heuristics
		return s.conn.Send(wire.HeuristicsChange{Seq: s.conn.NextSeq(), Heuristics: v.heuristics})
	}
	return nil
}

// sendHeartbeat sends the next echo request. It returns an error if the server has not answered the
// previous one.
func (s *session) sendHeartbeat() error {
	if s.lastEchoSent != s.lastEchoAnswered {
		return errors.New("the server did not answer an echo request within a heartbeat interval")
	}
	s.lastEchoSent++
	return s.conn.Send(wire.NewEchoRequest(s.lastEchoSent))
}

// handleMessage processes one message from the server. An error ends the session.
func (s *session) handleMessage(m wire.Message) error {
	switch m := m.(type) {
	case wire.EchoReply:
		seq, _ := m.Seq()
		if seq != s.lastEchoSent {
			return fmt.Errorf("the server answers echo request %d as %d", s.lastEchoSent, seq)
		}
		s.lastEchoAnswered = seq
	case wire.NodeListReply:
		s.applyVote(m.Vote, m.Ring, fmt.Sprintf("reply to NODE_LIST %v", m.List))
	case wire.HeuristicsChangeReply:
		s.applyVote(m.Vote, m.Ring, "reply to HEURISTICS_CHANGE")
	case wire.VoteInfo:
		s.applyVote(m.Vote, m.Ring, "VOTE_INFO")
		return s.conn.Send(wire.VoteInfoReply{Seq: m.Seq})
	case wire.ServerError:
		return &client.RefusedError{Code: m.Code, During: m.Type()}
	}
	return nil
}

// applyVote handles a vote from the server as the real client's algorithms do. It ignores a vote
// for any ring other than the one that was last sent.
func (s *session) applyVote(v wire.Vote, ring wire.RingID, reason string) {
	s.device.mu.Lock()
	stale := ring != s.device.lastRing
	s.device.mu.Unlock()
	if stale {
		return
	}
	switch v {
	case wire.ACK, wire.NACK:
		s.device.setVote(v, ring, reason)
	case wire.AskLater, wire.WaitForReply:
		s.device.setVote(0, ring, reason)
	}
}

func nodeInfos(nodes []uint32, state wire.NodeState) []wire.NodeInfo {
	out := make([]wire.NodeInfo, len(nodes))
	for i, n := range nodes {
		out[i] = wire.NodeInfo{NodeID: n, State: state}
	}
	return out
}
