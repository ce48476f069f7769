package consensus

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/quorate/quorate/internal/panics"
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
	// requests carries the incoming requests to Raft's main loop, until stop is called.
	requests chan raft.RPC
	stop     context.CancelFunc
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
	ctx, cancel := context.WithCancel(context.Background())
	t := raftTransport{
		NetworkTransport: newTransport(&dialOnlyLayer{streamLayer: stream, closed: make(chan struct{})}),
		incoming:         newTransport(stream),
		requests:         make(chan raft.RPC),
		stop:             cancel,
	}
	t.incoming.SetHeartbeatHandler(func(rpc raft.RPC) {
		if !n.answerRoutineHeartbeat(rpc) {
			t.passToMainLoop(ctx, rpc)
		}
	})
	panics.Go(func() { t.passOtherRequests(ctx) })
	return t
}

// passOtherRequests passes all requests except heartbeats to Raft's main loop, until ctx ends.
func (t raftTransport) passOtherRequests(ctx context.Context) {
	for {
		select {
		case rpc := <-t.incoming.Consumer():
			t.passToMainLoop(ctx, rpc)
		case <-ctx.Done():
			return
		}
	}
}

func (t raftTransport) passToMainLoop(ctx context.Context, rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-ctx.Done(): // The closed transport no longer waits for a response.
	}
}

// Consumer implements raft.Transport.
func (t raftTransport) Consumer() <-chan raft.RPC { return t.requests }

// Close implements raft.WithClose.
func (t raftTransport) Close() error {
	t.stop()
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
