package etcdapi_test

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// book is a directory that a test writes in.
type book struct {
	mu        sync.Mutex
	tokens    map[string]string // token → name
	users     map[string]etcdapi.User
	anonymous *etcdapi.User
	from      string // address of the last client that showed something
	refused   []string
}

func (b *book) edit(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *book) Enabled() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.users) > 0
}

func (b *book) UserByToken(_ context.Context, token, from string) (string, etcdapi.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.from = from
	if name, ok := b.tokens[token]; ok {
		return name, b.users[name], nil
	}
	return "", etcdapi.User{}, errors.New("wrong")
}

func (b *book) UserByCertificate(cert *x509.Certificate, from string) (string, etcdapi.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.from = from
	u, ok := b.users[cert.Subject.CommonName]
	if !ok {
		return "", u, errors.New("nobody")
	}
	return cert.Subject.CommonName, u, nil
}

func (b *book) AnonymousUser() (etcdapi.User, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.anonymous == nil {
		return etcdapi.User{}, false
	}
	return *b.anonymous, true
}

func (b *book) RecordDenial(name, key, from string) {
	b.edit(func() { b.refused = append(b.refused, name+" "+key+" "+from) })
}

func keysOf(cluster string) etcdapi.User {
	return etcdapi.User{Permissions: []etcdapi.KeyPermission{{Prefix: "/service/" + cluster + "/", Read: true, Write: true}}}
}

func TestDirectory(t *testing.T) {
	b := &book{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	s := start(t, directory(b))
	leader, foreign := `{"key":"`+b64("/service/demo/leader")+`"}`, `{"key":"`+b64("/service/other/leader")+`"}`
	check := func(name, token, path, body string, status int) {
		t.Helper()
		if code, text := s.call(token, path, body); code != status {
			t.Errorf("%s: %d %s, want %d", name, code, text, status)
		}
	}
	check("nobody is declared", "", "/v3/kv/range", leader, 200)
	check("and there is nothing to log in to", "", "/v3/auth/authenticate", `{"name":"patroni","password":"t1"}`, 400)

	open := keysOf("demo")
	b.edit(func() {
		b.tokens["t1"], b.users["patroni"], b.anonymous = "patroni", keysOf("demo"), &open
	})
	check("a cluster that is open", "", "/v3/kv/range", leader, 200)
	check("another one, without a token", "", "/v3/kv/range", foreign, 400) // that makes Patroni fetch one
	b.edit(func() { b.anonymous = nil })
	check("it is closed", "", "/v3/kv/range", leader, 400)
	check("somebody else's token", "", "/v3/auth/authenticate", `{"name":"root","password":"t1"}`, 400)
	token := s.token("patroni", "t1")
	check("own keys", token, "/v3/kv/range", leader, 200)
	check("foreign keys", token, "/v3/kv/range", foreign, 403)
	check("foreign keys in a transaction", token, "/v3/kv/txn", `{"success":[{"request_put":{"key":"`+b64("/service/other/leader")+`","value":"eA=="}}]}`, 403)
	check("compaction", token, "/v3/kv/compaction", `{"revision":1}`, 403)
	b.edit(func() {
		if want := "patroni /service/other/leader 127.0.0.1"; !slices.Contains(b.refused, want) || len(b.refused) != 1 {
			t.Errorf("refused: %q, want %q: whoever set up that Patroni looks for the reason", b.refused, want)
		}
		if b.from != "127.0.0.1" {
			t.Errorf("the client's address is %q", b.from)
		}
	})
	b.edit(func() { delete(b.tokens, "t1") })
	check("revoked", token, "/v3/kv/range", leader, 401)
}

// What is taken away ends the streams that rest on it.
func TestDirectoryEndsStreams(t *testing.T) {
	t.Parallel()
	b := &book{tokens: map[string]string{"t1": "patroni", "t2": "root"}, users: map[string]etcdapi.User{"patroni": keysOf("demo"), "root": {Admin: true}}}
	s := start(t, directory(b))
	c, root := s.client(as("patroni", "t1")), s.client(as("root", "t2"))
	ctx := ctxOf(t)
	lease := must.Get(c.Grant(ctx, 60))(t)
	must.Get(c.Put(ctx, "/service/demo/a", "1", clientv3.WithLease(lease.ID)))(t)
	if _, err := c.Put(ctx, "/service/other/a", "1"); err == nil {
		t.Error("a foreign key was written")
	}
	watch := c.Watch(ctx, "/service/demo/", clientv3.WithPrefix(), clientv3.WithRev(1))
	if r := <-watch; len(r.Events) == 0 {
		t.Fatalf("%+v", r)
	}
	must.Get(c.KeepAliveOnce(ctx, lease.ID))(t)
	b.edit(func() { delete(b.tokens, "t1") })
	if _, err := c.KeepAliveOnce(ctx, lease.ID); err == nil {
		t.Error("a lease is renewed with a revoked token")
	}
	must.Get(root.Put(ctx, "/service/demo/a", "secret"))(t)
	select {
	case r := <-watch:
		for _, ev := range r.Events {
			t.Errorf("a watch tells %s after its token was revoked", ev.Kv.Value)
		}
	case <-time.After(2 * time.Second):
	}
}

// A witness that starts knows of nobody until it has a leader and the log. What has waited for that is not let through.
func TestCallFromBeforeTheLogWasRead(t *testing.T) {
	b := &waking{}
	s := start(t, directory(b))
	if _, err := s.client().Put(ctxOf(t), "/service/demo/leader", "nobody"); err == nil {
		t.Error("a stranger has written")
	}
}

// waking learns of its principals after it was asked once.
type waking struct {
	book
	asked atomic.Bool
}

func (w *waking) Enabled() bool { return w.asked.Swap(true) }
