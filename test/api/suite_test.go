//go:build integration

package api

import (
	"cmp"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
)

const suiteConfig = `
backup: {recipients: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj]}
zones: [{name: db.example.org, ns: [{name: w1, address: 10.0.1.11}]}]
pools: [{name: web, zone: db.example.org, check: {kind: none}, targets: [{name: a, addresses: [192.0.2.1]}, {name: b, host: db1}]}]
clusters:
- {name: demo, kind: patroni, zone: db.example.org, fence_limit: 1000, members: [{name: a, host: db1}, {name: b, host: db2}]}
- {name: held, kind: patroni, zone: db.example.org, members: [{name: a, host: db6}, {name: b, host: db7}]}
- {name: ring, kind: corosync, members: [{name: a, host: db3, node_id: 1}, {name: b, host: db4, node_id: 2}]}
- {name: job, kind: lease, fencing: none, ttl: 2s, members: [{name: a, host: db8}, {name: b, host: db9}]}
plans: [{name: gated, clusters: [held], steps: [{id: gate, kind: approve, timeout: 2s}]}]
`

// known are values that lead somewhere, by the name of a parameter or field, or by operation.name.
func known(t *testing.T) map[string][]string {
	_, key, _ := ed25519.GenerateKey(nil)
	request := must.Get(x509.CreateCertificateRequest(nil, &x509.CertificateRequest{}, key))(t)
	people, witnesses := names("eve", 4), []string{"w2", "w4"}
	return map[string][]string{
		"host": {"db1", "db2", "db3", "db5", "pay", "pay"}, "cluster": {"demo", "held", "ring", "pay-cluster"}, "member": {"a", "b"}, "to": {"a", "b"},
		"plan": {"gated", "gated", "held", "ring"}, "step": {"gate"}, "mode": {"planned"},
		"lease": {"job"}, "session": names("session-", 20), "zone": {"db.example.org"}, "pool": {"web"}, "target": {"a", "b"}, "role": {"viewer", "fencer", "cluster:demo"}, "reason": {"a test"},
		"override": {"fence.primary", "fence.rate", "fence.blast-radius"}, "nonce": {"0123456789abcdef"}, "peer": {"10.0.2.11:7400", "10.0.9.30:7400"},
		"name": people, "delete-principal.name": people[1:], "principals": people, "owner": people, "by": people, "enforce-access.name": {"demo"}, "trace-name.name": {"web.db.example.org", "demo.db.example.org"},
		"add-witness.name": witnesses, "remove-witness.name": witnesses, "replace-witness.name": witnesses, "set-witness-address.name": witnesses, "set-vote.name": witnesses,
		"delete-config.name": {"pool/web", "host/db5"}, "confirm": {"web"}, "file": {"sites: [{name: east}]"},
		"key": names("key", 100), "Idempotency-Key": names("key", 100), "Last-Event-ID": {"0", "50", "99999999"},
		"problem.code": {"refused"}, "read": {"/v1/status", "/v1/clusters/demo"}, "Traceparent": {"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"},
		"request": {string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request}))},
	}
}

// holds gives a cluster the holder a and the replica b for the time of a test, by the keys that Patroni would write.
func (r *rig) holds(cluster string) {
	r.t.Helper()
	etcd, ctx := must.Get(clientv3.New(clientv3.Config{
		Endpoints: []string{r.Nodes[0].Addr(lab.EtcdPort)}, TLS: r.Admin.TLS(), DialOptions: []grpc.DialOption{grpc.WithContextDialer(r.Client.DialTCP)},
	}))(r.t), r.t.Context()
	defer etcd.Close()
	lease, prefix := clientv3.WithLease(must.Get(etcd.Grant(ctx, 7200))(r.t).ID), "/service/"+cluster+"/"
	for name, role := range map[string]string{"a": "master", "b": "replica"} {
		must.Get(etcd.Put(ctx, prefix+"members/"+name, `{"role":"`+role+`","state":"running","xlog_location":1,"timeline":1}`, lease))(r.t)
	}
	must.Get(etcd.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(prefix+"leader"), "=", 0)).Then(clientv3.OpPut(prefix+"leader", "a", lease)).Commit())(r.t)
}

