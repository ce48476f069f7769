package authn_test

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
)

type rig struct {
	t    *testing.T
	node *memlog.Node
	gate *authn.Authenticator
}

func newRig(t *testing.T, opts authn.Options) *rig {
	t.Helper()
	r := &rig{t: t, node: memlog.New()}
	opts.Node, opts.Log, opts.Cluster = r.node, slog.New(slog.DiscardHandler), "lab"
	r.gate = authn.New(opts)
	r.node.Must(r.t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	return r
}

// principal declares somebody with a token, which it returns.
func (r *rig) principal(name, role string, expires int64) string {
	r.t.Helper()
	text := access.FormatSecret(access.TokenPrefix, "id"+name, strings.Repeat("s", 40))
	r.node.Must(r.t, access.SetPrincipal{Principal: access.Principal{Name: name, Kind: access.KindUser, Roles: []access.Grant{{Role: role}}}, By: "test"})
	t := access.Token{CreatedBy: "test", ExpiresAt: expires}
	t.ID, t.Hash, _ = access.ParseSecret(access.TokenPrefix, text)
	r.node.Must(r.t, access.AddToken{Principal: name, Token: t})
	return text
}

// breakGlassCode declares one, and returns it.
func (r *rig) breakGlassCode() string {
	code := access.FormatSecret(access.BreakGlassPrefix, "g1", strings.Repeat("g", 40))
	id, hash, _ := access.ParseSecret(access.BreakGlassPrefix, code)
	r.node.Must(r.t, access.SetBreakGlassCodes{Codes: []access.BreakGlassCode{{ID: id, Hash: hash}}, By: "anna"})
	return code
}

// from is a request with a token, or a certificate, or nothing.
func from(address, token string, cert *x509.Certificate) *http.Request {
	req := httptest.NewRequest("GET", "/", nil)
	req.RemoteAddr = address + ":4711"
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if cert != nil {
		req.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}
	}
	return req
}

func certificate(name string, uris ...string) *x509.Certificate {
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	for _, text := range uris {
		u, _ := url.Parse(text) // those of these tests are right
		c.URIs = append(c.URIs, u)
	}
	return c
}

func TestIdentify(t *testing.T) {
	r := newRig(t, authn.Options{})
	if who, err := r.gate.Authenticate(from("10.0.0.1", "", nil)); err != nil || !who.AuthDisabled {
		t.Errorf("nobody is declared: %+v %v", who, err)
	}
	secured := from("10.0.0.1", "", nil)
	secured.TLS = &tls.ConnectionState{}
	if _, err := r.gate.Authenticate(secured); entry.ErrorCode(err) != "unauthenticated" {
		t.Errorf("nobody is declared, over TLS: %v", err)
	}
	anna := r.principal("anna", "admin", 0)
	late := r.principal("late", "viewer", 1)
	twice := from("10.0.0.1", anna, nil)
	twice.Header.Add("Authorization", "Bearer "+late)
	basic := from("10.0.0.1", "", nil)
	basic.SetBasicAuth("anna", anna)
	unverified := from("10.0.0.1", "", nil)
	unverified.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{certificate("anna")}}
	for name, tc := range map[string]struct {
		req  *http.Request
		want string // name, or the code of the error
	}{
		"token":                    {from("10.0.0.1", anna, nil), "anna"},
		"nothing":                  {from("10.0.0.1", "", nil), "unauthenticated"},
		"wrong secret":             {from("10.0.0.1", anna[:len(anna)-1]+"x", nil), "unauthenticated"},
		"no secret":                {from("10.0.0.1", "qt_idanna_", nil), "unauthenticated"},
		"expired":                  {from("10.0.0.1", late, nil), "unauthenticated"},
		"two tokens":               {twice, "unauthenticated"},
		"basic":                    {basic, "unauthenticated"},
		"foreign token":            {from("10.0.0.1", "eyJhbGciOiJub25lIn0.e30.", nil), "unauthenticated"},
		"certificate":              {from("10.0.0.1", "", certificate("whatever", "quorate://lab/principal/anna")), "anna"},
		"of another cluster":       {from("10.0.0.1", "", certificate("anna", "quorate://other/principal/anna")), "unauthenticated"},
		"of a witness":             {from("10.0.0.1", "", certificate("w2", "quorate://lab/witness/w2")), "witness:w2"},
		"of something else":        {from("10.0.0.1", "", certificate("anna", "quorate://lab/robot/anna")), "unauthenticated"},
		"by the user's own CA":     {from("10.0.0.1", "", certificate("anna")), "anna"},
		"nobody we know":           {from("10.0.0.1", "", certificate("eve")), "unauthenticated"},
		"break-glass by name":      {from("10.0.0.1", "", certificate("break-glass")), "unauthenticated"},
		"unverified":               {unverified, "unauthenticated"},
		"wrong token, certificate": {from("10.0.0.1", "qt_x_y", certificate("anna")), "unauthenticated"},
	} {
		who, err := r.gate.Authenticate(tc.req)
		if got := who.Name; got != tc.want && string(entry.ErrorCode(err)) != tc.want || err != nil && who.Name != "" {
			t.Errorf("%s: %+v %v, want %s", name, who, err, tc.want)
		}
	}
	r.node.Must(r.t, access.RevokeToken{ID: "idanna", By: "test"})
	if _, err := r.gate.Authenticate(from("10.0.0.1", anna, nil)); entry.ErrorCode(err) != "unauthenticated" {
		t.Errorf("revoked: %v", err)
	}
}

