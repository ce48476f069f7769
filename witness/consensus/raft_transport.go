package consensus

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// maxPooledConns is the number of idle connections that the Raft transport keeps for each peer.
	maxPooledConns = 4
	// poolRetention is how long a former leader keeps its idle connections. They make its next
	// election faster, which helps while the leadership is unstable.
	poolRetention = time.Minute
)

// raftTransport uses one transport of hashicorp/raft to send requests, and another one to receive
// them. CloseStreams can then close the idle outgoing connections. With a single transport, it would
// also end the connections from the current leader.
type raftTransport struct {
	// The concrete type is embedded, because embedding raft.Transport would silently disable
	// pre-vote.
	*raft.NetworkTransport
	incoming *raft.NetworkTransport
}

func (n *Node) newRaftTransport(logger hclog.Logger) raftTransport {
	newTransport := func(stream raft.StreamLayer) *raft.NetworkTransport {
		// Pipelining is off, because in v1.8.0 it can permanently stop the replication to a follower.
		return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream:          stream,
			MaxPool:         maxPooledConns,
			MaxRPCsInFlight: 1,
			Timeout:         n.raftRequestTimeout(),
			Logger:          logger,
		})
	}
	stream := streamLayer{n.transport}
	return raftTransport{
		NetworkTransport: newTransport(&dialOnlyLayer{streamLayer: stream, closed: make(chan struct{})}),
		incoming:         newTransport(stream),
	}
}

// Consumer implements raft.Transport.
func (t raftTransport) Consumer() <-chan raft.RPC { return t.incoming.Consumer() }

// SetHeartbeatHandler implements raft.Transport.
func (t raftTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.incoming.SetHeartbeatHandler(handle)
}

// Close implements raft.WithClose.
func (t raftTransport) Close() error {
	return errors.Join(t.NetworkTransport.Close(), t.incoming.Close())
}

// dialOnlyLayer is a stream layer that never accepts a connection.
type dialOnlyLayer struct {
	streamLayer
	closed    chan struct{}
	closeOnce sync.Once
}

// Accept implements net.Listener.
func (l *dialOnlyLayer) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (l *dialOnlyLayer) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return nil
}
