package fenceagent

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// fixture runs the real state machine behind the real HTTP API, with simulated BMCs.
type fixture struct {
	t               *testing.T
	mem             *memapi.Backend
	server          *httptest.Server
	bmcFailuresLeft atomic.Int64 // bmcFailuresLeft is how many more times the BMCs do not respond.
	leaderPaused    atomic.Bool  // leaderPaused stops the simulated leader.
	powerOffs       atomic.Int64
	stopLeader      func() // stopLeader stops the simulated leader for good, and waits for it.
}

func newFixture(t *testing.T) *fixture { return newFixtureOf(t, "testdata/lab.yaml") }

func newFixtureOf(t *testing.T, config string) *fixture {
	t.Helper()
	w := &fixture{t: t, mem: memapi.New(httpapi.NodeInfo{
		Name: "w1", Role: "leader", Leader: "w1", Term: 3, HasQuorum: true,
		Witnesses: []adminapi.WitnessInfo{{Name: "w1", Alive: true, Voter: true}},
	})}
	w.mem.BootstrapFromFile(t, config)
	w.server = httptest.NewServer(httpapi.New(httpapi.Options{Backend: w.mem}))
	t.Cleanup(w.server.Close)
	w.stopLeader = w.mem.RunOnChange(w.runLeader)
	t.Cleanup(w.stopLeader)
	return w
}

// runLeader runs the leader until it is idle, and simulates the BMCs that execute its actions.
func (w *fixture) runLeader() {
	if w.leaderPaused.Load() {
		return
	}
	w.mem.RunLeaderUntilIdle(w.t, func(act *cluster.Action) cluster.ActionResult {
		f := cluster.ActionResult{
			Action:       act.ID,
			Executor:     "w1",
			Outcome:      cluster.OutcomeConfirmed,
			EvidenceKind: host.EvidenceObservedOff,
			Reason:       "the BMC says so, twice",
		}
		switch {
		case w.bmcFailuresLeft.Add(-1) >= 0:
			f.Outcome = cluster.OutcomeUnknown
			f.EvidenceKind = host.EvidenceUnknown
			f.Reason = "the BMC does not answer"
		case act.Kind == cluster.ActionFenceOn:
			f.EvidenceKind = ""
		default:
			w.powerOffs.Add(1)
		}
		return f
	})
}

// runAgent calls the agent as Pacemaker does, with the fixture's URL. It returns the exit code, the
// standard output and the standard error.
func (w *fixture) runAgent(input string) (int, string, string) {
	w.t.Helper()
	return runWithInput(w.t, input+"\nurl="+w.server.URL)
}

// runWithInput runs the agent with options on standard input. It returns the exit code, the
// standard output and the standard error.
func runWithInput(t *testing.T, input string) (int, string, string) {
	t.Helper()
	var out, errs bytes.Buffer
	code := Run(t.Context(), "dev", nil, strings.NewReader(input), &out, &errs)
	return code, out.String(), errs.String()
}

func TestActions(t *testing.T) {
	w := newFixture(t)
	for _, c := range []struct {
		name, in  string
		code      int
		out, errs string
	}{
		{name: "list", in: "action=list", out: "pg1,db1\npg2,db2\ndb3,\n"},
		{name: "list of a cluster", in: "action=list\ncluster=demo", out: "pg1,db1\npg2,db2\n"},
		{name: "list-status", in: "action=list-status\ncluster=demo", out: "pg1,db1,unknown\npg2,db2,unknown\n"},
		{name: "monitor", in: "action=monitor\ncluster=demo"},
		{
			name: "monitor of no cluster of ours",
			in:   "action=monitor\ncluster=other",
			code: 1,
			errs: `cluster "other" is not configured`,
		},
		{name: "validate-all", in: "action=validate-all\nnodename=node1\nport=node1"},
		{name: "status", in: "action=status\nplug=pg2"},
		{
			name: "unknown node",
			in:   "action=off\nplug=pg9",
			code: 1,
			errs: `has no node "pg9". The known nodes are: pg1, pg2, db3`,
		},
		{
			name: "a node of no cluster",
			in:   "action=off\nplug=db3\ncluster=demo",
			code: 1,
			errs: `has no node "db3" in cluster demo`,
		},
		{name: "off", in: "action=off\nnodename=pg2\nport=pg2", out: "db2: "},
		{name: "status of what is off", in: "action=status\nplug=pg2", code: exitOff},
		{name: "off again", in: "action=off\nplug=db2", out: "db2: "},
		{
			name: "list-status of what is off",
			in:   "action=list-status\ncluster=demo",
			out:  "pg1,db1,unknown\npg2,db2,off\n",
		},
		{name: "on", in: "action=on\nplug=pg2", out: "db2: "},
		{name: "reboot", in: "plug=pg2", out: "db2: "},
		{name: "a node without a device", in: "action=off\nplug=db3", code: 1, errs: "refused by rule fence.device"},
	} {
		code, out, errs := w.runAgent(c.in)
		hasUnexpectedErrors := c.errs == "" && errs != ""
		errorsMatch := strings.Contains(errs, c.errs) && !hasUnexpectedErrors
		if code != c.code || !strings.HasPrefix(out, c.out) || !errorsMatch {
			t.Errorf("%s: code %d, out %q, errors %q", c.name, code, out, errs)
		}
	}
}

