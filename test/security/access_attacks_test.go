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

// accessConfig has two clusters. Their fence device is manual, so no fencing request leaves the
// test machine.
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
	r := newAccessFixture(t, false)
	r.admin.expectResponse(200, "", "PUT", "/v1/config", accessConfig)
	t.Run("unauthenticated clients", r.testUnauthenticatedClients)
	t.Run("escalation", r.testPrivilegeEscalation)
	t.Run("keys", r.testForeignKeys)
	t.Run("two tokens of one user", r.testTwoTokensOfOneUser)
	t.Run("devices at forbidden addresses", r.testForbiddenDeviceAddresses)
	t.Run("revocation", r.testRevocation)
	t.Run("large and slow bodies", r.testLargeAndSlowBodies)
}

// forSubtest returns a copy of the fixture that reports failures to the subtest t.
func (r *accessFixture) forSubtest(t *testing.T) *accessFixture {
	own := *r
	own.t = t
	admin := *r.admin
	admin.fixture = &own
	own.admin = &admin
	return &own
}

// testUnauthenticatedClients checks that clients without valid credentials can use only the health
// checks and the role check.
func (r *accessFixture) testUnauthenticatedClients(t *testing.T) {
	r = r.forSubtest(t)
	for rule, c := range map[string]*caller{
		"access.unknown":     r.newCaller(),
		"access.certificate": r.callerWithCert("eve"),
		"access.wrong-token": r.callerWithToken("qt_x_y"),
	} {
		c.expectResponse(401, rule, "GET", "/v1/status", "")
		c.expectResponse(401, rule, "POST", "/v1/fences", `{"op":"off","host":"crm1","by":"admin","reason":"x"}`)
		c.expectResponse(401, rule, "GET", "/metrics", "")
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		r.newCaller().expectResponse(200, "", "GET", path, "")
	}
	// The check is allowed, and reports that there is no primary.
	r.newCaller().expectResponse(503, "", "GET", "/v1/clusters/crm/role/primary", "")
	etcdClient := must.Get(r.newCaller().newEtcdClient(""))(t)
	if _, err := etcdClient.Get(shortContext(t), "/service/crm/leader"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("the keys are open: %v", err)
	}
}

