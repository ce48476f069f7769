//go:build integration

package partition

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/api"
)

// addedDelay is the delay of the delay drills in drillsConfig.
const addedDelay = 300 * time.Millisecond

// drillsConfig is applied together with the cluster. db1 is at site1, and db2 is at site2.
const drillsConfig = `
tiers: [{name: test, rto: 5m, rpo: 5m}]
services: [{name: staging, environment: non-production, tier: test, depends_on: [cluster:demo]}]
endpoints: [{name: sql, driver: postgres, cluster: demo, settings: {database: postgres}}]
drills:
- {name: slow, kind: delay, cluster: demo, delay: 300ms, duration: 15s}
- {name: slow-long, kind: delay, cluster: demo, delay: 300ms, duration: 1h}
- {name: cut-primary, kind: partition, cluster: demo, duration: 35s}
- {name: cut-site1, kind: partition, site: site1, duration: 20s}
- {name: cut-site2, kind: partition, site: site2, duration: 15s}
- {name: cut-site2-long, kind: partition, site: site2, duration: 1h}
`

// testEnv is a two-member Patroni cluster with its witnesses, BMCs and agents.
type testEnv struct {
	*patroni.Witnesses
	// root is the test that owns the processes, so that they outlive the subtest that starts them.
	root     *testing.T
	db       *patroni.Cluster
	db1, db2 *patroni.Member
	bmcs     map[string]*lab.BMC     // The key is the member name.
	agents   map[string]*lab.Process // The key is the member name.
}