func TestMain(m *testing.M) {
	minFailureTime = 0
	firstPause = time.Millisecond
	maxPause = time.Millisecond
	evidencePoll = 10 * time.Millisecond
	m.Run()
}

// runWithArgs calls the agent with arguments, as an operator does, so that the agent does not
// retry. It returns the exit code and the standard error.
func (w *fixture) runWithArgs(argv ...string) (int, string) {
	w.t.Helper()
	var out, errs bytes.Buffer
	code := Run(w.t.Context(), "dev", append(argv, "-u", w.server.URL), nil, &out, &errs)
	return code, errs.String()
}

func TestUnconfirmedPowerOffIsFailure(t *testing.T) {
	w := newFixture(t)
	w.bmcFailuresLeft.Store(5)
	code, errs := w.runWithArgs("-o", "off", "-n", "pg2")
	if code != exitFail || !strings.Contains(errs, "the power action failed or is unconfirmed") {
		t.Errorf("code %d, errors %q", code, errs)
	}
	if code, _, _ := w.runAgent("action=status\nplug=pg2"); code != exitOK {
		t.Errorf("status: %d", code)
	}
	// Pacemaker would retry at once and give up after ten times, so the agent itself retries until
	// the device responds.
	if code, _, errs := w.runAgent("action=off\nplug=pg2"); code != exitOK {
		t.Errorf("code %d, errors %q", code, errs)
	}
	if n := len(maps.Collect(w.mem.State().Requests())); n != 6 {
		t.Errorf("got %d requests, want 5 unconfirmed and 1 confirmed", n)
	}
}

// TestTemporaryRefusalIsRetried checks that the agent waits out a temporary refusal with dry runs
// instead of real requests. One of two nodes is off, so the other may not be powered off until the
// first is on again.
func TestTemporaryRefusalIsRetried(t *testing.T) {
	w := newFixture(t)
	dryRuns := 0
	api := w.server.Config.Handler
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		raw, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		if bytes.Contains(raw, []byte(`"dry_run":true`)) {
			if dryRuns++; dryRuns == 5 {
				w.runWithArgs("-o", "on", "-n", "pg1")
			}
		}
		r.Body = io.NopCloser(bytes.NewReader(raw))
		api.ServeHTTP(rw, r)
	}))
	t.Cleanup(server.Close)
	if code, errs := w.runWithArgs("-o", "off", "-n", "pg1"); code != exitOK {
		t.Fatal(errs)
	}
	if code, errs := w.runWithArgs("-o", "off", "-n", "pg2"); code != exitFail ||
		!strings.Contains(errs, "fence.blast-radius") {
		t.Fatal(code, errs)
	}
	code, out, errs := runWithInput(t, "action=off\nplug=pg2\nurl="+server.URL)
	if code != exitOK || !strings.HasPrefix(out, "db2: ") || dryRuns != 5 {
		t.Errorf("got exit code %d after %d dry runs, want success after 5: %s%s", code, dryRuns, out, errs)
	}
	refused := 0
	for _, r := range w.mem.State().Requests() {
		if r.Status == cluster.StatusRefused {
			refused++
		}
	}
	if refused != 2 {
		t.Errorf("got %d refused requests in the history, want one manual request and one from the agent", refused)
	}
}

// TestDeniedRequestIsNotRepeated checks that an approver who has denied a request is not asked
// again at once.
func TestDeniedRequestIsNotRepeated(t *testing.T) {
	w := newFixture(t)
	cfg := *w.mem.State().Config
	cfg.Clusters = slices.Clone(cfg.Clusters)
	cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson
	w.mem.Do(t, witness.Configure{Config: cfg, By: "anna"})
	t.Cleanup(w.mem.RunOnChange(func() {
		for id, r := range w.mem.State().Requests() {
			if r.Status == cluster.StatusAwaitingApproval {
				w.mem.Do(t, cluster.Approve{Request: id, By: "bert", Reason: "it is healthy", Deny: true})
			}
		}
	}))
	if code, _, errs := w.runAgent("action=off\nplug=pg2"); code != exitFail ||
		!strings.Contains(errs, "it is healthy") {
		t.Errorf("code %d: %s", code, errs)
	}
	for _, r := range w.mem.State().Requests() {
		// This agent simulates Pacemaker's next call.
		a := agent{now: func() time.Time { return time.UnixMilli(r.Wall).Add(time.Minute) }}
		if !a.wasRecentlyDenied(&api.Request{Rule: r.Rule, Time: time.UnixMilli(r.Wall)}) {
			t.Errorf("bert would be asked again: %+v", r)
		}
		if a.now = time.Now; a.wasRecentlyDenied(&api.Request{Rule: r.Rule, Time: time.UnixMilli(r.Wall)}) {
			t.Error("an old denial still counts as recent, so the request would never be repeated")
		}
	}
}