// testPrivilegeEscalation checks that no principal can act outside its role or its cluster, or
// grant itself more permissions.
func (r *accessFixture) testPrivilegeEscalation(t *testing.T) {
	r = r.forSubtest(t)
	fencer := r.callerWithToken(r.createPrincipal("crm-fencer", access.KindUser, "",
		api.Grant{Role: "fencer", Cluster: "crm"}))
	bot := r.callerWithToken(r.createPrincipal("crm-bot", access.KindServiceAccount, "",
		api.Grant{Role: "fencer", Cluster: "crm"}))
	clusterAdmin := r.callerWithToken(r.createPrincipal("crm-admin", access.KindUser, "",
		api.Grant{Role: "admin", Cluster: "crm"}))
	for _, c := range []*caller{fencer, bot, clusterAdmin} {
		c.expectResponse(403, "access.scope", "GET", "/v1/clusters/pay", "")
		c.expectResponse(403, "access.scope", "GET", "/v1/config", "")
		c.expectResponse(403, "access.scope", "POST", "/v1/fences", `{"op":"off","host":"pay1","reason":"x"}`)
		c.expectResponse(403, "access.scope", "POST", "/v1/fences",
			`{"op":"off","host":"pay1","requester":"crm1","reason":"x"}`)
		c.expectResponse(403, "access.requester", "POST", "/v1/fences",
			`{"op":"off","host":"crm1","requester":"pay1","reason":"x"}`)
		// The response must not reveal that this request does not exist.
		c.expectResponse(403, "access.scope", "GET", "/v1/fences/999999", "")
	}
	bot.expectResponse(403, "access.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	bot.expectResponse(422, "fence.vote", "POST", "/v1/fences",
		`{"op":"off","host":"crm1","requester":"crm2","reason":"x","wait":"60s"}`)
	for _, c := range []*caller{fencer, bot} {
		c.expectResponse(403, "access.role", "PUT", "/v1/config", accessConfig)
		c.expectResponse(403, "access.role", "PUT", "/v1/access/principals/crm-fencer",
			`{"kind":"user","roles":[{"role":"admin"}]}`)
		c.expectResponse(403, "access.role", "POST", "/v1/access/principals/admin/tokens", `{}`)
		c.expectResponse(403, "access.role", "POST", "/v1/access/break-glass", `{"count":1}`)
	}
	clusterAdmin.expectResponse(403, "access.scope", "PUT", "/v1/config", accessConfig)
	clusterAdmin.expectResponse(403, "access.scope", "POST", "/v1/access/principals/admin/tokens", `{}`)
	// The certificate of a witness allows only reading, and adding or removing that witness itself.
	witnessCaller := r.callerWithWitnessCert("w9")
	witnessCaller.expectResponse(200, "", "GET", "/v1/config", "")
	witnessCaller.expectResponse(403, "access.witness", "DELETE", "/v1/witnesses/w2", "")
	witnessCaller.expectResponse(403, "access.witness", "POST", "/v1/leader", `{}`)
	witnessCaller.expectResponse(403, "access.witness", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	// A name that the caller supplies is recorded next to the authenticated principal, and never
	// replaces it.
	var out adminapi.RequestStatusBody
	code, raw := fencer.call("POST", "/v1/fences", `{"op":"off","host":"crm2","by":"admin","reason":"x"}`, &out)
	if code != 202 || out.Request.Principal != "crm-fencer" || out.Request.By != "crm-fencer (admin)" {
		t.Errorf("%d %s", code, raw)
	}
	for _, path := range []string{"/v1/clusters", "/v1/fences", "/v1/status", "/v1/events", "/v1/fences/history"} {
		if _, raw := fencer.call("GET", path, "", nil); strings.Contains(raw, "pay") {
			t.Errorf("%s reveals another cluster: %s", path, raw)
		}
	}
}

// testForeignKeys checks that the service account of one cluster can use that cluster's etcd keys,
// but not the keys or leases of another cluster.
func (r *accessFixture) testForeignKeys(t *testing.T) {
	r = r.forSubtest(t)
	ctx := shortContext(t)
	pay := r.callerWithToken(r.createPrincipal("patroni-pay", access.KindServiceAccount, "",
		api.Grant{Role: "cluster:pay"}))
	payClient, err := pay.newEtcdClient("patroni-pay")
	must.NoError(t, err)
	lease, err := payClient.Grant(ctx, 60)
	must.NoError(t, err)
	if _, err := payClient.Put(ctx, "/service/pay/members/p1", "x", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	token := r.createPrincipal("patroni-crm", access.KindServiceAccount, "", api.Grant{Role: "cluster:crm"})
	if _, err := r.callerWithToken(token).newEtcdClient("patroni-pay"); err == nil {
		t.Error("a token was accepted for the account of another principal")
	}
	for name, c := range map[string]struct {
		*caller
		user string
	}{"token": {r.callerWithToken(token), "patroni-crm"}, "certificate": {r.callerWithCert("patroni-crm"), ""}} {
		etcdClient, err := c.newEtcdClient(c.user)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := etcdClient.Put(ctx, "/service/crm/config", "{}"); err != nil {
			t.Errorf("%s: own keys: %v", name, err)
		}
		put := clientv3.OpPut("/service/pay/leader", "c1")
		for what, attempt := range map[string]func() error{
			"get":     func() error { _, err := etcdClient.Get(ctx, "/service/pay/leader"); return err },
			"get all": func() error { _, err := etcdClient.Get(ctx, "", clientv3.WithPrefix()); return err },
			"range": func() error {
				_, err := etcdClient.Get(ctx, "/service/crm/", clientv3.WithRange("/service/z"))
				return err
			},
			"put": func() error { _, err := etcdClient.Do(ctx, put); return err },
			"delete": func() error {
				_, err := etcdClient.Delete(ctx, "/service/pay/", clientv3.WithPrefix())
				return err
			},
			"transaction": func() error {
				_, err := etcdClient.Txn(ctx).Else(clientv3.OpTxn(nil, []clientv3.Op{put}, nil)).Commit()
				return err
			},
			"foreign lease": func() error {
				_, err := etcdClient.Put(ctx, "/service/crm/x", "", clientv3.WithLease(lease.ID))
				return err
			},
			"revoke":  func() error { _, err := etcdClient.Revoke(ctx, lease.ID); return err },
			"renew":   func() error { _, err := etcdClient.KeepAliveOnce(ctx, lease.ID); return err },
			"compact": func() error { _, err := etcdClient.Compact(ctx, 1); return err },
			"snapshot": func() error {
				rc, err := etcdClient.Snapshot(ctx)
				if err == nil { // The permission error arrives only with the first read.
					defer rc.Close()
					_, err = rc.Read(make([]byte, 1))
				}
				return err
			},
		} {
			if err := attempt(); !errors.Is(err, rpctypes.ErrPermissionDenied) {
				t.Errorf("%s: %s: %v", name, what, err)
			}
		}
	}
}

// testTwoTokensOfOneUser checks that a two-person approval needs a second user. Another token, a
// certificate or a service account of the requester does not count.
func (r *accessFixture) testTwoTokensOfOneUser(t *testing.T) {
	r = r.forSubtest(t)
	anna := r.createPrincipal("anna", access.KindUser, "", api.Grant{Role: "fencer"}, api.Grant{Role: "approver"})
	bot := r.createPrincipal("annas-bot", access.KindServiceAccount, "anna", api.Grant{Role: "admin"})
	bob := r.createPrincipal("bob", access.KindUser, "", api.Grant{Role: "approver"})
	for _, requesterToken := range []string{anna, bot} {
		var out adminapi.RequestStatusBody
		code, raw := r.callerWithToken(requesterToken).call("POST", "/v1/fences",
			`{"op":"off","host":"pay2","reason":"x","wait":"60s"}`, &out)
		if code != 202 || out.Request.Status != cluster.StatusAwaitingApproval {
			t.Fatalf("%d %s", code, raw)
		}
		approve := fmt.Sprintf("/v1/requests/%d/approve", out.Request.ID)
		r.callerWithToken(r.createToken("anna")).expectResponse(422, "approval.two-person", "POST", approve,
			`{"by":"bob","reason":"x"}`)
		r.callerWithCert("anna").expectResponse(422, "approval.two-person", "POST", approve, `{"reason":"x"}`)
		r.callerWithToken(bot).expectResponse(403, "access.user-required", "POST", approve, `{"reason":"x"}`)
		r.callerWithToken(bob).expectResponse(200, "", "POST", strings.Replace(approve, "approve", "deny", 1),
			`{"reason":"not now"}`)
	}
}

// testForbiddenDeviceAddresses checks that a fence device cannot point to a witness, a loopback
// address or a cloud metadata service. That would allow server-side request forgery.
func (r *accessFixture) testForbiddenDeviceAddresses(t *testing.T) {
	r = r.forSubtest(t)
	for _, url := range []string{
		"https://" + r.httpAddrs[1], "https://127.0.0.1:2379", "https://localhost", "https://[::1]:8080",
		"https://169.254.169.254", "https://[fd00:ec2::254]", "https://0.0.0.0:8080",
	} {
		config := fmt.Sprintf(
			"devices: [{name: x, driver: redfish, settings: {url: %q, user: a, password: b, cert_sha256: %q}}]",
			url, strings.Repeat("ab", 32),
		)
		if code, raw := r.admin.call("PUT", "/v1/config?dry_run=1", config, nil); code != 400 ||
			!strings.Contains(raw, "allow_local") {
			t.Errorf("%s: %d %s", url, code, raw)
		}
	}
}

// testRevocation checks that every witness rejects a revoked token, and that the revocation ends an
// event stream that is already open.
func (r *accessFixture) testRevocation(t *testing.T) {
	r = r.forSubtest(t)
	token := r.createPrincipal("carl", access.KindUser, "", api.Grant{Role: "viewer"})
	req, err := http.NewRequest("GET", "https://"+r.httpAddrs[1]+"/v1/events/stream", nil)
	must.NoError(t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	client := r.newCaller().client
	client.Timeout = 0
	var res *http.Response
	r.eventually("the stream", func() error { // The second witness may not know the new token yet.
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
	r.admin.expectResponse(200, "", "DELETE", "/v1/access/tokens/"+id, "")
	r.callerWithToken(token).expectResponse(401, "access.wrong-token", "GET", "/v1/status", "")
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
	for i := range r.httpAddrs {
		r.eventually("the other witnesses", func() error {
			return r.callerWithToken(token).atWitness(i).checkStatus(401, "GET", "/v1/status", "", nil)
		})
	}
}

// testLargeAndSlowBodies checks that the body of an unauthenticated request is not read, that other
// bodies have a size limit, and that slow clients neither block others nor stay connected.
func (r *accessFixture) testLargeAndSlowBodies(t *testing.T) {
	r = r.forSubtest(t)
	r.admin.expectResponse(413, "", "POST", "/v1/fences", `{"op":"off","reason":"`+strings.Repeat("x", 100<<10)+`"}`)
	large := r.newCaller().dialTLS()
	if _, err := fmt.Fprintf(large, "PUT /v1/config HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", 30<<20); err !=
		nil {
		t.Fatal(err)
	}
	// The response must arrive before the server's timeout for the body.
	_ = large.SetReadDeadline(time.Now().Add(20 * time.Second))
	if line, err := bufio.NewReader(large).ReadString('\n'); err != nil || !strings.Contains(line, "401") {
		t.Errorf("got %q (%v), want 401 before the body of an unauthenticated request is read", line, err)
	}
	began := time.Now()
	var slow []io.Reader
	for range 100 {
		c := r.admin.dialTLS()
		const incompleteRequest = "POST /v1/fences HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n" +
			"Content-Length: 1000\r\n\r\n{"
		if _, err := fmt.Fprint(c, incompleteRequest); err != nil {
			t.Fatal(err)
		}
		slow = append(slow, c)
	}
	r.admin.expectResponse(200, "", "GET", "/v1/status", "")
	for _, c := range slow {
		if _, err := io.ReadAll(c); err != nil && time.Since(began) > lab.DefaultTimeout {
			t.Fatalf("a slow client is kept: %v", err)
		}
	}
	if took := time.Since(began); took > lab.DefaultTimeout {
		t.Errorf("slow clients are kept for %s", took)
	}
}

// TestTokenBruteForce sends 10,000 requests with wrong tokens. The witness must keep responding to
// other clients, and its events must report the exact number of attempts.
func TestTokenBruteForce(t *testing.T) {
	r := newAccessFixture(t, false)
	const guesses, guessers = 10000, 50
	before := r.countRefusedLogins()
	var wg sync.WaitGroup
	began := time.Now()
	for g := range guessers {
		wg.Go(func() {
			c := r.callerWithToken("")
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
			r.admin.expectResponse(200, "", "GET", "/v1/status?consistent=1", "")
			slowest = max(slowest, time.Since(asked))
		}
	}
	t.Logf("%d failed logins in %s; the slowest response to another client took %s",
		guesses, time.Since(began).Round(time.Millisecond), slowest.Round(time.Millisecond))
	if slowest > 10*time.Second {
		t.Errorf("another client waited for %s, want at most 10s", slowest)
	}
	r.eventually("the events", func() error {
		if n := r.countRefusedLogins() - before; n != guesses {
			return fmt.Errorf("the events report %d failed logins", n)
		}
		return nil
	})
}

// countRefusedLogins returns the total number of logins with a wrong token that the events report.
// One event can cover many logins.
func (r *accessFixture) countRefusedLogins() int {
	r.t.Helper()
	var out struct{ Events []api.Event }
	must.NoError(r.t, r.admin.checkStatus(200, "GET", "/v1/events?since=-1000&consistent=1", "", &out))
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

// TestFirstPrincipalCausesNoOutage enables access control by creating the first principal.
// Existing clusters without credentials must keep working until access control is enforced for each
// of them. All other access requires credentials at once.
func TestFirstPrincipalCausesNoOutage(t *testing.T) {
	t.Parallel()
	r := newAccessFixture(t, true)
	r.admin.expectResponse(200, "", "PUT", "/v1/config", accessConfig)
	patroni := must.Get(r.newCaller().newEtcdClient(""))(t)
	ctx := shortContext(t)
	write := func(key string) error {
		_, err := patroni.Put(ctx, key, "x")
		return err
	}
	must.NoError(t, write("/service/crm/config"))
	var first api.TokenBody
	code, raw := r.admin.call("PUT", "/v1/access/principals/anna",
		`{"kind":"user","roles":[{"role":"admin"}],"reason":"x"}`, &first)
	if code != 200 || first.Token == "" {
		t.Fatalf("%d %s", code, raw)
	}
	r.newCaller().expectResponse(403, "access.role", "PUT", "/v1/config", accessConfig)
	r.newCaller().expectResponse(403, "access.vote", "POST", "/v1/fences", `{"op":"off","host":"crm1","reason":"x"}`)
	r.newCaller().expectResponse(422, "fence.vote", "POST", "/v1/fences",
		`{"op":"off","host":"crm1","requester":"crm2","reason":"x","wait":"60s"}`)
	if err := write("/service/crm/config"); err != nil {
		t.Errorf("the cluster lost its keys: %v", err)
	}
	if err := write("/service/new/config"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("keys of no cluster: %v", err)
	}
	anna := r.callerWithToken(first.Token)
	anna.expectResponse(200, "", "POST", "/v1/access/enforce/crm", `{"reason":"its Patroni has a token"}`)
	if err := write("/service/crm/config"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("the cluster is closed: %v", err)
	}
	if err := write("/service/pay/config"); err != nil {
		t.Errorf("the other cluster: %v", err)
	}
}
