package authn

import (
	"log/slog"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/secret/seal"
)

// FuzzBrowser checks that no forged cookie authenticates a caller, and that no redirect after a
// sign-in leaves the web UI.
func FuzzBrowser(f *testing.F) {
	for _, to := range []string{
		"#/clusters/shop", "//evil.example", "/\\evil.example", "https://evil.example", "#/\r\nSet-Cookie: a=b", "",
	} {
		f.Add("quorate-session-lab="+entry.SealedPrefix+"1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA; "+
			"quorate-sign-in-lab=s.%23/", "state="+hashBase64("state s")+"&code=x", to)
	}
	node, log := memlog.New(), slog.New(slog.DiscardHandler)
	node.Must(f, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel}, access.SetPrincipal{
		Principal: access.Principal{Name: "anna", Kind: access.KindUser, Roles: []access.Grant{{Role: "admin"}}},
	})
	keys := must.Get(seal.Open(f.TempDir(), node, log))(f)
	must.Run(f, keys.Run)
	node.WaitForState(f, "the data key", func(s *witness.State) bool { return s.DataKeyVersion() != 0 })
	down := must.Get(NewProvider(ProviderConfig{Issuer: "http://127.0.0.1:1", ClientID: "quorate"}, nil))(f)
	g := New(Options{Node: node, Log: log, Cluster: "lab", Sealer: keys, OIDC: down})
	f.Fuzz(func(t *testing.T, cookie, query, to string) {
		r := httptest.NewRequest("GET", "/", nil)
		r.Header["Cookie"], r.URL.RawQuery = []string{cookie}, query
		_, err := g.FinishOIDCSignIn(httptest.NewRecorder().Header(), r)
		if caller, unknown := g.Authenticate(r); err == nil || unknown == nil {
			t.Errorf("let in: %+v", caller)
		}
		if before, _, _ := strings.Cut(webUILocation(to), "#"); before != "/" ||
			strings.ContainsAny(webUILocation(to), "\r\n\t ") {
			t.Errorf("%q leads to %s", to, url.PathEscape(webUILocation(to)))
		}
	})
}