// Ten thousand wrong logins are a few events with their exact number, although
// there is no quorum for a while; who was there before, who has a certificate and
// who breaks the glass gets in all the same.
func TestGuessing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, authn.Options{})
		anna := r.principal("anna", "admin", 0)
		glass := r.breakGlassCode()
		must.Get(r.gate.Authenticate(from("10.0.0.1", anna, nil)))(t)
		stop := must.Run(t, r.gate.Run)
		paused := 0
		for i := range 10000 {
			r.node.SetIsolated(i >= 3000 && i < 7000)
			_, err := r.gate.Authenticate(from([]string{"10.0.0.1", "10.0.0.9"}[i%2], fmt.Sprintf("qt_idanna_guess%d", i), nil))
			if entry.ErrorCode(err) == "exhausted" {
				paused++
			} else if entry.ErrorCode(err) != "unauthenticated" {
				t.Fatalf("guess %d: %v", i, err)
			}
			time.Sleep(time.Millisecond)
		}
		if _, err := r.gate.Authenticate(from("10.0.0.1", anna, nil)); err != nil {
			t.Errorf("the guesser's neighbour is locked out: %v", err)
		}
		if _, err := r.gate.Authenticate(from("10.0.0.9", "", certificate("anna"))); err != nil {
			t.Errorf("a certificate is locked out: %v", err)
		}
		if _, err := r.gate.Authenticate(from("10.0.0.9", anna+"x", nil)); paused < 9000 || entry.ErrorCode(err) != "exhausted" {
			t.Errorf("the guessers are not slowed down: %d of 10000 guesses, then %v", paused, err)
		}
		for _, address := range []string{"10.0.0.9", "10.0.0.20"} {
			if _, err := r.gate.Authenticate(from(address, anna, nil)); err != nil {
				t.Errorf("whoever has the right token is locked out at %s, by those who guess it: %v", address, err)
			}
		}
		if _, _, _, err := r.gate.UseBreakGlassCode(t.Context(), glass, "anna", "locked out", "10.0.0.9:1"); err != nil {
			t.Errorf("the glass does not break: %v", err)
		}
		stop()
		events, total := 0, 0
		for _, ev := range r.node.State().Events(0) {
			if ev.Kind == "login-failed" {
				var n int
				if _, err := fmt.Sscanf(ev.Text(), "w1 refused %d login", &n); err != nil {
					t.Errorf("%s: %v", ev.Text(), err)
				}
				events, total = events+1, total+n
			}
		}
		if total != 10001 || events > 10 {
			t.Errorf("%d events tell of %d wrong logins", events, total)
		}
		t.Logf("%d events, %d guesses were not looked at", events, paused)
	})
}

