package etcdapi_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/etcdapi"
)

// withTestUsers enables access control with a user for the cluster "demo", a user for another
// cluster, a read-only user, a user without a password, and an admin.
func withTestUsers() option {
	rule := func(prefix string, write bool) []etcdapi.KeyPermission {
		return []etcdapi.KeyPermission{{Prefix: prefix, Read: true, Write: write}}
	}
	return withAuthenticator(&fakeAuthenticator{
		tokens: map[string]string{"secret": "patroni", "secret2": "other", "look": "viewer", "toor": "root"},
		users: map[string]etcdapi.User{
			"patroni": {Permissions: rule("/service/demo/", true)},
			"other":   {Permissions: rule("/service/other/", true)},
			"viewer":  {Permissions: rule("/service/", false)},
			"pg1":     {Permissions: rule("/service/demo/", true)},
			"root":    {Admin: true},
		},
	})
}

func withLogin(name, password string) func(*clientv3.Config) {
	return func(c *clientv3.Config) { c.Username, c.Password = name, password }
}

// fetchToken logs in through the JSON gateway and returns the token.
func (s *server) fetchToken(name, password string) string {
	s.Helper()
	_, o := s.postJSON("/v3/auth/authenticate", `{"name":"`+name+`","password":"`+password+`"}`)
	token, _ := o["token"].(string)
	if token == "" {
		s.Fatalf("no token: %v", o)
	}
	return token
}

func TestPasswordsAndTokensInJSON(t *testing.T) {
	s := startServer(t, withTestUsers())
	for _, c := range []struct{ name, password string }{
		{"patroni", "wrong"},
		{"nobody", "secret"},
		{"pg1", ""},
		{"", ""},
	} {
		s.wantResponse("/v3/auth/authenticate", `{"name":"`+c.name+`","password":"`+c.password+`"}`, 400,
			`{"code":3,"message":"etcdserver: authentication failed, `+
				`invalid user ID or password","error":"etcdserver: authentication failed, `+
				`invalid user ID or password"}`)
	}
	token := s.fetchToken("patroni", "secret")
	leader := `{"key":"` + b64("/service/demo/leader") + `"}`
	for _, c := range []struct {
		token, path, body string
		status            int
		text              string
	}{
		// Older versions of Patroni request the member list before they have a token.
		{"", "/v3/cluster/member/list", `{}`, 200, "clientURLs"},
		{"", "/v3/kv/range", leader, 400, "etcdserver: user name is empty"},
		{"", "/v3/lease/grant", `{"TTL":30}`, 400, "etcdserver: user name is empty"},
		{"", "/v3/lease/keepalive", `{"ID":1}`, 400, "etcdserver: user name is empty"},
		{"", "/v3/watch", `{"create_request":` + leader + `}`, 400, "etcdserver: user name is empty"},
		{"nonsense", "/v3/kv/range", leader, 401, "etcdserver: invalid auth token"},
		{token + "x", "/v3/kv/range", leader, 401, "etcdserver: invalid auth token"},
		{token, "/v3/kv/range", leader, 200, "header"},
		{"Bearer " + token, "/v3/kv/range", leader, 200, "header"},
		{token, "/v3/kv/range", `{"key":"` + b64("/service/other/leader") + `"}`, 403, "etcdserver: permission denied"},
		{
			token,
			"/v3/watch",
			`{"create_request":{"key":"` + b64("/service/other/leader") + `"}}`,
			403,
			"etcdserver: permission denied",
		},
		{token, "/v3/kv/compaction", `{"revision":1}`, 403, "etcdserver: permission denied"},
		{token, "/v3/maintenance/transfer-leadership", `{"targetID":7}`, 403, "etcdserver: permission denied"},
		{token, "/v3/maintenance/alarm", `{}`, 200, "header"},
		{"", "/v3/maintenance/status", `{}`, 200, "version"},
	} {
		if code, text := s.postWithToken(c.token, c.path, c.body); code != c.status || !strings.Contains(text, c.text) {
			t.Errorf("%s %s with token %.12q: %d %s", c.path, c.body, c.token, code, text)
		}
	}
	var got struct {
		Error struct {
			GRPCCode int `json:"grpc_code"`
		} `json:"error"`
	}
	_, text := s.postWithToken("nonsense", "/v3/watch", `{"create_request":`+leader+`}`)
	if err := json.Unmarshal([]byte(text), &got); err != nil || got.Error.GRPCCode != 16 {
		t.Errorf("a watch with a bad token: %s", text)
	}
}

