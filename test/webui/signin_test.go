//go:build integration

package webui

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const providerIP = "10.0.8.1"

// startProvider starts oidc-provider for the witnesses of lab.Init, and returns the file with the certificate of its authority.
func startProvider(t *testing.T, l *lab.Lab) (ca string) {
	dir, on := filepath.Join(l.DataDir(), "provider"), l.AddRoutedHost(t, "provider", providerIP)
	must.NoError(t, os.CopyFS(dir, os.DirFS("testdata/provider")))
	must.Get(lab.LocalHost(t).Exec(t.Context(), lab.Command{Dir: dir, Env: os.Environ(), Argv: strings.Fields("npm ci --prefer-offline --ignore-scripts --no-audit --no-fund")}))(t)
	authority, key, files := must.Get(pki.NewCA("company", time.Hour, time.Now()))(t), must.Get(pki.NewKey())(t), pki.NodeFiles(dir)
	must.NoError(t, pki.WriteIdentity(files, authority.Cert, must.Get(authority.SignWitness("login", []string{providerIP}, key.Public(), time.Hour, time.Now()))(t), key))
	argv := []string{"node", "provider.mjs", providerIP, files.Cert, files.Key}
	for i := 1; i <= 3; i++ {
		argv = append(argv, fmt.Sprintf("https://10.0.%d.11:%d/v1/session/callback", i, lab.HTTPPort))
	}
	on.MustStart(t, lab.Command{Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH")}, Argv: argv})
	on.WaitPort(t, lab.DefaultTimeout, providerIP+":443")
	return files.CA
}

// send is a request by a script of the page that is open. csrf is JavaScript for the token against forgery, or "" for none.
func (b *browser) send(method, url, csrf string) string {
	b.t.Helper()
	if csrf != "" {
		csrf = "'Quorate-CSRF': " + csrf
	}
	return js[string](b, fmt.Sprintf(`(async () => {
		const res = await fetch(%q, {method: %q, headers: {%s}})
		return res.status + ' ' + await res.text()
	})()`, url, method, csrf))
}

const ownToken = "(await (await fetch('/v1/session')).json()).csrf"

func (b *browser) signIn(token string) {
	b.t.Helper()
	b.fill("Token", token)
	b.press("Enter")
}

// cookie returns the session's, which no script can see, as a thief would have it.
func (b *browser) cookie() object {
	b.t.Helper()
	var r struct{ Cookies []object }
	b.do("Network.getCookies", nil, &r)
	must.Equal(b.t, len(r.Cookies), 1, r)
	must.Equal(b.t, js[string](b, "document.cookie"), "")
	return r.Cookies[0]
}

// plant gives the browser a cookie for a witness, and opens the page there.
func (b *browser) plant(cookie object, n *lab.Node) {
	b.t.Helper()
	b.do("Network.setCookie", object{"name": cookie["name"], "value": cookie["value"], "url": n.URL(), "secure": true, "httpOnly": true}, nil)
	b.open(n.URL())
}

func TestSignIn(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	company := startProvider(t, l)
	w := l.InitWitnesses(t, lab.WitnessOptions{Prepare: func(n *lab.Node) {
		client := map[bool]string{true: "public", false: `confidential, client_secret: "a b+c:%"`}[n.Name == "w1"]
		lab.WriteFile(t, n.Dir, "witnessd.yaml", lab.ReadFile(t, n.Dir, "witnessd.yaml")+"access: {oidc: {issuer: https://"+providerIP+", roles: {dba: [admin]}, client_id: "+client+"}}\n")
		n.Wrapper = []string{"env", "SSL_CERT_FILE=" + company}
	}})
	w.Apply(t, "drills: [{name: lose, kind: witness-loss}]")
	vera, w1 := w.AddPrincipal(t, "vera", "viewer").Token, w.Nodes[0]
	code := regexp.MustCompile(`qg_\S+`).FindString(w.Ctl(t, "access", "break-glass", "create", "--count", "1"))
	revoke := "/v1/access/tokens/" + strings.Split(vera, "_")[1]
	b := browse(t, w.Client, profile{trusts: []string{w.Admin.CA, company}})
	b.tolerate("status of 40[13]|net::ERR_|^a request to https://" + providerIP)
	signOut := func() {
		b.use("button", "Sign out")
		b.wait("Access token")
		b.waitGone("Connection lost")
	}

	t.Log("the identity provider: as a public client, and as one with a secret")
	atProvider := func(n *lab.Node, link string, says ...string) {
		t.Helper()
		b.do("Network.clearBrowserCookies", nil, nil)
		b.open("about:blank")
		b.open(n.URL() + "/#/drills")
		b.use("link", "Sign in with "+providerIP)
		b.click("link", link)
		b.wait(says...)
	}
	atProvider(w1, "cancel", "did not authenticate you")
	atProvider(w1, "eve", "did not authenticate you")
	for _, n := range w.Nodes[:2] {
		atProvider(n, "dora", "oidc:dora@example.org (via provider)")
		b.find("button", "Run drill lose")
		must.Equal(t, js[string](b, "location.href"), n.URL()+"/#/drills")
	}
	signOut()

	t.Log("a token; what a viewer may not do is not offered, and is refused anyway")
	b.signIn(vera + "x")
	b.wait("the token is invalid")
	leader := w.WaitLeader(t)
	mine := w.Others(leader)[0]
	b.open("about:blank")
	b.open(mine.URL() + "/#/drills")
	b.signIn(vera)
	b.wait("vera (via token)", "witness-loss")
	must.Equal(t, len(b.all("button", "Run")), 0)
	b.use("link", "Access")
	b.wait(strings.Split(vera, "_")[1])
	must.Equal(t, len(b.all("button", "Revoke")), 0)
	must.Contain(t, b.send("DELETE", revoke, ownToken), "403 ", "access.role")

	for _, refusal := range []string{"access_denied", "the token is invalid"} { // a witness that is killed forgets what it has not written down
		w.WaitCtlOutput(t, lab.DefaultTimeout, refusal, "events")
	}

	t.Log("the session outlasts the leader, the quorum and a restart, and holds at another witness")
	stolen := b.cookie()
	leader.Kill()
	w.Start(t, leader)
	w.WaitUpToDate(t)
	must.Contain(t, b.send("GET", "/v1/access/me", ""), `"name":"vera"`)
	l.Partition(t, []*lab.Host{mine.Host}, lab.Map(w.Others(mine), func(n *lab.Node) *lab.Host { return n.Host }))
	b.wait("No quorum", "vera (via token)")
	signOut()
	b.signIn(vera)
	b.wait("No quorum", "vera (via token)")
	l.Heal(t, mine.Host)
	lab.WaitFor(t, lab.DefaultTimeout, "the others to hear of the signing out", func() bool {
		b.plant(stolen, leader)
		b.find("heading", "")
		return strings.HasPrefix(b.send("GET", "/v1/status", ""), "401")
	})
	b.open(mine.URL())
	b.wait(mine.Name + " · vera (via token)")
	mine.Kill()
	b.wait("Connection lost")
	b.tolerate("status of 503")                                                                                    // while it catches up
	l.Partition(t, []*lab.Host{mine.Host}, lab.Map(w.Others(mine), func(n *lab.Node) *lab.Host { return n.Host })) // so it stays for a while without its log
	w.Start(t, mine)
	b.wait("No quorum")
	l.Heal(t, mine.Host)
	w.WaitUpToDate(t)
	b.waitGone("No quorum")
	b.wait(mine.Name + " · vera (via token)")
	b.plant(b.cookie(), leader)
	b.wait(leader.Name + " · vera (via token)")
	signOut()

	t.Log("a break-glass code")
	b.use("DisclosureTriangle", "break-glass")
	b.fill("Code", code)
	b.fill("Your name", "Bob")
	b.fill("Reason", "the provider is down")
	b.press("Enter")
	b.wait("(via break-glass)")

	t.Log("forged: by a page at another port, which gets the cookie, and by one at another site, with a certificate")
	admin := browse(t, w.Client, profile{trusts: []string{w.Admin.CA, company}, shows: w.Admin})
	admin.tolerate("status of 40[13]|net::ERR_")
	for victim, from := range map[*browser]string{b: "https://" + leader.Addr(lab.EtcdPort) + "/version", admin: "https://" + providerIP + "/.well-known/openid-configuration"} {
		victim.tolerate("favicon|^a request to " + leader.URL())
		victim.open(from)
		victim.wait("{")
		must.NoError(t, victim.evaluate(fmt.Sprintf(`fetch(%q, {method: 'POST', mode: 'no-cors', credentials: 'include'}).catch(() => {})`, leader.URL()+"/v1/backup"), nil))
		if victim == b {
			must.Contain(t, b.send("POST", "/v3/kv/range", ""), "403 ")
		}
		victim.open(leader.URL() + "/#/access")
		victim.find("button", "Revoke")
		must.Contain(t, victim.send("DELETE", revoke, ""), "403 ", "http.csrf")
	}

	t.Log("a certificate; a token that is revoked takes its viewer off the page")
	signOut()
	b.signIn(vera)
	b.wait("vera (via token)")
	admin.wait("admin (via certificate)")
	admin.use("button", "Revoke token "+strings.Split(vera, "_")[1])
	admin.fill("Reason", "she has left")
	admin.press("Enter")
	b.wait("Access token")

	leader.Stop(t) // it writes down whom it has refused
	told := w.WaitCtlOutput(t, lab.DefaultTimeout, "no valid CSRF token", "events", "-o", "json")
	must.Contain(t, told, "from a page of another site")
	for _, n := range w.Nodes {
		told += n.Output()
	}
	for _, secret := range []string{vera, code, stolen["value"].(string), "a b+c:%"} {
		must.Equal(t, strings.Contains(told, secret), false, secret)
	}
}

// In clear a browser says less about a request, and takes no cookie that is Secure.
func TestSignInInClear(t *testing.T) {
	t.Parallel()
	w := lab.Open(t).StartWitnesses(t, lab.WitnessOptions{Single: true})
	b := browse(t, w.Client, profile{})
	b.tolerate("status of 40[13]|net::ERR_")
	b.open(w.Nodes[0].URL())
	b.wait("access control disabled")
	must.Contain(t, b.send("POST", "/v1/secrets/rotate", ""), "403 ", "http.csrf")
	b.signIn(w.AddPrincipal(t, "anna", "admin").Token)
	b.wait("anna (via token)")
}
