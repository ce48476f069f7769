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

// principals is a state with an admin and the configured cluster demo, behind the real gate.
type principals struct {
	*etcdapi.PrincipalAuthenticator
	t    *testing.T
	node *memlog.Node
}

func newPrincipals(t *testing.T) *principals {
	node := memlog.New()
	node.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	node.SetUpPatroni(t, "off")
	gate := authn.New(authn.Options{Node: node, Log: slog.New(slog.DiscardHandler)})
	p := &principals{&etcdapi.PrincipalAuthenticator{Authn: gate, State: node.State}, t, node}
	p.add("root", "admin")
	return p
}

func (p *principals) serve(s *etcdapi.Server) {
	s.Authenticator = p.PrincipalAuthenticator
	s.State = p.node.State
}

// add creates a principal with one role, and returns a token that has the narrower roles, if any.
func (p *principals) add(name, role string, narrower ...access.Grant) string {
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
		token := p.add("vip", reader.String())
		s := start(t, p.serve)
		for _, token := range []string{token, p.add("patroni", "cluster:"+cluster, reader)} {
			try := func(call, key string, want int) {
				t.Helper()
				code, text := s.call(token, "/v3/"+call, fmt.Sprintf(`{"ID":1,"TTL":60,"key":%q}`, b64(key)))
				must.Equal(t, code, want, call, key, text)
			}
			try("kv/range", own, 200)
			try("kv/range", "/service/other/leader", 403)
			for _, call := range []string{"kv/put", "kv/deleterange", "lease/grant", "lease/revoke", "lease/keepalive"} {
				try(call, own, 403)
			}
		}

		c := must.Get(clientv3.New(clientv3.Config{Endpoints: []string{s.addr}, Username: "vip", Password: token}))(t)
		must.Equal(t, next(t, c.Watch(ctxOf(t), own, clientv3.WithCreatedNotify())).Created, true)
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
	greedy, other := p.add("greedy", "cluster:greedy"), p.add("other", "cluster:other")
	s := start(t, p.serve)
	put := func(token, key, value string) int {
		code, _ := s.call(token, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, b64(key), b64(value)))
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