// TestKilledAgentIsFollowedByAnother checks that the node is powered off only once if the agent is
// killed during the operation and the fencer calls it again.
func TestKilledAgentIsFollowedByAnother(t *testing.T) {
	w := newFixture(t)
	w.leaderPaused.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	in := "action=off\nplug=pg2\nurl=" + w.server.URL
	var out, errs bytes.Buffer
	go func() { ended <- Run(ctx, "dev", nil, strings.NewReader(in), &out, &errs) }()
	hasRequest := func() bool { return len(maps.Collect(w.mem.State().Requests())) != 0 }
	for end := time.Now().Add(time.Minute); !hasRequest(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("no request was submitted before the deadline")
		}
	}
	cancel()
	if code := <-ended; code != exitFail {
		t.Errorf("the first agent ended with %d", code)
	}
	w.leaderPaused.Store(false)
	code, _, errs2 := w.runAgent("action=off\nplug=pg2")
	if code != exitOK {
		t.Errorf("code %d: %s", code, errs2)
	}
	if n := w.powerOffs.Load(); n != 1 {
		t.Errorf("powered off %d times", n)
	}
}

func TestMetadata(t *testing.T) {
	code, out, errs := runWithInput(t, "action=metadata")
	if code != exitOK || errs != "" {
		t.Fatal(code, errs)
	}
	golden.Equal(t, "testdata/metadata.xml", out)
	if code, out, _ := runWithInput(t, "action=manpage"); code != exitOK || !strings.Contains(out, "Example:") {
		t.Errorf("manpage: %d, %q", code, out)
	}
}

// TestOneFenceForEachIncident checks that each incident causes exactly one power-off, however often
// the fencer asks.
func TestOneFenceForEachIncident(t *testing.T) {
	w := newFixture(t)
	ask := func(action string, want int64) {
		t.Helper()
		if code, _, errs := w.runAgent("action=" + action + "\nplug=pg2"); code != exitOK {
			t.Fatalf("%s: code %d: %s", action, code, errs)
		}
		if n := w.powerOffs.Load(); n != want {
			t.Errorf("after %s: powered off %d times, want %d", action, n, want)
		}
	}
	ask("off", 1)
	ask("off", 1) // The node is confirmed off and has not been seen running since.
	ask("on", 1)
	ask("off", 2)
	ask("on", 2)
	ask("reboot", 3) // The fixture's clock is far from the real time, so no earlier request counts as recent.
	ask("reboot", 4)
}

func TestRepeatedRebootReusesResult(t *testing.T) {
	h := &api.Host{}
	at := time.UnixMilli(1_000_000)
	a := agent{options: options{action: "reboot"}, now: func() time.Time { return at.Add(3 * time.Second) }}
	done := &api.Request{Status: cluster.StatusDone, Time: at}
	if !a.canReuseResult(done, h, "off") || !a.canReuseResult(done, h, "on") {
		t.Error("the fencer's second call would reset the machine again")
	}
	a.now = func() time.Time { return at.Add(time.Minute) }
	if a.canReuseResult(done, h, "off") {
		t.Error("an old reset stands for a new one")
	}
	done.Status = cluster.StatusFailed
	a.now = func() time.Time { return at }
	if a.canReuseResult(done, h, "off") {
		t.Error("the result of a failed request was reused for a new request")
	}
}

// TestRequestsHaveTimeout checks that requests expire. A request that is delayed for minutes while
// the quorum vote is decided would otherwise run in a situation for which it was not meant.
func TestRequestsHaveTimeout(t *testing.T) {
	w := newFixture(t)
	if code, _, errs := w.runAgent("action=reboot\nport=pg2"); code != 0 {
		t.Fatal(errs)
	}
	for _, r := range w.mem.State().Requests() {
		if r.Timeout <= 0 || r.Timeout > 10*time.Minute {
			t.Errorf("%s is given up after %v", r.Kind, r.Timeout)
		}
	}
}

// TestHostileText checks that text from a server is escaped, because Pacemaker logs each line of an
// agent's output and splits its node list at commas.
func TestHostileText(t *testing.T) {
	for _, text := range escapetest.Corpus {
		hostile := escapetest.WithMarkers("", text)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusForbidden)
			}
			_ = json.NewEncoder(w).Encode(map[string]any{
				"code":    entry.CodeForbidden,
				"message": hostile,
				"hosts":   []api.Host{{Name: "h", Member: hostile}},
			})
		}))
		for _, action := range []string{"list", "status --plug other", "off --plug h"} {
			var out strings.Builder
			Run(t.Context(), "dev", strings.Fields("--url "+server.URL+" --action "+action), nil, &out, &out)
			err := escapetest.Check(out.String())
			isOneLine := strings.Count(usererror.Unwrap(out.String()), "\n") == 1
			if err != nil || !isOneLine || !strings.Contains(out.String(), "Q!z") {
				t.Errorf("%s: %q: %v", action, out.String(), err)
			}
		}
		server.Close()
	}
}