// outOfReach are the operations that cannot succeed here: these witnesses are no appliances, stay who they are, and never were open.
var outOfReach = []string{
	"put-update", "install-update", "get-appliance", "set-appliance", "confirm-appliance", "join", "move-leader", "enforce-access",
	"run-drill", "skip-drill", "get-report", "add-note", // something is always wrong here, so there is no drill: see test/recovery/drills
	"get-alert", "acknowledge-alert", "test-receiver", // no receiver is declared, so there is no alert
	"sign-in", "to-provider", "from-provider", // it knows no token to send, and there is no identity provider: see test/webui
	"get-run",    // no holder is ever replaced here
	"report-sbd", // no corosync node is connected here: see test/disasters/pacemaker
}

// Requests that are made from the description, valid and broken ones, of every role and of nobody: no 5xx but for a lost majority, no
// answer that is not described, nothing broken accepted. See testdata/tools/suite. SEED=n makes the same choices again.
func TestSuite(t *testing.T) {
	t.Parallel()
	program := strings.TrimSpace(inTools(t, `go build -buildvcs=false -o bin/ ./suite; echo "$PWD/bin/suite"`))
	r := newRig(t, "access: {rate_limit: 100000}", "timing: {heartbeat: 2s}")
	r.hosts(names("db", 9)...)
	r.declare(suiteConfig)
	r.guarded("pay")
	r.holds("held")
	tokens := map[string]string{"nobody": "", "cluster:NAME": r.principal("of-demo", access.KindServiceAccount, api.Grant{Role: "cluster:demo"})}
	for _, role := range []string{"viewer", "operator", "approver", "fencer", "admin"} {
		tokens[role] = r.principal("the-"+role, access.KindUser, api.Grant{Role: role})
	}
	r.principal("eve1", access.KindUser, api.Grant{Role: "viewer"})
	var declared adminapi.ConfigBody
	must.NoError(t, r.admin().CallOK(t.Context(), "GET", r.url("/v1/config"), "", &declared))
	description := fetch(t, r.admin(), r.Nodes[0], "openapi-3.0.json") + "/openapi-3.0.json"
	plan := map[string]any{
		"tokens": tokens, "known": known(t),
		"seed":   must.Get(strconv.ParseUint(cmp.Or(os.Getenv("SEED"), fmt.Sprint(time.Now().UnixNano())), 10, 64))(t),
		"config": string(must.Get(json.Marshal(declared.Config))(t)),
	}
	run := func(description string, requests, atATime int, at ...*lab.Node) (string, error) {
		var urls []string
		for _, n := range at {
			urls = append(urls, n.URL())
		}
		plan["description"], plan["requests"], plan["atATime"], plan["urls"] = description, requests, atATime, urls
		return r.Client.Exec(t.Context(), lab.Command{Argv: []string{program}, Env: []string{"SSL_CERT_FILE=" + r.Admin.CA}, Stdin: string(must.Get(json.Marshal(plan))(t))})
	}
	passes := func(out string, err error) string {
		if t.Log(out); err != nil {
			t.Error(err)
		}
		return out
	}

	requests := 1000
	if full() {
		requests = 100_000
	}
	for _, m := range regexp.MustCompile(`no success: (.*)`).FindAllStringSubmatch(passes(run(description, requests, 12, r.Nodes...)), -1) {
		if full() && !slices.Contains(outOfReach, m[1]) {
			t.Errorf("%s was never reached: see known", m[1])
		}
	}

	// It finds the lies of a description: a status, a field, a role, and what a valid request is.
	lies := strings.NewReplacer(`"401":`, `"402":`, `"rule":`, `"law":`, `"viewer"`, `"visitor"`, `"name":"X-Request-Id","schema":{"type":"string"`, `"name":"X-Request-Id","schema":{"type":"boolean"`)
	out, _ := run(lab.WriteFile(t, t.TempDir(), "lies.json", lies.Replace(lab.ReadFile(t, description))), 200, 12, r.Nodes...)
	must.NoError(t, lab.CheckContains(out, "the status is not described", `"rule" is unsupported`, "a role that may not", "accepted: a wrong value"))

	r.Nodes[1].Kill()
	r.Nodes[2].Kill()
	plan["noMajority"] = true
	must.NoError(t, lab.CheckContains(passes(run(description, requests/50+100, 100, r.Nodes[0])), " 503:"))
}
