package etcdapi_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
	"github.com/quorate/quorate/witness/kv"
)

// A running Patroni keeps using its lease after it gets another principal, or its first one,
// whether or not the old principal still exists. Any other use of another user's lease is denied.
func TestLeaseOwnershipAfterAPrincipalChange(t *testing.T) {
	for _, owner := range []string{"old", ""} {
		demo, two := keysOf("demo"), etcdapi.User{
			Permissions: append(keysOf("demo").Permissions, keysOf("other").Permissions...),
		}
		b := &fakeAuthenticator{
			anonymous: &demo,
			tokens:    map[string]string{"old": "old", "new": "new", "reader": "reader"},
			users: map[string]etcdapi.User{
				"old": demo, "new": two, "reader": {Permissions: []etcdapi.KeyPermission{{Read: true}}},
			},
		}
		s := startServer(t, withAuthenticator(b))
		try := func(who, call string, lease int, key string, want int) {
			t.Helper()
			body := fmt.Sprintf(`{"ID":%d,"lease":%[1]d,"TTL":600,"key":%q}`, lease, b64("/service/"+key))
			if code, text := s.postWithToken(who, "/v3/"+call, body); code != want {
				t.Errorf("%s by %q with lease %d of %q, %s: %d %s", call, who, lease, owner, key, code, text)
			}
		}
		for lease, key := range map[int]string{1: "demo/members/leader", 2: "demo/lock/2"} {
			try(owner, "lease/grant", lease, "", 200)
			try("new", "kv/put", lease, key, 403)
			try(owner, "kv/put", lease, key, 200)
			for _, call := range []string{
				"lease/grant", "lease/keepalive", "lease/revoke", "kv/put", "kv/deleterange", "kv/compaction",
			} {
				try("reader", call, lease, key, 403)
			}
			try("reader", "kv/range", lease, key, 200)
			try("new", "lease/revoke", lease, "", 403)
		}
		try("new", "lease/keepalive", 2, "", 403)
		try("new", "kv/deleterange", 0, "demo/lock/2", 403)
		// With this key attached, the owner could no longer renew the lease.
		try("new", "kv/put", 1, "other/leader", 403)
		for range 2 {
			try("new", "kv/put", 1, "demo/leader", 200)
			try("new", "lease/keepalive", 1, "", 200)
			b.editLocked(func() { b.anonymous = nil; delete(b.users, "old") })
		}
	}
}

// laggingBackend keeps returning an old store, as if each lease were granted just after the witness
// looked it up.
type laggingBackend struct {
	etcdapi.Backend
	old atomic.Pointer[kv.Store]
	// catchesUp makes a barrier switch to the current store.
	catchesUp bool
}

func (l *laggingBackend) Store() *kv.Store {
	if old := l.old.Load(); old != nil {
		return old
	}
	return l.Backend.Store()
}

func (l *laggingBackend) Barrier(context.Context) error {
	if l.catchesUp {
		l.old.Store(nil)
	}
	return nil
}

func TestLeaseOwnerIsCheckedAtALaggingWitness(t *testing.T) {
	for _, c := range []struct {
		who, password string
		wakes         bool
		want          int
	}{{"other", "secret2", false, 404}, {"other", "secret2", true, 403}, {"patroni", "secret", true, 200}} {
		l := &laggingBackend{catchesUp: c.wakes}
		s := startServer(t, withTestUsers(), func(s *etcdapi.Server) { l.Backend, s.Backend = s.Backend, l })
		l.old.Store(s.backend.Store())
		s.postWithToken(s.fetchToken("patroni", "secret"), "/v3/lease/grant", `{"ID":7,"TTL":600}`)
		if code, text := s.postWithToken(s.fetchToken(c.who, c.password), "/v3/lease/revoke", `{"ID":7}`); code !=
			c.want {
			t.Errorf("%+v: %d %s", c, code, text)
		}
	}
}

