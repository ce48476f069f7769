package authn_test

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/access/authn"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/secret/seal"
)

// witnessPair holds the witnesses w1 and w2, which share a log and a data key, and the token of the
// user anna.
type witnessPair struct {
	*fixture
	other *fixture
	keys  *seal.KeyManager
	anna  string
}

func newWitnessPair(t *testing.T, opts authn.Options) *witnessPair {
	log, p := slog.New(slog.DiscardHandler), &witnessPair{}
	node := memlog.New("w1", "w2")
	node.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	start := func(n *memlog.Node) *fixture {
		p.keys = must.Get(seal.Open(t.TempDir(), n, log))(t)
		opts.Node = n
		opts.Log = log
		opts.Cluster = "lab"
		opts.Sealer = p.keys
		r := &fixture{t, n, authn.New(opts)}
		must.Run(t, p.keys.Run)
		must.Run(t, r.auth.Run)
		return r
	}
	p.other, p.fixture = start(node.Witness("w2")), start(node)
	node.WaitForState(t, "the data key", func(s *witness.State) bool { return s.WrappedKey(1, "w2") != "" })
	p.addUserWithToken("root", "admin", 0)
	p.anna = p.addUserWithToken("anna", "operator", 0)
	return p
}

// newRequestWithCookies returns the request of a browser that has received the Set-Cookie headers
// in h.
func newRequestWithCookies(h http.Header) *http.Request {
	req := newRequestFrom("10.0.0.1", "", nil)
	for _, c := range (&http.Response{Header: h}).Cookies() {
		req.AddCookie(c)
	}
	return req
}

// signIn starts a session with a token, and returns a request that carries the session cookie.
func (r *fixture) signIn(token string) *http.Request {
	r.t.Helper()
	// Sessions are identified by their start time, and time stands still in a synctest bubble.
	time.Sleep(time.Millisecond)
	h := http.Header{}
	must.Get(r.auth.SignIn(h, newRequestWithCookies(nil), token))(r.t)
	return newRequestWithCookies(h)
}

// isAllowed reports whether a request is authenticated and has an unscoped permission.
func (r *fixture) isAllowed(req *http.Request, p access.Permission) bool {
	caller, err := r.auth.Authenticate(req)
	return err == nil && r.node.State().Authorize(caller, p, access.Target{}).Allowed
}

// TestSessionEnds checks that each of these events takes a session's permission away on both
// witnesses.
func TestSessionEnds(t *testing.T) {
	change := func(edit func(*access.Principal)) func(*witnessPair, *http.Request) {
		return func(p *witnessPair, _ *http.Request) {
			anna := *p.node.State().Principal("anna")
			edit(&anna)
			p.node.Must(p.t, access.SetPrincipal{Principal: anna, BaseVersion: anna.Version})
		}
	}
	for name, end := range map[string]func(*witnessPair, *http.Request){
		"signed out":    func(p *witnessPair, req *http.Request) { p.auth.SignOut(http.Header{}, req) },
		"token revoked": func(p *witnessPair, _ *http.Request) { p.node.Must(p.t, access.RevokeToken{ID: "idanna"}) },
		"dropped": func(p *witnessPair, _ *http.Request) {
			p.node.Must(p.t, access.RemovePrincipal{Name: "anna"})
		},
		"disabled":     change(func(anna *access.Principal) { anna.Disabled = true }),
		"another role": change(func(anna *access.Principal) { anna.Roles = []access.Grant{{Role: "viewer"}} }),
		"too old":      func(*witnessPair, *http.Request) { time.Sleep(access.MaxSessionAge) },
		"new data key": func(p *witnessPair, _ *http.Request) { must.Get(p.keys.Rotate(p.t.Context(), "root"))(p.t) },
		"restored": func(p *witnessPair, _ *http.Request) {
			p.node.Must(p.t, witness.Restore{
				ClusterID:     2,
				FeatureLevel:  entry.MaxFeatureLevel,
				LostWitnesses: []string{},
			})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newWitnessPair(t, authn.Options{})
			req := p.signIn(p.anna)
			p.node.SetLeader("w2")
			worksOnBoth := p.isAllowed(req, access.PermissionSwitchover) &&
				p.other.isAllowed(req, access.PermissionSwitchover)
			if !worksOnBoth || p.isAllowed(req, access.PermissionConfigure) {
				t.Fatal("the session is not anna's at both witnesses")
			}
			if end(p, req); p.isAllowed(req, access.PermissionSwitchover) ||
				p.other.isAllowed(req, access.PermissionSwitchover) {
				t.Errorf("%s: the session goes on", name)
			}
		})
	}
}

func TestSessionEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newWitnessPair(t, authn.Options{}), http.Header{}
		caller := must.Get(p.auth.SignInWithBreakGlass(h, newRequestWithCookies(nil), p.addBreakGlassCode(), "bob",
			"all is dark"))(t)
		must.Equal(t, caller.AuthMethod+" "+caller.BreakGlassUser, "break-glass bob")
		guestToken := p.addUserWithToken("guest", "viewer", time.Now().Add(time.Minute).UnixMilli())
		for _, req := range []*http.Request{p.signIn(guestToken), newRequestWithCookies(h)} {
			must.Equal(t, p.other.isAllowed(req, access.PermissionRead), true)
			time.Sleep(16 * time.Minute)
			must.Equal(t, p.other.isAllowed(req, access.PermissionRead), false)
		}
	})
}

