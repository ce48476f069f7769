package etcdapi_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/test/must"
)

// The server may hold a request for longer than the test runs, so a read that waits fails the test.
func TestLeaderlessNodeRejectsReadsAndEndsWatches(t *testing.T) {
	t.Parallel()
	s, ctx := startServer(t, withTimeout(time.Hour)), ctxOf(t)
	conn := s.dialGRPC()
	keys, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
	unavailable := func(_ any, err error) {
		t.Helper()
		must.Equal(t, status.Code(err), codes.Unavailable, err)
	}
	watch := func() pb.Watch_WatchClient {
		stream := must.Get(pb.NewWatchClient(conn).Watch(ctx))(t)
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}
		_ = stream.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns any error.
		return stream
	}
	read := &pb.RangeRequest{Key: []byte("a")}
	open := watch()
	must.Get(open.Recv())(t)

	s.backend.leaderless.Store(true)
	unavailable(keys.Range(ctx, read)) // This read starts before the leader counts as lost.
	unavailable(open.Recv())
	unavailable(watch().Recv())
	unavailable(keys.Range(ctx, read))
	unavailable(keys.Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true}))
	unavailable(keys.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: []byte("a")}}}))
	unavailable(leases.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: 1}))
	unavailable(leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{}))
	url, body := "http://"+s.addr+"/v3/kv/range", strings.NewReader(`{"key":"YQ=="}`)
	res, err := http.DefaultClient.Do(must.Get(http.NewRequestWithContext(ctx, http.MethodPost, url, body))(t))
	if err == nil || ctx.Err() != nil {
		t.Errorf("a JSON read succeeded or blocked, want an immediate error: %v, %v", res, err)
	}
	must.Get(pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{}))(t)

	s.backend.leaderless.Store(false)
	must.Get(keys.Range(ctx, read))(t)
	must.Get(watch().Recv())(t)
}