// Watches and serializable reads do not wait for a leader. They must still be refused until the
// Raft log has been applied.
func TestLocalReadsBeforeLogReplay(t *testing.T) {
	s := startServer(t, func(s *etcdapi.Server) {
		s.CheckReplayed = func(context.Context) error { return etcdapi.ErrNoLeader }
	})
	conn, key := s.newClient().ActiveConnection(), []byte("k")
	watch := must.Get(pb.NewWatchClient(conn).Watch(ctxOf(t)))(t)
	_ = watch.Send(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}},
	})
	_, watched := watch.Recv()
	_, read := pb.NewKVClient(conn).Range(ctxOf(t), &pb.RangeRequest{Key: key, Serializable: true})
	if !errors.Is(watched, rpctypes.ErrGRPCNoLeader) || !errors.Is(read, rpctypes.ErrGRPCNoLeader) {
		t.Errorf("a watch: %v; a read: %v", watched, read)
	}
}

// A user that exhausts its leases, watches or call rate is rejected, and other users are not
// affected.
func TestOwnerAtItsLimit(t *testing.T) {
	s, ctx := startServer(t, withLimits(etcdapi.Limits{MaxWatches: 10}), withTwoOwners), ctxOf(t)
	clients := map[string]*clientv3.Client{
		"wild": s.newClient(withLogin("wild", "wild")),
		"calm": s.newClient(withLogin("calm", "calm")),
	}
	for _, c := range []struct {
		refusal string
		do      func(name string) error
	}{
		{rpctypes.ErrNoSpace.Error(), func(name string) error { _, err := clients[name].Grant(ctx, 600); return err }},
		{"too many watches", func(name string) error {
			r := <-clients[name].Watch(ctx, "/service/"+name+"/k", clientv3.WithCreatedNotify())
			return r.Err()
		}},
		{rpctypes.ErrTooManyRequests.Error(), func(name string) error {
			_, err := clients[name].Put(ctx, "/service/"+name+"/large", strings.Repeat("x", 1<<20))
			return err
		}},
	} {
		var err error
		for i := 0; i < 300 && err == nil; i++ {
			err = c.do("wild")
		}
		if other := c.do("calm"); err == nil || !strings.Contains(err.Error(), c.refusal) || other != nil {
			t.Errorf("got %v, want %s; the other tenant got %v, want no error", err, c.refusal, other)
		}
	}
	if list, err := clients["calm"].Leases(ctx); err != nil || len(list.Leases) != 1 {
		t.Errorf("the other tenant sees the leases %v (%v), want exactly one", list, err)
	}
	largePut := `{"key":"` + b64("/service/wild/leader") + `","value":"` + strings.Repeat("A", 1<<20) + `"}`
	if _, text := s.postWithToken("wild", "/v3/kv/put", largePut); !strings.Contains(text, `"code":9`) {
		t.Errorf("Patroni would go on as leader after %s", text)
	}
	long := `{"key":"` + b64("/service/calm/k") + `","value":"` + strings.Repeat("A", 8000)
	if code, text := s.postWithToken("wrong", "/v3/kv/put", long); code != 401 {
		t.Errorf("a long body with an invalid token returned %d %s, want 401", code, text)
	}
	if code, text := s.postWithToken("calm", "/v3/kv/put", long+`"}`); code != 200 {
		t.Errorf("a long body: %d %s", code, text)
	}
	for range 3 { // Large responses exhaust the rate limit for ordinary calls.
		_, _ = clients["calm"].Get(ctx, "/service/calm/large")
	}
	if _, err := clients["calm"].Put(ctx, "/service/calm/leader", "pg2"); err != nil {
		t.Errorf("the leader key of an owner that reads too much: %v", err)
	}
}

