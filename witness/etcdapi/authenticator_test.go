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

// fakeAuthenticator is an Authenticator whose users a test can change.
type fakeAuthenticator struct {
	mu        sync.Mutex
	tokens    map[string]string // tokens maps each token to a user name.
	users     map[string]etcdapi.User
	anonymous *etcdapi.User
	from      string // from is the address of the last client that presented credentials.
	denials   []string
}

// editLocked runs f while it holds the lock.
func (b *fakeAuthenticator) editLocked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *fakeAuthenticator) Enabled() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.users) > 0
}

func (b *fakeAuthenticator) UserByToken(_ context.Context, token, from string) (string, etcdapi.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.from = from
	if name, ok := b.tokens[token]; ok {
		return name, b.users[name], nil
	}
	return "", etcdapi.User{}, errors.New("wrong")
}

func (b *fakeAuthenticator) UserByCertificate(cert *x509.Certificate, from string) (string, etcdapi.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.from = from
	u, ok := b.users[cert.Subject.CommonName]
	if !ok {
		return "", u, errors.New("nobody")
	}
	return cert.Subject.CommonName, u, nil
}

func (b *fakeAuthenticator) AnonymousUser() (etcdapi.User, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.anonymous == nil {
		return etcdapi.User{}, false
	}
	return *b.anonymous, true
}

func (b *fakeAuthenticator) RecordDenial(name, key, from string) {
	b.editLocked(func() { b.denials = append(b.denials, name+" "+key+" "+from) })
}

// keysOf returns a user that may read and write the keys of one cluster.
func keysOf(cluster string) etcdapi.User {
	return etcdapi.User{
		Permissions: []etcdapi.KeyPermission{{Prefix: "/service/" + cluster + "/", Read: true, Write: true}},
	}
}

func TestAuthenticator(t *testing.T) {
	b := &fakeAuthenticator{tokens: map[string]string{}, users: map[string]etcdapi.User{}}
	s := startServer(t, withAuthenticator(b))
	leader, foreign := `{"key":"`+b64("/service/demo/leader")+`"}`, `{"key":"`+b64("/service/other/leader")+`"}`
	check := func(name, token, path, body string, status int) {
		t.Helper()
		if code, text := s.postWithToken(token, path, body); code != status {
			t.Errorf("%s: %d %s, want %d", name, code, text, status)
		}
	}
	check("no principal is configured", "", "/v3/kv/range", leader, 200)
	check("and there is nothing to log in to", "", "/v3/auth/authenticate", `{"name":"patroni","password":"t1"}`, 400)

	open := keysOf("demo")
	b.editLocked(func() {
		b.tokens["t1"] = "patroni"
		b.users["patroni"] = keysOf("demo")
		b.anonymous = &open
	})
	check("a cluster that is open", "", "/v3/kv/range", leader, 200)
	// This error makes Patroni fetch a token.
	check("another one, without a token", "", "/v3/kv/range", foreign, 400)
	b.editLocked(func() { b.anonymous = nil })
	check("it is closed", "", "/v3/kv/range", leader, 400)
	check("the token of another principal", "", "/v3/auth/authenticate", `{"name":"root","password":"t1"}`, 400)
	token := s.fetchToken("patroni", "t1")
	check("own keys", token, "/v3/kv/range", leader, 200)
	check("foreign keys", token, "/v3/kv/range", foreign, 403)
	check("foreign keys in a transaction", token, "/v3/kv/txn",
		`{"success":[{"request_put":{"key":"`+b64("/service/other/leader")+`","value":"eA=="}}]}`, 403)
	check("compaction", token, "/v3/kv/compaction", `{"revision":1}`, 403)
	b.editLocked(func() {
		if want := "patroni /service/other/leader 127.0.0.1"; !slices.Contains(b.denials, want) || len(b.denials) != 1 {
			t.Errorf("got the denials %q, want only %q", b.denials, want)
		}
		if b.from != "127.0.0.1" {
			t.Errorf("the client's address is %q", b.from)
		}
	})
	b.editLocked(func() { delete(b.tokens, "t1") })
	check("revoked", token, "/v3/kv/range", leader, 401)
}

// Revoking a token stops the renewals and the watches that use it.
func TestRevokedTokenEndsStreams(t *testing.T) {
	t.Parallel()
	b := &fakeAuthenticator{
		tokens: map[string]string{"t1": "patroni", "t2": "root"},
		users:  map[string]etcdapi.User{"patroni": keysOf("demo"), "root": {Admin: true}},
	}
	s := startServer(t, withAuthenticator(b))
	c, root := s.newClient(withLogin("patroni", "t1")), s.newClient(withLogin("root", "t2"))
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
	b.editLocked(func() { delete(b.tokens, "t1") })
	if _, err := c.KeepAliveOnce(ctx, lease.ID); err == nil {
		t.Error("a lease is renewed with a revoked token")
	}
	must.Get(root.Put(ctx, "/service/demo/a", "secret"))(t)
	select {
	case r := <-watch:
		for _, ev := range r.Events {
			t.Errorf("a watch delivered %s after its token was revoked", ev.Kv.Value)
		}
	case <-time.After(2 * time.Second):
	}
}

// A starting witness knows no principals until it has a leader and has applied its log. A call that
// arrived before then must not bypass access control.
func TestCallBeforeLogReplayCannotBypassAccessControl(t *testing.T) {
	b := &lateAuthenticator{}
	s := startServer(t, withAuthenticator(b))
	if _, err := s.newClient().Put(ctxOf(t), "/service/demo/leader", "nobody"); err == nil {
		t.Error("an unauthenticated client wrote a key, want an error")
	}
}

// lateAuthenticator reports that access control is off on the first query, and on from then on.
type lateAuthenticator struct {
	fakeAuthenticator
	asked atomic.Bool
}

func (w *lateAuthenticator) Enabled() bool { return w.asked.Swap(true) }