func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, authn.Options{RateLimit: 10, Burst: 20})
		anna, bob := access.Caller{Name: "anna"}, access.Caller{Name: "bob"}
		passed := 0
		for range 100 {
			if err := r.gate.CheckRateLimit(anna, "10.0.0.1", ""); err == nil {
				passed++
			} else if entry.ErrorCode(err) != "exhausted" {
				t.Fatal(err)
			}
		}
		if passed != 20 {
			t.Errorf("%d passed at once", passed)
		}
		if err := r.gate.CheckRateLimit(bob, "10.0.0.1", ""); err != nil {
			t.Errorf("another principal: %v", err)
		}
		for _, node := range []string{"10.0.0.1", "10.0.0.2"} {
			for i := range 21 {
				if err := r.gate.CheckRateLimit(anna, node, "fence"); (err == nil) != (i < 20) {
					t.Errorf("order %d from %s: %v", i, node, err)
				}
			}
		}
		time.Sleep(time.Second)
		if err := r.gate.CheckRateLimit(anna, "10.0.0.1", ""); err != nil {
			t.Errorf("a second later: %v", err)
		}
	})
}

func TestBreakGlassWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, authn.Options{})
		r.principal("anna", "admin", 0)
		glass := r.breakGlassCode()
		r.node.SetIsolated(true)
		token, _, readOnly, err := r.gate.UseBreakGlassCode(t.Context(), glass, "anna", "all is dark", "10.0.0.1:1")
		if err != nil || !readOnly {
			t.Fatalf("%v %v", readOnly, err)
		}
		may := func(p access.Permission) bool {
			t.Helper()
			who, err := r.gate.Authenticate(from("10.0.0.1", token, nil))
			return err == nil && r.node.State().Authorize(who, p, access.Target{}).Allowed
		}
		if !may(access.PermissionRead) || may(access.PermissionConfigure) {
			t.Error("without a quorum the session is for reading")
		}
		if _, _, _, err := r.gate.UseBreakGlassCode(t.Context(), glass, "eve", "again", "10.0.0.1:1"); entry.ErrorCode(err) != "unauthenticated" {
			t.Errorf("the code opens twice: %v", err)
		}
		r.node.SetIsolated(false)
		must.Run(t, r.gate.Run)
		time.Sleep(10 * time.Second)
		if !may(access.PermissionConfigure) || len(r.node.State().BreakGlassCodes()) != 0 {
			t.Error("with a quorum the code is used up, and the session may do everything")
		}
		time.Sleep(time.Hour)
		if may(access.PermissionRead) {
			t.Error("the session does not end")
		}
	})
}

// After a start without a majority the state is empty: nobody gets in, and only our own learn why.
func TestNobodyIsKnownYet(t *testing.T) {
	empty := memlog.New()
	empty.SetIsolated(true)
	gate := authn.New(authn.Options{Node: empty, Log: slog.New(slog.DiscardHandler), Cluster: "lab", IsStale: func() bool { return true }, NoQuorumReason: func() string { return "waits for w2" }})
	for cluster, told := range map[string]bool{"lab": true, "other": false} {
		_, err := gate.AuthenticateCertificate(certificate("admin", "quorate://"+cluster+"/principal/admin"), "10.0.0.1")
		if err == nil || strings.Contains(err.Error(), "waits for w2") != told || (entry.ErrorCode(err) == entry.CodeNoQuorum) != told {
			t.Errorf("%s: %v", cluster, err)
		}
	}
}
