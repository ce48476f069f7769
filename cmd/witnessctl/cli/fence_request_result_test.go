package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

const (
	fencePrimaryCommand = "fence off db1 --by anna --reason test --yes --key k"
	fenceReplicaCommand = "fence off db3 --by anna --reason test --yes --key k"
	// requestIDPlaceholder stands for the ID of the latest request in a command line.
	requestIDPlaceholder = "$REQUEST"
)

// afterProposalBackend calls a function after it has committed a command, which is before the
// witness responds.
type afterProposalBackend struct {
	*memapi.Backend
	afterProposal func()
}

func (b afterProposalBackend) Propose(ctx context.Context, cmd entry.Command) (witness.Result, error) {
	defer b.afterProposal()
	return b.Backend.Propose(ctx, cmd)
}

// latestRequest returns the stored request with the highest ID, or an empty request.
func (fx *fixture) latestRequest() *cluster.Request {
	latest := &cluster.Request{}
	for _, r := range fx.mem.State().Requests() {
		if r.ID > latest.ID {
			latest = r
		}
	}
	return latest
}

// proxyToWitness returns a reverse proxy for the witness that has a quorum.
func (fx *fixture) proxyToWitness() *httputil.ReverseProxy {
	target := must.Get(url.Parse(fx.urls["UP"]))(fx.t)
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
}

func isRequestPoll(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/v1/requests/")
}

// commandOutput is everything that a script can observe of a command.
type commandOutput struct {
	code           int
	stdout, stderr string
}

// runWithoutLeader runs a command line while the Raft leader makes no automatic decisions.
func runWithoutLeader(t *testing.T, line string) commandOutput {
	t.Helper()
	code, stdout, stderr := runCLI(t, strings.Fields(line)...)
	return commandOutput{code, stdout, stderr}
}

// decisionCase is a command whose request the Raft leader can decide before or after the response
// to the POST.
type decisionCase struct {
	name    string
	command string
	// prepare runs before the command, and beforeDecision runs after its POST was committed. Both
	// may be nil.
	prepare, beforeDecision func(*fixture)
	wantCode                int
	wantInJSON              string
}

// run runs the command in a new fixture. If isEarly is set, the Raft leader acts before the witness
// responds to the POST. Otherwise it acts when the first poll arrives.
func (c decisionCase) run(t *testing.T, format string, isEarly bool) commandOutput {
	t.Helper()
	var decidesOnProposal, wasPending atomic.Bool
	var decide func()
	fx := newFixture(t, func(fx *fixture, o *httpapi.Options) {
		decide = sync.OnceFunc(func() {
			if c.beforeDecision != nil {
				c.beforeDecision(fx)
			}
			fx.runUntilIdle()
		})
		o.Backend = afterProposalBackend{fx.mem, func() {
			if decidesOnProposal.Load() {
				decide()
			}
		}}
	})
	if c.prepare != nil {
		c.prepare(fx)
	}
	decidesOnProposal.Store(isEarly)

	proxy := fx.proxyToWitness()
	proxy.ModifyResponse = func(res *http.Response) error {
		if res.Request.Method == http.MethodPost {
			wasPending.Store(fx.latestRequest().Status == cluster.StatusPending)
		}
		return nil
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isRequestPoll(r) {
			decide()
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()

	line := strings.ReplaceAll(c.command, requestIDPlaceholder, fmt.Sprint(fx.latestRequest().ID))
	out := runWithoutLeader(t, line+" -o "+format+" --server "+server.URL)
	must.Equal(t, wasPending.Load(), !isEarly, "whether the request was pending when the witness responded")
	return out
}

func decisionCases() []decisionCase {
	const (
		approve    = "fence approve " + requestIDPlaceholder + " --by bert --reason test"
		failover   = forcedFailover + " --by anna --key k --timeout 2s"
		switchover = "switchover job --to a --override lease.behind --by anna --reason test --key k"
		noWait     = " --wait=false"
		refused    = `"status": "refused"`
		failed     = `"status": "failed"`
	)
	silenceBMC := func(fx *fixture) { fx.triggerEvent("bmc silent") }
	passDeadline := func(fx *fixture) { fx.triggerEvent("a minute passes") }
	requireApproval := func(fx *fixture) { fx.triggerEvent("policy two-person") }
	pausePatroni := func(fx *fixture) { fx.mem.Put(fx.t, "config", `{"ttl":20,"loop_wait":5,"pause":true}`, 0) }
	submitOnce := func(fx *fixture) { runWithoutLeader(fx.t, fencePrimaryCommand+" --timeout 1ms") }
	awaitApproval := func(fx *fixture) {
		requireApproval(fx)
		runWithoutLeader(fx.t, fenceReplicaCommand+" --timeout 1ms")
		fx.runUntilIdle()
	}
	addLeaseCluster := func(fx *fixture) {
		fx.mem.Configure(fx.t, func(cfg *witness.Config) {
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: "app", Site: "north", Addresses: []string{"10.0.0.9"}})
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    "job",
				Kind:    lease.Name,
				Fencing: cluster.FencingNone,
				Members: []cluster.MemberSpec{{Name: "a", Host: "app"}},
			})
		})
	}
	return []decisionCase{
		{"fence refused", fencePrimaryCommand, nil, nil, ExitRefused, refused},
		{"fence failed", fenceReplicaCommand, silenceBMC, nil, ExitUnconfirmed, failed},
		{"replayed key", fencePrimaryCommand, submitOnce, nil, ExitRefused, refused},
		{"switchover refused", switchover, addLeaseCluster, nil, ExitRefused, refused},
		{"failover refused", failover, nil, pausePatroni, ExitRefused, `"request": `},
		{"failover failed", failover, silenceBMC, nil, ExitUnconfirmed, `"request": `},
		{"approve refused", approve, awaitApproval, passDeadline, ExitRefused, refused},
		{"approve failed", approve, awaitApproval, silenceBMC, ExitUnconfirmed, failed},
		{"no wait refused", fencePrimaryCommand + noWait, nil, nil, ExitRefused, refused},
		{"no wait failed", fenceReplicaCommand + noWait, silenceBMC, nil, ExitUnconfirmed, failed},
		{"no wait done", fenceReplicaCommand + noWait, nil, nil, ExitOK, `"status": "done"`},
		{
			"no wait needs approval", fenceReplicaCommand + noWait, requireApproval, nil,
			ExitApprovalPending, `"status": "approval"`,
		},
		{"no wait approve failed", approve + noWait, awaitApproval, silenceBMC, ExitUnconfirmed, failed},
	}
}

