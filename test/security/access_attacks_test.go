//go:build integration

package security

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
)

// accessConfig has two clusters. Their devices are a person with a screwdriver, so
// that no packet leaves the machine.
const accessConfig = `
sites: [{name: north}, {name: south}]
tiers: [{name: gold, approval: two-person}]
devices: [{name: hand, driver: manual, settings: {instructions: pull it}}]
hosts:
- {name: crm1, site: north, addresses: [127.88.99.1], fence: [{level: 1, device: hand}]}
- {name: crm2, site: north, addresses: [127.88.99.2], fence: [{level: 1, device: hand}]}
- {name: pay1, site: south, addresses: [127.88.99.3], fence: [{level: 1, device: hand}]}
- {name: pay2, site: south, addresses: [127.88.99.4], fence: [{level: 1, device: hand}]}
clusters:
- {name: crm, kind: patroni, members: [{name: c1, host: crm1}, {name: c2, host: crm2}]}
- {name: pay, kind: patroni, tier: gold, members: [{name: p1, host: pay1}, {name: p2, host: pay2}]}
`

func TestAccess(t *testing.T) {
	t.Parallel()
	r := newAccessRig(t, false)
	r.admin.want(200, "", "PUT", "/v1/config", accessConfig)
	t.Run("strangers", r.strangers)
	t.Run("escalation", r.escalation)
	t.Run("keys", r.foreignKeys)
	t.Run("two tokens of one person", r.twoTokens)
	t.Run("devices at forbidden addresses", r.forgedDevices)
	t.Run("revocation", r.revocation)
	t.Run("large and slow bodies", r.bodies)
}

// on runs a part of the test with a testing.T of its own.
func (r *accessRig) on(t *testing.T) *accessRig {
	own := *r
	own.t = t
	admin := *r.admin
	admin.r = &own
	own.admin = &admin
	return &own
}

func (r *accessRig) strangers(t *testing.T) {
	r = r.on(t)
	for rule, c := range map[string]*caller{"access.unknown": r.caller(), "access.certificate": r.certified("eve"), "access.wrong-token": r.with("qt_x_y")} {
		c.want(401, rule, "GET", "/v1/status", "")
		c.want(401, rule, "POST", "/v1/fences", `{"op":"off","host":"crm1","by":"admin","reason":"x"}`)
		c.want(401, rule, "GET", "/metrics", "")
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		r.caller().want(200, "", "GET", path, "")
	}
	r.caller().want(503, "", "GET", "/v1/clusters/crm/role/primary", "") // an answer: nobody is
	keys := must.Get(r.caller().keys(""))(t)
	if _, err := keys.Get(short(t), "/service/crm/leader"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("the keys are open: %v", err)
	}
}

