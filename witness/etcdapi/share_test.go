package etcdapi_test

import (
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate/witness/etcdapi"
)

func TestOwnerAtItsLimit(t *testing.T) {
	b := &book{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	for _, name := range []string{"wild", "calm"} {
		u := keysOf(name)
		u.Shares = 1
		b.tokens[name], b.users[name] = name, u
	}
	s, ctx := start(t, limits(etcdapi.Limits{Watches: 10}), func(s *etcdapi.Server) { s.Directory = b }), ctxOf(t)
	clients := map[string]*clientv3.Client{"wild": s.client(as("wild", "wild")), "calm": s.client(as("calm", "calm"))}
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
			t.Errorf("%v, want %s; its neighbour: %v", err, c.refusal, other)
		}
	}
	if list, err := clients["calm"].Leases(ctx); err != nil || len(list.Leases) != 1 {
		t.Errorf("the leases that the neighbour sees: %v, %v", list, err)
	}
	if _, text := s.call("wild", "/v3/kv/put", `{"key":"`+b64("/service/wild/leader")+`","value":"`+strings.Repeat("A", 1<<20)+`"}`); !strings.Contains(text, `"code":9`) {
		t.Errorf("Patroni would go on as leader after %s", text)
	}
	long := `{"key":"` + b64("/service/calm/k") + `","value":"` + strings.Repeat("A", 8000)
	if code, text := s.call("wrong", "/v3/kv/put", long); code != 401 {
		t.Errorf("the long body of a stranger was looked at: %d %s", code, text)
	}
	if code, text := s.call("calm", "/v3/kv/put", long+`"}`); code != 200 {
		t.Errorf("a long body: %d %s", code, text)
	}
	for range 3 { // deep into debt
		_, _ = clients["calm"].Get(ctx, "/service/calm/large")
	}
	if _, err := clients["calm"].Put(ctx, "/service/calm/leader", "pg2"); err != nil {
		t.Errorf("the leader key of an owner that reads too much: %v", err)
	}
}
