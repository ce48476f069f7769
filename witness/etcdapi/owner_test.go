package etcdapi_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"quorate/witness/etcdapi"
	"quorate/witness/kv"
)

// A Patroni that runs is given another principal, or its first one; its old one is still there, or not.
func TestLeaseStaysItsOwners(t *testing.T) {
	for _, owner := range []string{"old", ""} {
		demo, two := keysOf("demo"), etcdapi.User{Rules: append(keysOf("demo").Rules, keysOf("other").Rules...)}
		b := &book{anonymous: &demo, tokens: map[string]string{"old": "old", "new": "new", "reader": "reader"}, users: map[string]etcdapi.User{
			"old": demo, "new": two, "reader": {Rules: []etcdapi.Rule{{Read: true}}},
		}}
		s := start(t, func(s *etcdapi.Server) { s.Directory = b })
		try := func(who, call string, lease int, key string, want int) {
			t.Helper()
			if code, text := s.call(who, "/v3/"+call, fmt.Sprintf(`{"ID":%d,"lease":%[1]d,"TTL":600,"key":%q}`, lease, b64("/service/"+key))); code != want {
				t.Errorf("%s by %q with lease %d of %q, %s: %d %s", call, who, lease, owner, key, code, text)
			}
		}
		for lease, key := range map[int]string{1: "demo/members/leader", 2: "demo/lock/2"} {
			try(owner, "lease/grant", lease, "", 200)
			try("new", "kv/put", lease, key, 403)
			try(owner, "kv/put", lease, key, 200)
			for _, call := range []string{"lease/grant", "lease/keepalive", "lease/revoke", "kv/put", "kv/deleterange", "kv/compaction"} {
				try("reader", call, lease, key, 403)
			}
			try("reader", "kv/range", lease, key, 200)
			try("new", "lease/revoke", lease, "", 403)
		}
		try("new", "lease/keepalive", 2, "", 403)
		try("new", "kv/deleterange", 0, "demo/lock/2", 403)
		try("new", "kv/put", 1, "other/leader", 403) // its owner could not renew it any more
		for range 2 {
			try("new", "kv/put", 1, "demo/leader", 200)
			try("new", "lease/keepalive", 1, "", 200)
			b.edit(func() { b.anonymous = nil; delete(b.users, "old") })
		}
	}
}

// lagging shows an old store for ever, as if each lease were granted right after it was looked for.
type lagging struct {
	etcdapi.Backend
	old atomic.Pointer[kv.Store]
	// wakes lets a barrier end that.
	wakes bool
}

func (l *lagging) Store() *kv.Store { return cmp.Or(l.old.Load(), l.Backend.Store()) }

func (l *lagging) Barrier(context.Context) error {
	if l.wakes {
		l.old.Store(nil)
	}
	return nil
}

func TestLeaseThatThisWitnessHasNotHeardOf(t *testing.T) {
	for _, c := range []struct {
		who, password string
		wakes         bool
		want          int
	}{{"other", "secret2", false, 404}, {"other", "secret2", true, 403}, {"patroni", "secret", true, 200}} {
		l := &lagging{wakes: c.wakes}
		s := start(t, withAccess(guarded(t)), func(s *etcdapi.Server) { l.Backend, s.Backend = s.Backend, l })
		l.old.Store(s.b.Store())
		s.call(s.token("patroni", "secret"), "/v3/lease/grant", `{"ID":7,"TTL":600}`)
		if code, text := s.call(s.token(c.who, c.password), "/v3/lease/revoke", `{"ID":7}`); code != c.want {
			t.Errorf("%+v: %d %s", c, code, text)
		}
	}
}

// These two wait for no leader.
func TestLocalReadsBeforeTheLogWasRead(t *testing.T) {
	s := start(t, func(s *etcdapi.Server) { s.Replayed = func(context.Context) error { return etcdapi.ErrNoLeader } })
	conn, key := s.client().ActiveConnection(), []byte("k")
	watch, err := pb.NewWatchClient(conn).Watch(ctxOf(t))
	if err != nil {
		t.Fatal(err)
	}
	_ = watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}})
	_, watched := watch.Recv()
	_, read := pb.NewKVClient(conn).Range(ctxOf(t), &pb.RangeRequest{Key: key, Serializable: true})
	if !errors.Is(watched, rpctypes.ErrGRPCNoLeader) || !errors.Is(read, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("a watch: %v; a read: %v", watched, read)
	}
}