func TestOutputDoesNotDependOnTheTimeOfTheDecision(t *testing.T) {
	for _, c := range decisionCases() {
		for _, format := range []string{formatTable, formatJSON} {
			t.Run(c.name+"/"+format, func(t *testing.T) {
				early, late := c.run(t, format, true), c.run(t, format, false)
				must.Equal(t, early, late)
				must.Equal(t, early.code, c.wantCode, early.stderr)
				if format == formatJSON {
					must.Equal(t, json.Valid([]byte(early.stdout)), true, "exactly one document:", early.stdout)
					must.Contain(t, early.stdout, c.wantInJSON)
				}
			})
		}
	}
}

// The replay is an entry in the Raft log, so only the index of the response differs.
func TestReplayOfAnEndedRequestPrintsTheSameOutput(t *testing.T) {
	fx := newFixture(t)
	index := regexp.MustCompile(`"index": \d+`)
	first := index.ReplaceAllString(fx.runCommand(fencePrimaryCommand+" -o json"), "")
	replay := index.ReplaceAllString(fx.runCommand(fencePrimaryCommand+" -o json"), "")
	must.Equal(t, replay, first)
	must.Contain(t, replay, `"status": "refused"`, "[exit 2]")
}

// wantErrorDocument fails the test unless a command has printed an error document with the given
// code, and has exited accordingly.
func wantErrorDocument(t *testing.T, out commandOutput, code api.Code) {
	t.Helper()
	var document api.Error
	must.NoError(t, json.Unmarshal([]byte(out.stdout), &document))
	must.Equal(t, document.Code, code, out.stdout)
	must.Equal(t, out.code, exitCode(&document))
}

func TestErrorWithoutAStoredRequestIsPrintedAsAnError(t *testing.T) {
	fx := newFixture(t)
	for line, code := range map[string]api.Code{
		"fence off db9 --by anna --reason test --yes":         api.CodeNotFound,
		"fence approve 999 --by bert --reason test":           api.CodeNotFound,
		fenceReplicaCommand + " --server " + fx.urls["ALONE"]: api.CodeNoQuorum,
	} {
		wantErrorDocument(t, runWithoutLeader(t, line+" -o json"), code)
	}
}

func TestRefusalIsReportedIfTheStatusCannotBeRead(t *testing.T) {
	fx := newFixture(t)
	must.Contain(t, fx.runCommand(fencePrimaryCommand), "[exit 2]")
	proxy := fx.proxyToWitness()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isRequestPoll(r) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	defer server.Close()
	wantErrorDocument(t, runWithoutLeader(t, fencePrimaryCommand+" -o json --server "+server.URL), api.CodeRefused)
}

func TestSlowPowerOffPrintsProgress(t *testing.T) {
	const action = `"action": {"kind": "fence-off", "host": "db3", "outcome": "pending"`
	responses := []string{
		`{"request": {"id": 7, "status": "pending"}}`,
		`{"request": {"id": 7, "status": "running"}, ` + action + `}}`,
		`{"request": {"id": 7, "status": "running"}, ` + action + `, "reason": "db3 is not off yet"}}`,
		`{"request": {"id": 7, "status": "done", "message": "db3 is confirmed off"}}`,
	}
	var served atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, responses[min(int(served.Add(1)), len(responses))-1])
	}))
	defer server.Close()
	newFixture(t) // The fixture isolates the command from the user's configuration.
	must.Equal(t, runWithoutLeader(t, fenceReplicaCommand+" --server "+server.URL), commandOutput{
		stdout: "done: db3 is confirmed off\n",
		stderr: "Still waiting for the power-off of db3.\nStill waiting: db3 is not off yet.\n",
	})
}
