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

// startProvider starts the identity provider oidc-provider, with callback URLs for the witnesses of
// Lab.InitWitnesses. It returns the path of the provider's CA certificate.
func startProvider(t *testing.T, l *lab.Lab) (ca string) {
	dir := filepath.Join(l.DataDir(), "provider")
	host := l.AddRoutedHost(t, "provider", providerIP)
	must.NoError(t, os.CopyFS(dir, os.DirFS("testdata/provider")))
	npmInstall := strings.Fields("npm ci --prefer-offline --ignore-scripts --no-audit --no-fund")
	must.Get(lab.LocalHost(t).Exec(t.Context(), lab.Command{Dir: dir, Env: os.Environ(), Argv: npmInstall}))(t)
	authority := must.Get(pki.NewCA("company", time.Hour, time.Now()))(t)
	key := must.Get(pki.NewKey())(t)
	files := pki.NodeFiles(dir)
	cert := must.Get(authority.SignWitness("login", []string{providerIP}, key.Public(), time.Hour, time.Now()))(t)
	must.NoError(t, pki.WriteIdentity(files, authority.Cert, cert, key))
	argv := []string{"node", "provider.mjs", providerIP, files.Cert, files.Key}
	for i := 1; i <= 3; i++ {
		argv = append(argv, fmt.Sprintf("https://10.0.%d.11:%d/v1/session/callback", i, lab.HTTPPort))
	}
	host.MustStart(t, lab.Command{Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH")}, Argv: argv})
	host.WaitPort(t, lab.DefaultTimeout, providerIP+":443")
	return files.CA
}

// fetchFromPage sends a request from a script in the open page, and returns the status followed by
// the body. The argument csrf is a JavaScript expression for the CSRF token, or "" to send none.
func (b *browser) fetchFromPage(method, url, csrf string) string {
	b.t.Helper()
	if csrf != "" {
		csrf = "'Quorate-CSRF': " + csrf
	}
	return mustEval[string](b, fmt.Sprintf(`(async () => {
		const res = await fetch(%q, {method: %q, headers: {%s}})
		return res.status + ' ' + await res.text()
	})()`, url, method, csrf))
}

// csrfTokenScript is a JavaScript expression for the CSRF token of the current session.
const csrfTokenScript = "(await (await fetch('/v1/session')).json()).csrf"

func (b *browser) signIn(token string) {
	b.t.Helper()
	b.fillField("Token", token)
	b.pressKeys("Enter")
}

// sessionCookie returns the session cookie, as an attacker who has stolen it would have it. It also
// checks that scripts cannot read the cookie.
func (b *browser) sessionCookie() object {
	b.t.Helper()
	var r struct{ Cookies []object }
	b.mustCall("Network.getCookies", nil, &r)
	must.Equal(b.t, len(r.Cookies), 1, r)
	must.Equal(b.t, mustEval[string](b, "document.cookie"), "")
	return r.Cookies[0]
}

// openWithCookie sets a session cookie for a witness, and opens the web UI of that witness.
func (b *browser) openWithCookie(cookie object, n *lab.Node) {
	b.t.Helper()
	b.mustCall("Network.setCookie",
		object{"name": cookie["name"], "value": cookie["value"], "url": n.URL(), "secure": true, "httpOnly": true}, nil)
	b.open(n.URL())
}

// TestSignIn tries each way to sign in: an OIDC provider, a token, a break-glass code and a client
// certificate. It also checks that a session survives witness failures, that forged requests are
// refused, and that no secret appears in the events or the logs.
func TestSignIn(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	providerCA := startProvider(t, l)
	witnesses := l.InitWitnesses(t, lab.WitnessOptions{Prepare: func(n *lab.Node) {
		client := `confidential, client_secret: "a b+c:%"`
		if n.Name == "w1" {
			client = "public"
		}
		lab.WriteFile(t, n.Dir, "witnessd.yaml", lab.ReadFile(t, n.Dir, "witnessd.yaml")+
			"access: {oidc: {issuer: https://"+providerIP+", roles: {dba: [admin]}, client_id: "+client+"}}\n")
		n.Wrapper = []string{"env", "SSL_CERT_FILE=" + providerCA}
	}})
	witnesses.Apply(t, "drills: [{name: lose, kind: witness-loss}]")
	viewerToken := witnesses.AddPrincipal(t, "vera", "viewer").Token
	w1 := witnesses.Nodes[0]
	breakGlassCode := regexp.MustCompile(`qg_\S+`).FindString(
		witnesses.Ctl(t, "access", "break-glass", "create", "--count", "1"),
	)
	revokePath := "/v1/access/tokens/" + strings.Split(viewerToken, "_")[1]
	b := startBrowser(t, witnesses.Client, profile{caFiles: []string{witnesses.Admin.CA, providerCA}})
	b.tolerateProblem("status of 40[13]|net::ERR_|^a request to https://" + providerIP)
	signOut := func() {
		b.activateElement("button", "Sign out")
		b.waitForText("Access token")
		b.waitUntilGone("Connection lost")
	}

	t.Log("the identity provider: as a public client, and as one with a secret")
	signInAtProvider := func(n *lab.Node, link string, wantText ...string) {
		t.Helper()
		b.mustCall("Network.clearBrowserCookies", nil, nil)
		b.open("about:blank")
		b.open(n.URL() + "/#/drills")
		b.activateElement("link", "Sign in with "+providerIP)
		b.click("link", link)
		b.waitForText(wantText...)
	}
	signInAtProvider(w1, "cancel", "did not authenticate you")
	signInAtProvider(w1, "eve", "did not authenticate you")
	for _, n := range witnesses.Nodes[:2] {
		signInAtProvider(n, "dora", "oidc:dora@example.org (via provider)")
		b.waitForElement("button", "Run drill lose")
		must.Equal(t, mustEval[string](b, "location.href"), n.URL()+"/#/drills")
	}
	signOut()

	t.Log("a token; what a viewer may not do is not offered, and is refused anyway")
	b.signIn(viewerToken + "x")
	b.waitForText("the token is invalid")
	leader := witnesses.WaitLeader(t)
	viewed := witnesses.Others(leader)[0]
	b.open("about:blank")
	b.open(viewed.URL() + "/#/drills")
	b.signIn(viewerToken)
	b.waitForText("vera (via token)", "witness-loss")
	must.Equal(t, len(b.findAll("button", "Run")), 0)
	b.activateElement("link", "Access")
	b.waitForText(strings.Split(viewerToken, "_")[1])
	must.Equal(t, len(b.findAll("button", "Revoke")), 0)
	must.Contain(t, b.fetchFromPage("DELETE", revokePath, csrfTokenScript), "403 ", "access.role")

	// Wait for these events now, because a killed witness loses the refusals that it has not
	// recorded yet.
	for _, refusal := range []string{"access_denied", "the token is invalid"} {
		witnesses.WaitCtlOutput(t, lab.DefaultTimeout, refusal, "events")
	}

	t.Log("the session outlasts the leader, the quorum and a restart, and holds at another witness")
	stolen := b.sessionCookie()
	leader.Kill()
	witnesses.Start(t, leader)
	witnesses.WaitUpToDate(t)
	must.Contain(t, b.fetchFromPage("GET", "/v1/access/me", ""), `"name":"vera"`)
	l.Partition(t, []*lab.Host{viewed.Host}, lab.Map(witnesses.Others(viewed), func(n *lab.Node) *lab.Host {
		return n.Host
	}))
	b.waitForText("No quorum", "vera (via token)")
	signOut()
	b.signIn(viewerToken)
	b.waitForText("No quorum", "vera (via token)")
	l.Heal(t, viewed.Host)
	lab.WaitFor(t, lab.DefaultTimeout, "the others to hear of the signing out", func() bool {
		b.openWithCookie(stolen, leader)
		b.waitForElement("heading", "")
		return strings.HasPrefix(b.fetchFromPage("GET", "/v1/status", ""), "401")
	})
	b.open(viewed.URL())
	b.waitForText(viewed.Name + " · vera (via token)")
	viewed.Kill()
	b.waitForText("Connection lost")
	b.tolerateProblem("status of 503") // The restarted witness returns this status while it catches up.
	// The partition keeps the restarted witness from catching up for a while.
	l.Partition(t, []*lab.Host{viewed.Host}, lab.Map(witnesses.Others(viewed), func(n *lab.Node) *lab.Host {
		return n.Host
	}))
	witnesses.Start(t, viewed)
	b.waitForText("No quorum")
	l.Heal(t, viewed.Host)
	witnesses.WaitUpToDate(t)
	b.waitUntilGone("No quorum")
	b.waitForText(viewed.Name + " · vera (via token)")
	b.openWithCookie(b.sessionCookie(), leader)
	b.waitForText(leader.Name + " · vera (via token)")
	signOut()

	t.Log("a break-glass code")
	b.activateElement("DisclosureTriangle", "break-glass")
	b.fillField("Code", breakGlassCode)
	b.fillField("Your name", "Bob")
	b.fillField("Reason", "the provider is down")
	b.pressKeys("Enter")
	b.waitForText("(via break-glass)")

	t.Log("forged: by a page at another port, which gets the cookie, and by one at another site, with a certificate")
	admin := startBrowser(t, witnesses.Client, profile{
		caFiles:    []string{witnesses.Admin.CA, providerCA},
		clientCert: witnesses.Admin,
	})
	admin.tolerateProblem("status of 40[13]|net::ERR_")
	for victim, attackerPage := range map[*browser]string{
		b:     "https://" + leader.Addr(lab.EtcdPort) + "/version",
		admin: "https://" + providerIP + "/.well-known/openid-configuration",
	} {
		victim.tolerateProblem("favicon|^a request to " + leader.URL())
		victim.open(attackerPage)
		victim.waitForText("{")
		must.NoError(t, victim.evaluate(fmt.Sprintf(
			`fetch(%q, {method: 'POST', mode: 'no-cors', credentials: 'include'}).catch(() => {})`,
			leader.URL()+"/v1/backup",
		), nil))
		if victim == b {
			must.Contain(t, b.fetchFromPage("POST", "/v3/kv/range", ""), "403 ")
		}
		victim.open(leader.URL() + "/#/access")
		victim.waitForElement("button", "Revoke")
		must.Contain(t, victim.fetchFromPage("DELETE", revokePath, ""), "403 ", "http.csrf")
	}

	t.Log("signing in with a certificate; revoking a token signs its user out of the web UI")
	signOut()
	b.signIn(viewerToken)
	b.waitForText("vera (via token)")
	admin.waitForText("admin (via certificate)")
	admin.activateElement("button", "Revoke token "+strings.Split(viewerToken, "_")[1])
	admin.fillField("Reason", "she has left")
	admin.pressKeys("Enter")
	b.waitForText("Access token")

	leader.Stop(t) // A graceful stop makes the witness record its pending refusals.
	logs := witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "no valid CSRF token", "events", "-o", "json")
	must.Contain(t, logs, "from a page of another website")
	for _, n := range witnesses.Nodes {
		logs += n.Output()
	}
	for _, secret := range []string{viewerToken, breakGlassCode, stolen["value"].(string), "a b+c:%"} {
		must.Equal(t, strings.Contains(logs, secret), false, secret)
	}
}

// TestSignInOverPlainHTTP signs in over plain HTTP. A browser then sends less information about the
// origin of a request, and does not accept a Secure cookie.
func TestSignInOverPlainHTTP(t *testing.T) {
	t.Parallel()
	w := lab.Open(t).StartWitnesses(t, lab.WitnessOptions{Single: true})
	b := startBrowser(t, w.Client, profile{})
	b.tolerateProblem("status of 40[13]|net::ERR_")
	b.open(w.Nodes[0].URL())
	b.waitForText("access control disabled")
	must.Contain(t, b.fetchFromPage("POST", "/v1/secrets/rotate", ""), "403 ", "http.csrf")
	b.signIn(w.AddPrincipal(t, "anna", "admin").Token)
	b.waitForText("anna (via token)")
}