// Nobody gets more than they were given, by whatever way.
func (r *accessRig) escalation(t *testing.T) {
	r = r.on(t)
	fencer := r.with(r.principal("crm-fencer", access.KindUser, "", api.Grant{Role: "fencer", Cluster: "crm"}))
	bot := r.with(r.principal("crm-bot", access.KindServiceAccount, "", api.Grant{Role: "fencer", Cluster: "crm"}))
	half := r.with(r.principal("crm-admin", access.KindUser, "", api.Grant{Role: "admin", Cluster: "crm"}))
	for _, c := range []*caller{fencer, bot, half} {
		c.want(403, "access.scope", "GET", "/v1/clusters/pay", "")
		c.want(403, "access.scope", "GET", "/v1/config", "")
		c.want(403, "access.scope", "POST", "/v1/fences", `{"op":"off","host":"pay1","reason":"x"}`)
		c.want(403, "access.scope", "POST", "/v1/fences", `{"op":"off","host":"pay1","requester":"crm1","reason":"x"}`)
		c.want(403, "access.requester", "POST", "/v1/fences", `{"op":"off","host":"crm1","requester":"pay1","reason":"x"}`)
		c.want(403, "access.scope", "GET", "/v1/fences/999999", "") // not even that there is none
	}
	bot.want(403, "access.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	bot.want(422, "fence.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","requester":"crm2","reason":"x","wait":"60s"}`)
	for _, c := range []*caller{fencer, bot} {
		c.want(403, "access.role", "PUT", "/v1/config", accessConfig)
		c.want(403, "access.role", "PUT", "/v1/access/principals/crm-fencer", `{"kind":"user","roles":[{"role":"admin"}]}`)
		c.want(403, "access.role", "POST", "/v1/access/principals/admin/tokens", `{}`)
		c.want(403, "access.role", "POST", "/v1/access/break-glass", `{"count":1}`)
	}
	half.want(403, "access.scope", "PUT", "/v1/config", accessConfig)
	half.want(403, "access.scope", "POST", "/v1/access/principals/admin/tokens", `{}`)
	// The certificate of a witness is for reading, and for joining and leaving itself.
	machine := r.machine("w9")
	machine.want(200, "", "GET", "/v1/config", "")
	machine.want(403, "access.witness", "DELETE", "/v1/witnesses/w2", "")
	machine.want(403, "access.witness", "POST", "/v1/leader", `{}`)
	machine.want(403, "access.witness", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	// What somebody writes as their name stands beside who they are, and never in its place.
	var out adminapi.RequestStatusBody
	if code, raw := fencer.call("POST", "/v1/fences", `{"op":"off","host":"crm2","by":"admin","reason":"x"}`, &out); code != 202 || out.Request.Principal != "crm-fencer" || out.Request.By != "crm-fencer (admin)" {
		t.Errorf("%d %s", code, raw)
	}
	for _, path := range []string{"/v1/clusters", "/v1/fences", "/v1/status", "/v1/events", "/v1/fences/history"} {
		if _, raw := fencer.call("GET", path, "", nil); strings.Contains(raw, "pay") {
			t.Errorf("%s tells of another cluster: %s", path, raw)
		}
	}
}

// The programs of one cluster have its keys, and no others.
func (r *accessRig) foreignKeys(t *testing.T) {
	r = r.on(t)
	ctx := short(t)
	pay := r.with(r.principal("patroni-pay", access.KindServiceAccount, "", api.Grant{Role: "cluster:pay"}))
	theirs, err := pay.keys("patroni-pay")
	must.NoError(t, err)
	lease, err := theirs.Grant(ctx, 60)
	must.NoError(t, err)
	if _, err := theirs.Put(ctx, "/service/pay/members/p1", "x", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	token := r.principal("patroni-crm", access.KindServiceAccount, "", api.Grant{Role: "cluster:crm"})
	if _, err := r.with(token).keys("patroni-pay"); err == nil {
		t.Error("a token opens somebody else's account")
	}
	for name, c := range map[string]struct {
		*caller
		user string
	}{"token": {r.with(token), "patroni-crm"}, "certificate": {r.certified("patroni-crm"), ""}} {
		keys, err := c.keys(c.user)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := keys.Put(ctx, "/service/crm/config", "{}"); err != nil {
			t.Errorf("%s: own keys: %v", name, err)
		}
		put := clientv3.OpPut("/service/pay/leader", "c1")
		for what, f := range map[string]func() error{
			"get":     func() error { _, err := keys.Get(ctx, "/service/pay/leader"); return err },
			"get all": func() error { _, err := keys.Get(ctx, "", clientv3.WithPrefix()); return err },
			"range":   func() error { _, err := keys.Get(ctx, "/service/crm/", clientv3.WithRange("/service/z")); return err },
			"put":     func() error { _, err := keys.Do(ctx, put); return err },
			"delete":  func() error { _, err := keys.Delete(ctx, "/service/pay/", clientv3.WithPrefix()); return err },
			"transaction": func() error {
				_, err := keys.Txn(ctx).Else(clientv3.OpTxn(nil, []clientv3.Op{put}, nil)).Commit()
				return err
			},
			"foreign lease": func() error {
				_, err := keys.Put(ctx, "/service/crm/x", "", clientv3.WithLease(lease.ID))
				return err
			},
			"revoke":  func() error { _, err := keys.Revoke(ctx, lease.ID); return err },
			"renew":   func() error { _, err := keys.KeepAliveOnce(ctx, lease.ID); return err },
			"compact": func() error { _, err := keys.Compact(ctx, 1); return err },
			"snapshot": func() error {
				rc, err := keys.Snapshot(ctx)
				if err == nil { // the refusal comes with the data
					defer rc.Close()
					_, err = rc.Read(make([]byte, 1))
				}
				return err
			},
		} {
			if err := f(); !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Errorf("%s: %s: %v", name, what, err)
			}
		}
	}
}

// The second person is another person, not another secret.
func (r *accessRig) twoTokens(t *testing.T) {
	r = r.on(t)
	anna := r.principal("anna", access.KindUser, "", api.Grant{Role: "fencer"}, api.Grant{Role: "approver"})
	bot := r.principal("annas-bot", access.KindServiceAccount, "anna", api.Grant{Role: "admin"})
	bob := r.principal("bob", access.KindUser, "", api.Grant{Role: "approver"})
	for _, asker := range []string{anna, bot} {
		var out adminapi.RequestStatusBody
		if code, raw := r.with(asker).call("POST", "/v1/fences", `{"op":"off","host":"pay2","reason":"x","wait":"60s"}`, &out); code != 202 || out.Request.Status != cluster.StatusAwaitingApproval {
			t.Fatalf("%d %s", code, raw)
		}
		approve := fmt.Sprintf("/v1/requests/%d/approve", out.Request.ID)
		r.with(r.token("anna")).want(422, "approval.two-person", "POST", approve, `{"by":"bob","reason":"x"}`)
		r.certified("anna").want(422, "approval.two-person", "POST", approve, `{"reason":"x"}`)
		r.with(bot).want(403, "access.user-required", "POST", approve, `{"reason":"x"}`)
		r.with(bob).want(200, "", "POST", strings.Replace(approve, "approve", "deny", 1), `{"reason":"not now"}`)
	}
}

// The witnesses are no way to what only they can reach.
func (r *accessRig) forgedDevices(t *testing.T) {
	r = r.on(t)
	for _, url := range []string{
		"https://" + r.http[1], "https://127.0.0.1:2379", "https://localhost", "https://[::1]:8080", "https://169.254.169.254", "https://[fd00:ec2::254]", "https://0.0.0.0:8080",
	} {
		config := fmt.Sprintf("devices: [{name: x, driver: redfish, settings: {url: %q, user: a, password: b, cert_sha256: %q}}]", url, strings.Repeat("ab", 32))
		if code, raw := r.admin.call("PUT", "/v1/config?dry_run=1", config, nil); code != 400 || !strings.Contains(raw, "allow_local") {
			t.Errorf("%s: %d %s", url, code, raw)
		}
	}
}

// What is taken away is gone on every witness, and ends what runs.
func (r *accessRig) revocation(t *testing.T) {
	r = r.on(t)
	token := r.principal("carl", access.KindUser, "", api.Grant{Role: "viewer"})
	req, err := http.NewRequest("GET", "https://"+r.http[1]+"/v1/events/stream", nil)
	must.NoError(t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	client := r.caller().client
	client.Timeout = 0
	var res *http.Response
	r.eventually("the stream", func() error { // the second witness may be a moment behind
		if res, err = client.Do(req); err == nil && res.StatusCode != 200 {
			err = errors.New(res.Status)
		}
		return err
	})
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	if !lines.Scan() {
		t.Fatal("the stream is empty")
	}
	id, _, _ := access.ParseSecret(access.TokenPrefix, token)
	r.admin.want(200, "", "DELETE", "/v1/access/tokens/"+id, "")
	r.with(token).want(401, "access.wrong-token", "GET", "/v1/status", "")
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for lines.Scan() {
		}
	}()
	select {
	case <-ended:
	case <-time.After(lab.DefaultTimeout):
		t.Error("the stream goes on")
	}
	for i := range r.http {
		r.eventually("the other witnesses", func() error {
			return r.with(token).at(i).answers(401, "GET", "/v1/status", "", nil)
		})
	}
}

// What strangers send is not read, what known people send is bounded, and who is
// slow holds up nobody.
func (r *accessRig) bodies(t *testing.T) {
	r = r.on(t)
	r.admin.want(413, "", "POST", "/v1/fences", `{"op":"off","reason":"`+strings.Repeat("x", 100<<10)+`"}`)
	large := r.caller().raw()
	if _, err := fmt.Fprintf(large, "PUT /v1/config HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", 30<<20); err != nil {
		t.Fatal(err)
	}
	_ = large.SetReadDeadline(time.Now().Add(20 * time.Second)) // before the body would have to be here
	if line, err := bufio.NewReader(large).ReadString('\n'); err != nil || !strings.Contains(line, "401") {
		t.Errorf("a stranger's body is waited for: %q %v", line, err)
	}
	began := time.Now()
	var slow []io.Reader
	for range 100 {
		c := r.admin.raw()
		if _, err := fmt.Fprint(c, "POST /v1/fences HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nContent-Length: 1000\r\n\r\n{"); err != nil {
			t.Fatal(err)
		}
		slow = append(slow, c)
	}
	r.admin.want(200, "", "GET", "/v1/status", "")
	for _, c := range slow {
		if _, err := io.ReadAll(c); err != nil && time.Since(began) > lab.DefaultTimeout {
			t.Fatalf("a slow client is kept: %v", err)
		}
	}
	if took := time.Since(began); took > lab.DefaultTimeout {
		t.Errorf("slow clients are kept for %s", took)
	}
}

// Ten thousand wrong logins: the witness answers others, and the events say how
// many they were, exactly.
func TestGuessing(t *testing.T) {
	r := newAccessRig(t, false)
	const guesses, guessers = 10000, 50
	before := r.refusedLogins()
	var wg sync.WaitGroup
	began := time.Now()
	for g := range guessers {
		wg.Go(func() {
			c := r.with("")
			for i := range guesses / guessers {
				c.token = fmt.Sprintf("qt_guess_%d-%d", g, i)
				if code, raw := c.call("GET", "/v1/status", "", nil); code != 401 && code != 429 {
					t.Errorf("%d %s", code, raw)
				}
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	slowest := time.Duration(0)
	for running := true; running; {
		select {
		case <-done:
			running = false
		case <-time.After(100 * time.Millisecond):
			asked := time.Now()
			r.admin.want(200, "", "GET", "/v1/status?consistent=1", "")
			slowest = max(slowest, time.Since(asked))
		}
	}
	t.Logf("%d wrong logins in %s; the slowest answer to somebody else took %s", guesses, time.Since(began).Round(time.Millisecond), slowest.Round(time.Millisecond))
	if slowest > 10*time.Second {
		t.Errorf("somebody else waited for %s", slowest)
	}
	r.eventually("the events", func() error {
		if n := r.refusedLogins() - before; n != guesses {
			return fmt.Errorf("the events tell of %d wrong logins", n)
		}
		return nil
	})
}

// refusedLogins adds up what the events say of wrong tokens.
func (r *accessRig) refusedLogins() int {
	r.t.Helper()
	var out struct{ Events []api.Event }
	must.NoError(r.t, r.admin.answers(200, "GET", "/v1/events?since=-1000&consistent=1", "", &out))
	sum := 0
	for _, ev := range out.Events {
		var at string
		var n int
		if ev.Kind == "login-failed" && (ev.Rule == "access.wrong-token" || ev.Rule == "access.paused") {
			if _, err := fmt.Sscanf(ev.Text, "%s refused %d login", &at, &n); err != nil {
				r.t.Fatalf("%s: %v", ev.Text, err)
			}
			sum += n
		}
	}
	return sum
}

// Clusters that run in clear when the first principal is declared go on, and are
// closed one by one; everything else is closed at once.
func TestFirstPrincipalTakesNothingDown(t *testing.T) {
	t.Parallel()
	r := newAccessRig(t, true)
	r.admin.want(200, "", "PUT", "/v1/config", accessConfig)
	patroni := must.Get(r.caller().keys(""))(t)
	ctx := short(t)
	write := func(key string) error {
		_, err := patroni.Put(ctx, key, "x")
		return err
	}
	must.NoError(t, write("/service/crm/config"))
	var first api.TokenBody
	if code, raw := r.admin.call("PUT", "/v1/access/principals/anna", `{"kind":"user","roles":[{"role":"admin"}],"reason":"x"}`, &first); code != 200 || first.Token == "" {
		t.Fatalf("%d %s", code, raw)
	}
	r.caller().want(403, "access.role", "PUT", "/v1/config", accessConfig)
	r.caller().want(403, "access.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	r.caller().want(422, "fence.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","requester":"crm2","reason":"x","wait":"60s"}`)
	if err := write("/service/crm/config"); err != nil {
		t.Errorf("the cluster lost its keys: %v", err)
	}
	if err := write("/service/new/config"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("keys of no cluster: %v", err)
	}
	anna := r.with(first.Token)
	anna.want(200, "", "POST", "/v1/access/enforce/crm", `{"reason":"its Patroni has a token"}`)
	if err := write("/service/crm/config"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("the cluster is closed: %v", err)
	}
	if err := write("/service/pay/config"); err != nil {
		t.Errorf("the other cluster: %v", err)
	}
}