// TestSessionsWithoutQuorum checks that signing in and out works on an isolated witness, and takes
// effect on the other witness when the quorum returns.
func TestSessionsWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newWitnessPair(t, authn.Options{}), http.Header{}
		before, code := p.signIn(p.anna), p.addBreakGlassCode()
		p.node.SetIsolated(true)
		during := p.signIn(p.anna)
		must.Get(p.auth.SignInWithBreakGlass(h, newRequestWithCookies(nil), code, "bob", "all is dark"))(t)
		tokenSessionsWork := p.isAllowed(before, access.PermissionRead) && p.isAllowed(during, access.PermissionRead)
		must.Equal(t, tokenSessionsWork && p.isAllowed(newRequestWithCookies(h), access.PermissionRead), true)
		must.Equal(t, p.isAllowed(newRequestWithCookies(h), access.PermissionConfigure), false)
		p.auth.SignOut(http.Header{}, before)
		time.Sleep(time.Minute)
		must.Equal(t, p.isAllowed(before, access.PermissionRead), false, "signed out here")
		p.node.SetIsolated(false)
		time.Sleep(time.Minute)
		worksAnywhere := p.isAllowed(before, access.PermissionRead) || p.other.isAllowed(before, access.PermissionRead)
		must.Equal(t, worksAnywhere, false, "and there, with a quorum")
		worksOnOther := p.other.isAllowed(during, access.PermissionRead)
		must.Equal(t, worksOnOther && p.other.isAllowed(newRequestWithCookies(h), access.PermissionConfigure), true)
	})
}

// TestRepeatedSignOutDoesNotFillTheLog checks that a client that signs in and out in a loop fills
// neither the log nor the state, revives no session, and does not end the sessions of other users.
func TestRepeatedSignOutDoesNotFillTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessPair(t, authn.Options{})
		bob, ended := p.signIn(p.addUserWithToken("bob", "viewer", 0)), []*http.Request{}
		for range 500 {
			ended = append(ended, p.signIn(p.anna))
			p.auth.SignOut(http.Header{}, ended[len(ended)-1])
		}
		time.Sleep(time.Minute)
		for _, req := range ended {
			must.Equal(t, p.other.isAllowed(req, access.PermissionRead), false)
		}
		must.Equal(t,
			p.other.isAllowed(bob, access.PermissionRead) && p.other.isAllowed(p.signIn(p.anna), access.PermissionRead),
			true)
		must.Equal(t, len(memlog.Commands[access.SignOut](p.node)), 11)
		kept := func() []access.SignOut {
			_, _, _, _, all := must.Get(witness.Unmarshal(must.Get(p.node.State().Marshal())(t)))(t).Directory.Save()
			return all
		}
		must.Equal(t, len(kept()[0].SessionStarts), 32)
		time.Sleep(25 * time.Hour)
		p.auth.SignOut(http.Header{}, p.signIn(p.addUserWithToken("carl", "viewer", 0)))
		must.Equal(t, len(kept()), 1, "anna's are forgotten")
	})
}

// TestAnEndedSessionWritesNothing checks that signing out of an ended session writes nothing to the
// log, because the holder of an old cookie may no longer have access.
func TestAnEndedSessionWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessPair(t, authn.Options{})
		out, old := p.signIn(p.anna), p.signIn(p.anna)
		p.auth.SignOut(http.Header{}, out)
		p.other.auth.SignOut(http.Header{}, out)
		time.Sleep(access.MaxSessionAge)
		p.auth.SignOut(http.Header{}, old)
		must.Equal(t, len(memlog.Commands[access.SignOut](p.node)), 1)
	})
}

// TestCookie checks the attributes of the session cookie, and that invalid tokens are rejected and
// reported.
func TestCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessPair(t, authn.Options{AdvertiseURL: "https://proxy.example"})
		plain, secured, proxied := newRequestWithCookies(nil), newRequestWithCookies(nil), newRequestWithCookies(nil)
		secured.TLS, proxied.Host = &tls.ConnectionState{}, "proxy.example"
		for req, secure := range map[*http.Request]bool{plain: false, secured: true, proxied: true} {
			h := http.Header{}
			must.Get(p.auth.SignIn(h, req, p.anna))(t)
			c := must.Get(http.ParseSetCookie(h.Get("Set-Cookie")))(t)
			isProtected := c.HttpOnly && c.SameSite == http.SameSiteStrictMode
			matchesScheme := c.Secure == secure && strings.HasPrefix(c.Name, "__Host-") == secure
			if !isProtected || !matchesScheme || strings.Contains(c.Value, p.anna) {
				t.Errorf("%s", c)
			}
		}
		both := p.signIn(p.anna)
		both.Header.Set("Authorization", "Bearer qt_x_y")
		must.Equal(t, p.isAllowed(both, access.PermissionRead), false, "a wrong token together with a session")
		_, err := p.auth.SignIn(http.Header{}, plain, p.anna+"x")
		must.Equal(t, entry.ErrorCode(err), entry.CodeUnauthenticated)
		time.Sleep(time.Minute)
		told := ""
		for _, ev := range p.node.State().Events(0) {
			told += ev.Text() + "\n"
		}
		must.Contain(t, told, "refused 1 login", "idanna")
	})
}

// follower is a node that applies an entry one second after Propose has returned.
type follower struct{ *memlog.Node }

func (f follower) Propose(_ context.Context, cmd entry.Command) (witness.Result, error) {
	time.AfterFunc(time.Second, func() { _, _ = f.Apply(cmd) })
	return witness.Result{Index: f.State().Index + 1}, nil
}

// TestBreakGlassAtAFollower checks that a break-glass sign-in waits until the follower has applied
// the use of the code.
func TestBreakGlassAtAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWitnessPair(t, authn.Options{})
		gate := authn.New(authn.Options{Node: follower{p.node}, Log: slog.New(slog.DiscardHandler), Sealer: p.keys})
		must.Get(gate.SignInWithBreakGlass(http.Header{}, newRequestWithCookies(nil), p.addBreakGlassCode(), "bob",
			"all is dark"))(t)
	})
}