// A transaction needs the permissions for all its operations, in both branches and in nested
// transactions.
func TestRightsOfTransactions(t *testing.T) {
	s, ctx := startServer(t, withTestUsers()), ctxOf(t)
	c, viewer := s.newClient(withLogin("patroni", "secret")), s.newClient(withLogin("viewer", "look"))
	mine, theirs := "/service/demo/x", "/service/other/x"
	must.Get(c.Txn(ctx).If(clientv3.Compare(clientv3.Version(mine), "=", 0)).
		Then(clientv3.OpPut(mine, ""), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet(mine)}, nil)).Commit())(t)
	read := clientv3.OpGet(theirs)
	write := clientv3.OpPut(theirs, "")
	nest := func(op clientv3.Op) clientv3.Op {
		return clientv3.OpTxn(nil, nil, []clientv3.Op{op})
	}
	for name, txn := range map[string]clientv3.Txn{
		"compare":      c.Txn(ctx).If(clientv3.Compare(clientv3.Version(theirs), "=", 0)),
		"read":         c.Txn(ctx).Then(read),
		"else":         c.Txn(ctx).Else(write),
		"nested":       c.Txn(ctx).Then(nest(write)),
		"nested twice": c.Txn(ctx).Then(nest(nest(read))),
		"nested if": c.Txn(ctx).Then(clientv3.OpTxn(
			[]clientv3.Cmp{clientv3.Compare(clientv3.Version(theirs), "=", 0)}, nil, nil,
		)),
		"range":  c.Txn(ctx).Then(clientv3.OpGet("/service/", clientv3.WithPrefix())),
		"delete": c.Txn(ctx).Then(clientv3.OpDelete(mine, clientv3.WithFromKey())),
		"viewer": viewer.Txn(ctx).Then(clientv3.OpPut(mine, "")),
	} {
		if _, err := txn.Commit(); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("%s: %v", name, err)
		}
	}
	must.Get(viewer.Get(ctx, "/service/", clientv3.WithPrefix()))(t)
	wantError(viewer.Delete(ctx, mine))(t, rpctypes.ErrPermissionDenied)
	must.Get(c.Put(ctx, mine, "", clientv3.WithPrevKV()))(t)
}

// A user cannot revoke, renew or attach keys to another user's lease, because that could cause or
// prevent a failover.
func TestForeignLeasesAreOutOfReach(t *testing.T) {
	s, ctx := startServer(t, withTestUsers()), ctxOf(t)
	mine := s.newClient(withLogin("patroni", "secret"))
	other := s.newClient(withLogin("other", "secret2"))
	viewer := s.newClient(withLogin("viewer", "look"))
	l := must.Get(mine.Grant(ctx, 600))(t)
	must.Get(mine.Put(ctx, "/service/demo/leader", "pg1", clientv3.WithLease(l.ID)))(t)
	must.Get(mine.KeepAliveOnce(ctx, l.ID))(t)
	wantError(other.KeepAliveOnce(ctx, l.ID))(t, rpctypes.ErrPermissionDenied)
	wantError(viewer.KeepAliveOnce(ctx, l.ID))(t, rpctypes.ErrPermissionDenied)
	wantError(other.Revoke(ctx, l.ID))(t, rpctypes.ErrPermissionDenied)
	wantError(other.TimeToLive(ctx, l.ID, clientv3.WithAttachedKeys()))(t, rpctypes.ErrPermissionDenied)
	wantError(other.Put(ctx, "/service/other/x", "", clientv3.WithLease(l.ID)))(t, rpctypes.ErrPermissionDenied)
	must.Get(mine.Revoke(ctx, l.ID))(t)
}

