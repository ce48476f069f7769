package etcdapi_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/etcdapi"
)

// principalFixture is a state with an admin and the configured cluster demo, behind the real
// authenticator.
type principalFixture struct {
	*etcdapi.PrincipalAuthenticator
	t    *testing.T
	node *memlog.Node
}

func newPrincipals(t *testing.T) *principalFixture {
	node := memlog.New()
	node.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	node.SetUpPatroni(t, "off")
	gate := authn.New(authn.Options{Node: node, Log: slog.New(slog.DiscardHandler)})
	p := &principalFixture{&etcdapi.PrincipalAuthenticator{Authn: gate, State: node.State}, t, node}
	p.addPrincipal("root", "admin")
	return p
}

func (p *principalFixture) configureServer(s *etcdapi.Server) {
	s.Authenticator = p.PrincipalAuthenticator
	s.State = p.node.State
}

// addPrincipal creates a principal with one role and returns its token. If narrower roles are
// given, the token is limited to them.
func (p *principalFixture) addPrincipal(name, role string, narrower ...access.Grant) string {
	text := access.FormatSecret(access.TokenPrefix, name, strings.Repeat("s", 40))
	token := access.Token{Roles: narrower}
	token.ID, token.Hash, _ = access.ParseSecret(access.TokenPrefix, text)
	roles := []access.Grant{must.Get(access.ParseGrant(role))(p.t)}
	principal := access.Principal{Name: name, Kind: access.KindServiceAccount, Roles: roles}
	p.node.Must(p.t, access.SetPrincipal{Principal: principal, Token: &token})
	return text
}

func TestEtcdReaderOnlyReadsItsCluster(t *testing.T) {
	for _, cluster := range []string{"demo", "unconfigured"} {
		p := newPrincipals(t)
		reader := access.Grant{Role: access.RoleEtcdReader, Cluster: cluster}
		own := "/service/" + cluster + "/leader"
		token := p.addPrincipal("vip", reader.String())
		s := startServer(t, p.configureServer)
		for _, token := range []string{token, p.addPrincipal("patroni", "cluster:"+cluster, reader)} {
			try := func(call, key string, want int) {
				t.Helper()
				code, text := s.postWithToken(token, "/v3/"+call, fmt.Sprintf(`{"ID":1,"TTL":60,"key":%q}`, b64(key)))
				must.Equal(t, code, want, call, key, text)
			}
			try("kv/range", own, 200)
			try("kv/range", "/service/other/leader", 403)
			for _, call := range []string{
				"kv/put", "kv/deleterange", "lease/grant", "lease/revoke", "lease/keepalive",
			} {
				try(call, own, 403)
			}
		}

		c := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{s.addr}, Username: "vip", Password: token}))(t)
		must.Equal(t, nextWatchResponse(t, c.Watch(ctxOf(t), own, clientv3.WithCreatedNotify())).Created, true)
		must.NoError(t, c.Close())

		_, user, err := p.UserByCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: "vip"}}, "10.0.0.1")
		want := []etcdapi.KeyPermission{{Prefix: "/service/" + cluster + "/", Read: true}}
		if err != nil || user.Admin || !slices.Equal(user.Permissions, want) {
			t.Errorf("with a certificate: %+v, %v", user, err)
		}
	}
	if _, err := access.ParseGrant(access.RoleEtcdReader); err == nil {
		t.Error("the role was accepted without a cluster")
	}
}

func TestUnconfiguredClusterCannotFillTheSharedQuota(t *testing.T) {
	p := newPrincipals(t)
	greedy, other := p.addPrincipal("greedy", "cluster:greedy"), p.addPrincipal("other", "cluster:other")
	s := startServer(t, p.configureServer)
	put := func(token, key, value string) int {
		code, _ := s.postWithToken(token, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, b64(key), b64(value)))
		return code
	}
	root := access.FormatSecret(access.TokenPrefix, "root", strings.Repeat("s", 40))
	for _, key := range []string{"a", "b"} { // The admin has no rate limit.
		must.Equal(t, put(root, "/service/greedy/"+key, strings.Repeat("x", 1<<20)), 200)
	}
	must.Equal(t, put(greedy, "/service/greedy/c", "x"), 429)
	must.Equal(t, put(other, "/service/other/c", "x"), 200)
	must.Equal(t, put(greedy, "/service/greedy/a", "smaller"), 200)
	must.Equal(t, put(greedy, "/service/greedy/c", "x"), 200)
}