// withTwoOwners configures the users "wild" and "calm", each with its own cluster and one quota
// share.
func withTwoOwners(s *etcdapi.Server) {
	b := &fakeAuthenticator{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	for _, name := range []string{"wild", "calm"} {
		u := keysOf(name)
		u.QuotaShares = 1
		b.tokens[name], b.users[name] = name, u
	}
	s.Authenticator = b
}

// FuzzOwner lets one user send arbitrary calls that mix its own keys and leases with those of
// another user. The calls must neither change nor reveal the other user's data.
func FuzzOwner(f *testing.F) {
	for seed := range byte(4) {
		data := make([]byte, 400)
		_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
		f.Add(data)
	}
	keys := []string{
		"/service/wild/k", "/service/calm/leader", "/service/calm/new", "/service/", "/service/wild0", "\x00", "",
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s := startServer(t, withTwoOwners)
		s.postWithToken("calm", "/v3/lease/grant", `{"ID":1,"TTL":600}`)
		s.postWithToken("calm", "/v3/lease/grant", `{"ID":2,"TTL":600}`) // This lease has no key yet.
		s.postWithToken("calm", "/v3/kv/put",
			fmt.Sprintf(`{"key":%q,"value":%q,"lease":1}`, b64(keys[1]), b64("private")))
		owned := func() (out string) {
			for lease := range s.backend.Store().Leases() {
				if lease.Owner == "calm" {
					out += fmt.Sprint(lease.ID, lease.Keys())
				}
			}
			return out + fmt.Sprint(s.backend.Store().Get(keys[1]), s.backend.Store().Get(keys[2]))
		}
		before := owned()
		for data = data[:min(len(data), 400)]; len(data) >= 4; data = data[4:] {
			key := b64(keys[int(data[1])%len(keys)])
			end := b64(keys[int(data[2])%len(keys)])
			id := data[3] % 4
			put := fmt.Sprintf(`{"key":%q,"lease":%d}`, key, id)
			span := fmt.Sprintf(`{"key":%q,"range_end":%q}`, key, end)
			lease := fmt.Sprintf(`{"ID":%d,"TTL":600}`, id)
			c := [][2]string{
				{"kv/put", put},
				{"kv/range", span},
				{"kv/deleterange", span},
				{"lease/grant", lease},
				{"lease/revoke", lease},
				{"lease/keepalive", lease},
				{"kv/txn", `{"success":[{"request_txn":{"success":[{"request_put":` + put + `}]}}]}`},
				{"kv/txn", `{"success":[{"request_delete_range":` + span + `}]}`},
			}[data[0]%8]
			_, response := s.postWithToken("wild", "/v3/"+c[0], c[1])
			leaksValue := strings.Contains(response, b64("private"))
			usesForeignLease := (id == 1 || id == 2) && strings.Contains(response, `"TTL"`)
			if owned() != before || leaksValue || usesForeignLease {
				t.Fatalf("%s broke tenant isolation: %s\nthe other tenant had %s\nand has %s",
					c, response, before, owned())
			}
		}
	})
}

func TestRejectedClientIsReported(t *testing.T) {
	told, ctx := make(chan string, 100), ctxOf(t)
	s := startServer(t, withTwoOwners, func(s *etcdapi.Server) {
		s.Limiter.MaxUnauthenticated = 4
		s.Limiter.OnReject = func(remote, principal, why string) {
			told <- strings.Split(remote, ":")[0] + " " + principal + ": " + why
		}
	})
	expect := func(want string, do func()) {
		for i := 0; i < 50 && len(told) == 0; i++ {
			do()
		}
		select {
		case got := <-told:
			if got != want {
				t.Errorf("%s, want %s", got, want)
			}
		case <-ctx.Done():
			t.Errorf("timed out waiting for the report %s", want)
		}
	}
	wild := s.newClient(withLogin("wild", "wild"))
	expect("127.0.0.1 wild: too many requests", func() {
		_, _ = wild.Put(ctx, "/service/wild/k", strings.Repeat("x", 1<<20))
	})
	expect("127.0.0.1 127.0.0.1: connection limit reached", func() { s.dialTCP() })
}
