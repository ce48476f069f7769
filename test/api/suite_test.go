//go:build integration

package api

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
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
	"github.com/quorate/quorate/witness/alert"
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
- {name: moved, kind: lease, fencing: none, ttl: 10m, members: [{name: a, host: db10}, {name: b, host: db11}]}
plans:
- {name: gated, clusters: [held], steps: [{id: gate, kind: approve, timeout: 2s}]}
- name: reviewed
  clusters: [held]
  steps:
  - {id: first, kind: approve, timeout: 1h}
  - {id: second, kind: approve, timeout: 1h}
- name: slow
  clusters: [moved]
  steps:
  - {id: warm, kind: hook, cluster: moved, host: db10, command: warm, timeout: 1h}
  - {id: settle, kind: wait, duration: 1s}
`

// knownValues returns values with which generated requests can succeed, such as the names of
// existing objects. A key is the name of a parameter or field, or "operation.name" for a single
// operation.
func knownValues(t *testing.T) map[string][]string {
	_, key, _ := ed25519.GenerateKey(nil)
	request := must.Get(x509.CreateCertificateRequest(nil, &x509.CertificateRequest{}, key))(t)
	principals, witnesses := numberedNames("eve", 4), []string{"w2", "w4"}
	return map[string][]string{
		"host":                     {"db1", "db2", "db3", "db5", "pay", "pay"},
		"cluster":                  {"demo", "held", "ring", "pay-cluster"},
		"member":                   {"a", "b"},
		"to":                       {"a", "b"},
		"plan":                     {"gated", "gated", "held", "ring"},
		"step":                     {"gate"},
		"mode":                     {"planned"},
		"lease":                    {"job"},
		"session":                  numberedNames("session-", 20),
		"zone":                     {"db.example.org"},
		"pool":                     {"web"},
		"target":                   {"a", "b"},
		"role":                     {"viewer", "fencer", "cluster:demo"},
		"reason":                   {"a test"},
		"override":                 {"fence.primary", "fence.rate", "fence.blast-radius"},
		"nonce":                    {"0123456789abcdef"},
		"peer":                     {"10.0.2.11:7400", "10.0.9.30:7400"},
		"name":                     principals,
		"delete-principal.name":    principals[1:],
		"principals":               principals,
		"owner":                    principals,
		"by":                       principals,
		"enforce-access.name":      {"demo"},
		"trace-name.name":          {"web.db.example.org", "demo.db.example.org"},
		"add-witness.name":         witnesses,
		"remove-witness.name":      witnesses,
		"replace-witness.name":     witnesses,
		"set-witness-address.name": witnesses,
		"set-vote.name":            witnesses,
		"delete-config.name":       {"pool/web", "host/db5"},
		"confirm":                  {"web"},
		"file":                     {"sites: [{name: east}]"},
		"key":                      numberedNames("key", 100),
		"Idempotency-Key":          numberedNames("key", 100),
		"Last-Event-ID":            {"0", "50", "99999999"},
		"problem.code":             {"refused"},
		"lose":                     {"host:db1", "cluster:demo", "witness:w1"},
		"read":                     {"/v1/status", "/v1/clusters/demo"},
		"pause-cluster.cluster":    {"job"},
		"resume-cluster.cluster":   {"job"},
		"get-runbook.kind":         {alert.Kinds[0].ID},
		"Traceparent":              {"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"},
		"request": {
			string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: request})),
		},
	}
}

// writePatroniKeys makes member a the primary of a cluster and member b its replica, by writing the
// keys that Patroni would write. Their lease outlasts the test.
func (env *testEnv) writePatroniKeys(cluster string) {
	env.t.Helper()
	etcd, ctx := must.Get(clientv3.New(clientv3.Config{
		Endpoints:   []string{env.Nodes[0].Addr(lab.EtcdPort)},
		TLS:         env.Admin.TLS(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(env.Client.DialTCP)},
	}))(env.t), env.t.Context()
	defer etcd.Close()
	lease, prefix := clientv3.WithLease(must.Get(etcd.Grant(ctx, 7200))(env.t).ID), "/service/"+cluster+"/"
	for name, role := range map[string]string{"a": "master", "b": "replica"} {
		must.Get(etcd.Put(ctx, prefix+"members/"+name,
			`{"role":"`+role+`","state":"running","xlog_location":1,"timeline":1}`, lease))(env.t)
	}
	hasNoLeader := clientv3.Compare(clientv3.CreateRevision(prefix+"leader"), "=", 0)
	acquireLeaderKey := clientv3.OpPut(prefix+"leader", "a", lease)
	must.Get(etcd.Txn(ctx).If(hasNoLeader).Then(acquireLeaderKey).Commit())(env.t)
}

// An exampleRequest is a valid request for an API operation. The conformance suite sends it as the
// administrator, and checks the response like that of a generated request.
type exampleRequest struct {
	Operation, Path, Body string
}

// prepareExamples returns requests for the operations that succeed only in a state that random
// requests rarely reach. It also creates that state: the plan "slow" waits for an agent, the plan
// "reviewed" waits for an approval, and member b has replaced member a as the primary of the cluster
// "moved". config is the current configuration.
func (env *testEnv) prepareExamples(config string) []exampleRequest {
	env.t.Helper()
	post := func(path, body string, response any) {
		env.t.Helper()
		status, text, err := env.adminClient().Call(env.t.Context(), "POST", env.firstWitnessURL(path), body, response)
		if err != nil || status >= 300 {
			env.t.Fatalf("POST %s failed with the response %d %s (%v)", path, status, text, err)
		}
	}
	memberFields := func(member string) string {
		return fmt.Sprintf(`"member":%q,"session":"session-of-%[1]s","report":{"ready":true}`, member)
	}
	acquire := func(member string) {
		env.t.Helper()
		lab.Wait(env.t, lab.DefaultTimeout, "member "+member+" holds the lease", func(context.Context) error {
			var lease api.LeaseBody
			post("/v1/leases/moved/acquire", "{"+memberFields(member)+"}", &lease)
			if lease.Holder != member {
				return fmt.Errorf("the response is %+v", lease)
			}
			return nil
		})
	}

	acquire("a")
	var started api.ExecutionBody
	post("/v1/plans/slow/executions", `{"reason":"a test"}`, &started)
	id := started.Execution.ID
	lab.Wait(env.t, lab.DefaultTimeout, "the agent has a task", func(context.Context) error {
		var list api.TasksBody
		url := env.firstWitnessURL("/v1/clusters/moved/tasks?host=db10")
		if err := env.adminClient().CallOK(env.t.Context(), "GET", url, "", &list); err != nil || len(list.Tasks) > 0 {
			return err
		}
		return errors.New("the list of tasks is empty")
	})
	post("/v1/leases/moved/release", "{"+memberFields("a")+`,"leave":true}`, nil)
	acquire("b")

	post("/v1/plans/reviewed/executions", `{"reason":"a test"}`, &started)
	reviewed := fmt.Sprint("/v1/executions/", started.Execution.ID)

	execution := fmt.Sprint("/v1/executions/", id)
	return []exampleRequest{
		{"approve-execution", reviewed + "/approve", `{"step":"first","reason":"a test"}`},
		{"deny-execution", reviewed + "/deny", `{"step":"second","reason":"a test"}`},
		{"pause-execution", execution + "/pause", `{"reason":"a test"}`},
		{"resume-execution", execution + "/resume", `{"reason":"a test"}`},
		{"end-task", fmt.Sprintf("/v1/clusters/moved/tasks/%d/warm", id), `{"host":"db10","ok":true,"text":"done"}`},
		{"renew", "/v1/leases/moved/renew", "{" + memberFields("b") + "}"},
		{"start-failback", execution + "/failback", `{"dry_run":true}`},
		{"put-config", "/v1/config", config},
	}
}

// unreachableOperations are the API operations that cannot succeed in this test. These witnesses
// are not appliances, their membership does not change, and their access control was never open.
var unreachableOperations = []string{
	"put-update", "install-update", "get-appliance", "set-appliance", "confirm-appliance", "join", "move-leader",
	"enforce-access",
	// Some problem always prevents a drill here. See test/recovery/drills.
	"run-drill", "skip-drill", "get-report", "add-note",
	// No availability is recorded without a service. See test/services/report.
	"get-service-report",
	"report-storage",                                  // No storage check is configured. See test/storage/stretch.
	"get-alert", "acknowledge-alert", "test-receiver", // No receiver is configured, so there is no alert.
	// The suite knows no token to send, and there is no identity provider. See test/webui.
	"sign-in", "to-provider", "from-provider",
	// Change review is off, so there is no change.
	"get-change", "approve-change", "reject-change", "review-change",
	// Without a business service, there is no runbook.
	"get-service-runbook", "download-service-runbook", "sign-off-runbook",
	"get-service", // No business service is configured.
	"get-run",     // No primary is ever replaced here.
	"report-sbd",  // No corosync node is connected here. See test/disasters/pacemaker.
}

// TestOpenAPIConformance sends valid and invalid requests that are generated from the OpenAPI
// document, with every role and without authentication. Every response must match the document, no
// invalid request may be accepted, and a 5xx status is allowed only without a quorum.
//
// The generator is in testdata/tools/suite. SEED=n repeats the same random choices.
func TestOpenAPIConformance(t *testing.T) {
	t.Parallel()
	program := strings.TrimSpace(runToolScript(t, `go build -buildvcs=false -o bin/ ./suite; echo "$PWD/bin/suite"`))
	env := newTestEnv(t, "access: {rate_limit: 100000}", "timing: {heartbeat: 2s}")
	env.addHosts(numberedNames("db", 11)...)
	env.applyManifest(suiteConfig)
	env.addTwoPersonHosts("pay")
	env.writePatroniKeys("held")
	tokens := map[string]string{
		"nobody":       "",
		"cluster:NAME": env.createPrincipal("of-demo", access.KindServiceAccount, api.Grant{Role: "cluster:demo"}),
	}
	for _, role := range []string{"viewer", "operator", "approver", "fencer", "admin"} {
		tokens[role] = env.createPrincipal("the-"+role, access.KindUser, api.Grant{Role: role})
	}
	env.createPrincipal("eve1", access.KindUser, api.Grant{Role: "viewer"})
	var config adminapi.ConfigBody
	must.NoError(t, env.adminClient().CallOK(t.Context(), "GET", env.firstWitnessURL("/v1/config"), "", &config))
	description := downloadFiles(t, env.adminClient(), env.Nodes[0], "openapi-3.0.json") + "/openapi-3.0.json"
	seed := os.Getenv("SEED")
	if seed == "" {
		seed = fmt.Sprint(time.Now().UnixNano())
	}
	configJSON := string(must.Get(json.Marshal(config.Config))(t))
	plan := map[string]any{
		"tokens":   tokens,
		"known":    knownValues(t),
		"seed":     must.Get(strconv.ParseUint(seed, 10, 64))(t),
		"config":   configJSON,
		"examples": env.prepareExamples(configJSON),
	}
	runSuite := func(description string, requests, atATime int, at ...*lab.Node) (string, error) {
		var urls []string
		for _, n := range at {
			urls = append(urls, n.URL())
		}
		plan["description"] = description
		plan["requests"] = requests
		plan["atATime"] = atATime
		plan["urls"] = urls
		planJSON := must.Get(json.Marshal(plan))(t)
		command := lab.Command{
			Argv:  []string{program},
			Env:   []string{"SSL_CERT_FILE=" + env.Admin.CA},
			Stdin: string(planJSON),
		}
		return env.Client.Exec(t.Context(), command)
	}
	requirePass := func(out string, err error) string {
		t.Log(out)
		if err != nil {
			t.Error(err)
		}
		return out
	}

	requests := 1000
	if isFullRun() {
		requests = 100_000
	}
	for _, m := range regexp.MustCompile(`no success: (.*)`).FindAllStringSubmatch(
		requirePass(runSuite(description, requests, 12, env.Nodes...)), -1,
	) {
		if isFullRun() && !slices.Contains(unreachableOperations, m[1]) {
			t.Errorf("no request for the operation %s succeeded. Extend knownValues or prepareExamples", m[1])
		}
	}
	delete(plan, "examples") // The state that the examples need no longer exists.

	// As a negative control, the suite must find errors in a falsified document: a status, a field,
	// a role, and the definition of a valid request.
	falsify := strings.NewReplacer(`"401":`, `"402":`, `"rule":`, `"law":`, `"viewer"`, `"visitor"`,
		`"name":"X-Request-Id","schema":{"type":"string"`, `"name":"X-Request-Id","schema":{"type":"boolean"`)
	out, _ := runSuite(lab.WriteFile(t, t.TempDir(), "lies.json", falsify.Replace(lab.ReadFile(t, description))), 200,
		12, env.Nodes...)
	must.NoError(t, lab.CheckContains(out, "the status is not described", `"rule" is unsupported`,
		"a role that may not", "accepted: a wrong value"))

	env.Nodes[1].Kill()
	env.Nodes[2].Kill()
	plan["noMajority"] = true
	must.NoError(t, lab.CheckContains(requirePass(runSuite(description, requests/50+100, 100, env.Nodes[0])), " 503:"))
}
