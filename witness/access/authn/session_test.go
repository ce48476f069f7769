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

// pair is w1 and w2 of one log, with their data key, and anna's token.
type pair struct {
	*rig
	other *rig
	keys  *seal.KeyManager
	anna  string
}

func newPair(t *testing.T, opts authn.Options) *pair {
	log, p := slog.New(slog.DiscardHandler), &pair{}
	node := memlog.New("w1", "w2")
	node.Must(t, entry.Bootstrap{ClusterID: 1, Level: entry.MaxFeatureLevel})
	start := func(n *memlog.Node) *rig {
		p.keys = must.Get(seal.Open(t.TempDir(), n, log))(t)
		opts.Node, opts.Log, opts.Cluster, opts.Sealer = n, log, "lab", p.keys
		r := &rig{t, n, authn.New(opts)}
		must.Run(t, p.keys.Run)
		must.Run(t, r.gate.Run)
		return r
	}
	p.other, p.rig = start(node.Witness("w2")), start(node)
	node.WaitForState(t, "the data key", func(s *witness.State) bool { return s.WrappedKey(1, "w2") != "" })
	p.principal("root", "admin", 0)
	p.anna = p.principal("anna", "operator", 0)
	return p
}

// holding is a request of a browser that was given these headers.
func holding(h http.Header) *http.Request {
	req := from("10.0.0.1", "", nil)
	for _, c := range (&http.Response{Header: h}).Cookies() {
		req.AddCookie(c)
	}
	return req
}

func (r *rig) signIn(token string) *http.Request {
	r.t.Helper()
	time.Sleep(time.Millisecond) // in a bubble time stands still, and sessions are told apart by it
	h := http.Header{}
	must.Get(r.gate.SignIn(h, holding(nil), token))(r.t)
	return holding(h)
}

func (r *rig) may(req *http.Request, p access.Permission) bool {
	who, err := r.gate.Authenticate(req)
	return err == nil && r.node.State().Authorize(who, p, access.Target{}).Allowed
}

func TestSessionEnds(t *testing.T) {
	change := func(edit func(*access.Principal)) func(*pair, *http.Request) {
		return func(p *pair, _ *http.Request) {
			anna := *p.node.State().Principal("anna")
			edit(&anna)
			p.node.Must(p.t, access.SetPrincipal{Principal: anna, BaseVersion: anna.Version})
		}
	}
	for name, end := range map[string]func(*pair, *http.Request){
		"signed out":    func(p *pair, req *http.Request) { p.gate.SignOut(http.Header{}, req) },
		"token revoked": func(p *pair, _ *http.Request) { p.node.Must(p.t, access.RevokeToken{ID: "idanna"}) },
		"dropped":       func(p *pair, _ *http.Request) { p.node.Must(p.t, access.RemovePrincipal{Name: "anna"}) },
		"disabled":      change(func(anna *access.Principal) { anna.Disabled = true }),
		"another role":  change(func(anna *access.Principal) { anna.Roles = []access.Grant{{Role: "viewer"}} }),
		"too old":       func(*pair, *http.Request) { time.Sleep(access.MaxSessionAge) },
		"new data key":  func(p *pair, _ *http.Request) { must.Get(p.keys.Rotate(p.t.Context(), "root"))(p.t) },
		"restored": func(p *pair, _ *http.Request) {
			p.node.Must(p.t, witness.Restore{ClusterID: 2, Level: entry.MaxFeatureLevel, LostWitnesses: []string{}})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPair(t, authn.Options{})
			req := p.signIn(p.anna)
			p.node.SetLeader("w2")
			if !p.may(req, access.PermissionSwitchover) || !p.other.may(req, access.PermissionSwitchover) || p.may(req, access.PermissionConfigure) {
				t.Fatal("the session is not anna's at both witnesses")
			}
			if end(p, req); p.may(req, access.PermissionSwitchover) || p.other.may(req, access.PermissionSwitchover) {
				t.Errorf("%s: the session goes on", name)
			}
		})
	}
}

func TestSessionEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPair(t, authn.Options{}), http.Header{}
		who := must.Get(p.gate.SignInWithBreakGlass(h, holding(nil), p.breakGlassCode(), "bob", "all is dark"))(t)
		must.Equal(t, who.AuthMethod+" "+who.BreakGlassUser, "break-glass bob")
		for _, req := range []*http.Request{p.signIn(p.principal("guest", "viewer", time.Now().Add(time.Minute).UnixMilli())), holding(h)} {
			must.Equal(t, p.other.may(req, access.PermissionRead), true)
			time.Sleep(16 * time.Minute)
			must.Equal(t, p.other.may(req, access.PermissionRead), false)
		}
	})
}

func TestSessionsWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, h := newPair(t, authn.Options{}), http.Header{}
		before, code := p.signIn(p.anna), p.breakGlassCode()
		p.node.SetIsolated(true)
		during := p.signIn(p.anna)
		must.Get(p.gate.SignInWithBreakGlass(h, holding(nil), code, "bob", "all is dark"))(t)
		must.Equal(t, p.may(before, access.PermissionRead) && p.may(during, access.PermissionRead) && p.may(holding(h), access.PermissionRead), true)
		must.Equal(t, p.may(holding(h), access.PermissionConfigure), false)
		p.gate.SignOut(http.Header{}, before)
		time.Sleep(time.Minute)
		must.Equal(t, p.may(before, access.PermissionRead), false, "signed out here")
		p.node.SetIsolated(false)
		time.Sleep(time.Minute)
		must.Equal(t, p.may(before, access.PermissionRead) || p.other.may(before, access.PermissionRead), false, "and there, with a quorum")
		must.Equal(t, p.other.may(during, access.PermissionRead) && p.other.may(holding(h), access.PermissionConfigure), true)
	})
}

// Who goes in and out in a loop fills neither log nor state, gets no session back, and ends nobody else's.
func TestSigningOutInALoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, authn.Options{})
		bob, ended := p.signIn(p.principal("bob", "viewer", 0)), []*http.Request{}
		for range 500 {
			ended = append(ended, p.signIn(p.anna))
			p.gate.SignOut(http.Header{}, ended[len(ended)-1])
		}
		time.Sleep(time.Minute)
		for _, req := range ended {
			must.Equal(t, p.other.may(req, access.PermissionRead), false)
		}
		must.Equal(t, p.other.may(bob, access.PermissionRead) && p.other.may(p.signIn(p.anna), access.PermissionRead), true)
		must.Equal(t, len(memlog.Commands[access.SignOut](p.node)), 11)
		kept := func() []access.SignOut {
			_, _, _, _, all := must.Get(witness.Unmarshal(must.Get(p.node.State().Marshal())(t)))(t).Directory.Save()
			return all
		}
		must.Equal(t, len(kept()[0].SessionStarts), 32)
		time.Sleep(25 * time.Hour)
		p.gate.SignOut(http.Header{}, p.signIn(p.principal("carl", "viewer", 0)))
		must.Equal(t, len(kept()), 1, "anna's are forgotten")
	})
}

// Whoever has kept an old cookie may be nobody by now.
func TestAnEndedSessionWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, authn.Options{})
		out, old := p.signIn(p.anna), p.signIn(p.anna)
		p.gate.SignOut(http.Header{}, out)
		p.other.gate.SignOut(http.Header{}, out)
		time.Sleep(access.MaxSessionAge)
		p.gate.SignOut(http.Header{}, old)
		must.Equal(t, len(memlog.Commands[access.SignOut](p.node)), 1)
	})
}

func TestCookie(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, authn.Options{AdvertiseURL: "https://proxy.example"})
		plain, secured, proxied := holding(nil), holding(nil), holding(nil)
		secured.TLS, proxied.Host = &tls.ConnectionState{}, "proxy.example"
		for req, secure := range map[*http.Request]bool{plain: false, secured: true, proxied: true} {
			h := http.Header{}
			must.Get(p.gate.SignIn(h, req, p.anna))(t)
			c := must.Get(http.ParseSetCookie(h.Get("Set-Cookie")))(t)
			if !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Secure != secure || strings.HasPrefix(c.Name, "__Host-") != secure || strings.Contains(c.Value, p.anna) {
				t.Errorf("%s", c)
			}
		}
		both := p.signIn(p.anna)
		both.Header.Set("Authorization", "Bearer qt_x_y")
		must.Equal(t, p.may(both, access.PermissionRead), false, "a wrong token beside a session")
		_, err := p.gate.SignIn(http.Header{}, plain, p.anna+"x")
		must.Equal(t, entry.ErrorCode(err), entry.CodeUnknown)
		time.Sleep(time.Minute)
		told := ""
		for _, ev := range p.node.State().Events(0) {
			told += ev.Text() + "\n"
		}
		must.Contain(t, told, "refused 1 login", "idanna")
	})
}

// follower applies an entry a second after the leader has answered.
type follower struct{ *memlog.Node }

func (f follower) Propose(_ context.Context, cmd entry.Command) (witness.Result, error) {
	time.AfterFunc(time.Second, func() { _, _ = f.Apply(cmd) })
	return witness.Result{Index: f.State().Index + 1}, nil
}

func TestBreakGlassAtAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPair(t, authn.Options{})
		gate := authn.New(authn.Options{Node: follower{p.node}, Log: slog.New(slog.DiscardHandler), Sealer: p.keys})
		must.Get(gate.SignInWithBreakGlass(http.Header{}, holding(nil), p.breakGlassCode(), "bob", "all is dark"))(t)
	})
}