func TestWatchNeedsTheRightToRead(t *testing.T) {
	s, ctx := startServer(t, withTestUsers()), ctxOf(t)
	c := s.newClient(withLogin("patroni", "secret"))
	ok := c.Watch(ctx, "/service/demo/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	nextWatchResponse(t, ok)
	forbidden := c.Watch(ctx, "/service/", clientv3.WithPrefix())
	if r := nextWatchResponse(t, forbidden); !r.Canceled || !strings.Contains(r.Err().Error(), "permission denied") {
		t.Fatalf("%+v %v", r, r.Err())
	}
	must.Get(c.Put(ctx, "/service/demo/a", ""))(t)
	if r := nextWatchResponse(t, ok); len(r.Events) != 1 {
		t.Fatalf("the refused watch has disturbed the other: %+v", r)
	}
	raw := s.rawWatch(ctx)
	raw.sendCreate(&pb.WatchCreateRequest{Key: []byte("/service/demo/a")})
	if r := raw.recv(); !r.Created || !r.Canceled || r.CancelReason != rpctypes.ErrGRPCUserEmpty.Error() {
		t.Fatal(r)
	}
}

// The common name of a certificate identifies the user, and no request header can replace it.
func TestCertificatesAreUsers(t *testing.T) {
	p := newTestCA(t)
	s, ctx := startServer(t, withTestUsers(), withTLS(p.serverTLSConfig(tls.VerifyClientCertIfGiven))), ctxOf(t)
	conf := func(certs ...tls.Certificate) *tls.Config { return &tls.Config{RootCAs: p.pool, Certificates: certs} }
	client := func(c *tls.Config) *clientv3.Client {
		return s.newClient(func(cfg *clientv3.Config) { cfg.TLS, cfg.Endpoints = c, []string{"https://" + s.addr} })
	}
	pg1 := client(conf(p.issueCert("pg1")))
	must.Get(pg1.Put(ctx, "/service/demo/x", ""))(t)
	wantError(pg1.Put(ctx, "/service/other/x", ""))(t, rpctypes.ErrPermissionDenied)
	ch := pg1.Watch(ctx, "/service/demo/", clientv3.WithPrefix(), clientv3.WithRev(2))
	if r := nextWatchResponse(t, ch); len(r.Events) != 1 {
		t.Fatalf("%+v", r)
	}
	l := must.Get(pg1.Grant(ctx, 600))(t)
	must.Get(pg1.KeepAliveOnce(ctx, l.ID))(t)
	wantError(client(conf(p.issueCert("stranger"))).Get(ctx, "/service/demo/x"))(t, rpctypes.ErrPermissionDenied)
	root := string(p.issueCert("root").Certificate[0])
	lie := metadata.AppendToOutgoingContext(ctx, "quorate-certificate-bin", root)
	wantError(client(conf()).Get(lie, "/service/demo/x"))(t, rpctypes.ErrUserEmpty)

	post := func(c *tls.Config, header string) int {
		t.Helper()
		tr := &http.Transport{TLSClientConfig: c}
		defer tr.CloseIdleConnections()
		res, _ := s.doHTTP(tr, "POST", "https://"+s.addr+"/v3/kv/range", `{"key":"`+b64("/service/demo/x")+`"}`, header,
			b64(root))
		return res.StatusCode
	}
	if code := post(conf(p.issueCert("pg1")), ""); code != 200 {
		t.Errorf("JSON with a certificate: %d", code)
	}
	if code := post(conf(p.issueCert("stranger")), ""); code != 403 {
		t.Errorf("a JSON request with the certificate of an unknown principal returned %d, want 403", code)
	}
	for _, header := range []string{
		"", "Grpc-Metadata-Quorate-Certificate-Bin", "Quorate-Certificate-Bin", "Grpcgateway-Quorate-Certificate-Bin",
	} {
		if code := post(conf(), header); code != 400 {
			t.Errorf("JSON without a certificate and with header %q: %d", header, code)
		}
	}
}

// A wrong password does not reveal whether the user exists.
func TestManyWrongPasswords(t *testing.T) {
	s := startServer(t, withTestUsers(), withTimeout(20*time.Second))
	ctx := ctxOf(t)
	auth := pb.NewAuthClient(s.dialGRPC())
	errs := make(chan error, 40)
	for i := range cap(errs) {
		go func() {
			_, err := auth.Authenticate(ctx, &pb.AuthenticateRequest{
				Name:     []string{"patroni", "nobody"}[i%2],
				Password: "wrong",
			})
			errs <- err
		}()
	}
	for range cap(errs) {
		if err := <-errs; status.Convert(err).Message() != "etcdserver: authentication failed, "+
			"invalid user ID or password" {
			t.Fatal(err)
		}
	}
	s.fetchToken("patroni", "secret")
}
