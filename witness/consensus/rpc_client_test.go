package consensus

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
)

// dialDelayKey is the context key for the time that a dial takes; see newClusterWithSlowDials.
type dialDelayKey struct{}

// newClusterWithSlowDials starts a cluster in which a caller can delay its own dial. The delay stands
// for the backoff of TCP, which lasts beyond the end of a network partition.
func newClusterWithSlowDials(t *testing.T) *testCluster {
	return newSimulatedCluster(t, func(o *Options) {
		dial := o.Dial
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			delay, _ := ctx.Value(dialDelayKey{}).(time.Duration)
			select {
			case <-time.After(delay):
				return dial(ctx, addr)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}, abc...)
}

func TestSlowDialDoesNotBlockOtherCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterWithSlowDials(t)
		leader, follower := l.awaitUpgraded().name, l.follower()
		synctest.Wait()
		link := follower.rpcClient.linkTo(leader)
		link.closeConn(must.Get(follower.rpcClient.connectTo(t.Context(), leader))(t))
		slowResult := make(chan error, 1)
		go func() {
			ctx := context.WithValue(t.Context(), dialDelayKey{}, 15*time.Second)
			_, err := follower.Call(ctx, leader, methodTerm, nil)
			slowResult <- err
		}()
		synctest.Wait()

		must.NoError(t, follower.Barrier(t.Context()))
		first := link.liveConn()
		must.NoError(t, <-slowResult)
		must.Equal(t, link.liveConn() == first, true, "the first connection must stay in use")
	})
}

func TestDialTimeoutKeepsTheConnectionOfAnotherCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterWithSlowDials(t)
		leader, follower := l.awaitUpgraded().name, l.follower()
		// This client carries no hellos, so its connection receives no responses.
		own := follower.rpcClient
		client := &rpcClient{transport: own.transport, addr: own.addr, tasks: own.tasks, peers: map[string]*peerLink{}}
		ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), dialDelayKey{}, time.Minute), helloInterval)
		defer cancel()
		go func() { _, _ = client.callOrDisconnect(ctx, leader, methodTerm, nil) }()
		synctest.Wait()

		conn := must.Get(client.connectTo(t.Context(), leader))(t)
		time.Sleep(helloInterval)
		must.Equal(t, client.linkTo(leader).liveConn() == conn, true, "the connection must stay open")
	})
}

func TestExpiredCallIsNotSentAndKeepsTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterWithSlowDials(t)
		leader, own := l.awaitUpgraded().name, l.follower().rpcClient
		client := &rpcClient{transport: own.transport, addr: own.addr, tasks: own.tasks, peers: map[string]*peerLink{}}
		conn := must.Get(client.connectTo(t.Context(), leader))(t)
		expired, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()

		_, err := client.callOrDisconnect(expired, leader, methodTerm, nil)
		must.Equal(t, client.linkTo(leader).liveConn() == conn, true, "the connection must stay open")
		must.Equal(t, errors.Is(err, errNotExecuted), true, err)
	})
}

func TestAllCallersUseTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newClusterWithSlowDials(t)
		leader, own := l.awaitUpgraded().name, l.follower().rpcClient
		client := &rpcClient{transport: own.transport, addr: own.addr, tasks: own.tasks, peers: map[string]*peerLink{}}
		// Only the first dial can finish before the deadline.
		slow := context.WithValue(t.Context(), dialDelayKey{}, maxDialLockTime*6/5)
		ctx, cancel := context.WithTimeout(slow, maxDialLockTime*3/2)
		defer cancel()
		results := make(chan error, 3)
		for range cap(results) {
			go func() {
				_, err := client.call(ctx, leader, methodTerm, nil)
				results <- err
			}()
		}
		for range cap(results) {
			must.NoError(t, <-results)
		}
	})
}