func newTestEnv(t *testing.T) *testEnv {
	l := lab.Open(t)
	r := &testEnv{
		Witnesses: patroni.NewWitnesses(t, l, nil),
		root:      t,
		bmcs:      map[string]*lab.BMC{},
		agents:    map[string]*lab.Process{},
	}
	r.db = patroni.NewCluster(t, l, r.Client,
		patroni.Settings{Endpoints: r.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2, SmallWAL: true})
	r.db1, r.db2 = r.db.Members[0], r.db.Members[1]
	for i, m := range r.db.Members {
		r.bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	r.ApplyConfig(t, r.db, r.bmcs, patroni.Policy{FastFailover: "on", AutoPowerOn: true, ExtraYAML: drillsConfig})
	r.db.Bootstrap(t)
	r.db.Exec(t, lab.ReadExample(t, "measuring/postgres.sql"))
	r.startAgent(r.db1, true)
	r.startAgent(r.db2, true)
	return r
}

// startAgent starts the agent of a member, after killing any earlier one. With optIn, the agent has
// the task from the guide.
func (r *testEnv) startAgent(m *patroni.Member, optIn bool) {
	t := r.root
	r.killAgent(m)
	_, task, _ := strings.Cut(lab.ReadExample(t, "network-drills/agent.yaml"), ".key\n")
	task = strings.Replace(task, "host: db1", "host: "+m.Host.Name(), 1)
	if !optIn {
		task = strings.Replace(task, "network_drills: true", "commands: {other: [/bin/true]}", 1)
	}
	name := "agent-" + m.Host.Name()
	config := fmt.Sprintf("witnesses: [%s]\nstate_dir: %s\n%s", r.URLs(), filepath.Join(r.Lab.DataDir(), name), task)
	path := lab.WriteFile(t, r.Lab.DataDir(), name+".yaml", config)
	r.agents[m.Name] = m.Host.MustStart(t, lab.Command{
		Argv: []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", path},
	})
}

// killAgent sends SIGKILL to the agent of a member, if it runs, and waits until it has exited.
func (r *testEnv) killAgent(m *patroni.Member) {
	if agent := r.agents[m.Name]; agent != nil && !agent.Exited() {
		agent.Kill()
		<-agent.Done()
	}
}

// startDrill starts the named drill, and returns the ID of its execution. It retries until the
// witnesses accept the request, which requires that everything is healthy.
func (r *testEnv) startDrill(t *testing.T, name string) uint64 {
	t.Helper()
	id := lab.WaitValue(t, lab.DefaultTimeout, "the start of "+name, func(ctx context.Context) (uint64, error) {
		var started api.CommitResponse
		err := r.Client.APIClient(10*time.Second, nil).CallOK(ctx, "POST",
			r.Nodes[0].URL()+"/v1/drills/"+name+"/run", `{"by":"anna","reason":"practice"}`, &started)
		return started.ID, err
	})
	t.Cleanup(func() {
		if t.Failed() { // Show what happened, and let the next subtest start its drill.
			steps, _ := r.TryCtl(context.Background(), "execution", "show", fmt.Sprint(id))
			t.Log(steps)
			_, _ = r.TryCtl(context.Background(), "drill", "abort", "--reason", "the test has failed")
		}
	})
	return id
}

// waitForStep waits until a step of an execution has ended. It fails the test unless the step has
// succeeded, and returns the text of the step's outcome.
func (r *testEnv) waitForStep(t *testing.T, id uint64, name string) string {
	t.Helper()
	step := lab.WaitValue(t, lab.DefaultTimeout, "step "+name, func(ctx context.Context) (*api.ExecutionStep, error) {
		var body api.ExecutionBody
		if err := r.Get(ctx, fmt.Sprintf("/v1/executions/%d?consistent=1", id), &body); err != nil {
			return nil, err
		}
		step := body.Execution.Step(name)
		return step, lab.ErrorUnless(step.HasEnded(), step.State)
	})
	if !step.Outcome.OK {
		t.Fatalf("step %s is %s: %s", name, step.State, step.Outcome.Text)
	}
	t.Log(name, step.Outcome.Text)
	return step.Outcome.Text
}

// expectResult waits for the result of a drill, and returns it. It checks the outcome, and that the
// reason contains all of wantReason.
func (r *testEnv) expectResult(t *testing.T, id uint64, outcome string, wantReason ...string) *api.DrillResult {
	t.Helper()
	result := lab.WaitValue(t, 2*lab.DefaultTimeout, "the result", func(ctx context.Context) (*api.DrillResult, error) {
		var body api.DrillHistoryBody
		err := r.Get(ctx, "/v1/drills/history?consistent=1", &body)
		if n := len(body.Results); n > 0 && body.Results[n-1].ID == id {
			return body.Results[n-1], nil
		}
		return nil, errors.Join(errors.New("the drill has no result yet"), err)
	})
	must.Equal(t, result.Outcome, outcome, result.Reason)
	must.Contain(t, result.Reason, wantReason...)
	return result
}

// hasFaultRules reports whether the nftables table of a fault exists on a member's host.
func hasFaultRules(t *testing.T, m *patroni.Member) bool {
	return strings.Contains(m.Host.Run(t, "nft", "list", "tables"), "quorate-drill")
}

// noResponse is the round trip time of an address that does not respond.
const noResponse = 1500 * time.Millisecond

// measureRoundTrip returns the fastest of three TCP handshakes with the PostgreSQL port at an
// address, or noResponse. A refusal counts as a response. The measurement is independent of the
// agent's.
func measureRoundTrip(t *testing.T, from *lab.Host, ip string) time.Duration {
	results := make(chan time.Duration)
	for range 3 {
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), noResponse)
			defer cancel()
			began := time.Now()
			conn, err := from.DialContext(ctx, "tcp", net.JoinHostPort(ip, "5432"))
			took := time.Since(began)
			if err == nil {
				_ = conn.Close()
			} else if !errors.Is(err, syscall.ECONNREFUSED) {
				took = noResponse
			}
			results <- took
		}()
	}
	return min(<-results, <-results, <-results, noResponse)
}

// These are the results of describePath.
const (
	pathNormal  = "normal"
	pathDelayed = "delayed"
	pathCut     = "cut"
)

// describePath classifies the network path from a host to an address.
func describePath(t *testing.T, from *lab.Host, ip string) string {
	switch took := measureRoundTrip(t, from, ip); {
	case took >= noResponse:
		return pathCut
	case took >= addedDelay:
		return pathDelayed
	}
	return pathNormal
}

// expectPath fails the test unless the path from a host to an address is in the wanted state.
func expectPath(t *testing.T, from *lab.Host, ip, want string) {
	t.Helper()
	if got := describePath(t, from, ip); got != want {
		t.Errorf("the path from %s to %s is %s, want %s", from.Name(), ip, got, want)
	}
}
