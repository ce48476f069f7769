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

// fixture is the real state machine behind the real API, with BMCs that do what the
// test wants.
type fixture struct {
	t      *testing.T
	mem    *memapi.Backend
	server *httptest.Server
	silent atomic.Int64 // so many more times the BMCs do not answer
	asleep atomic.Bool  // no leader works
	offs   atomic.Int64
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
	t.Cleanup(w.mem.RunOnChange(w.work))
	return w
}

// work does what the leader and the BMCs do.
func (w *fixture) work() {
	if w.asleep.Load() {
		return
	}
	w.mem.RunLeaderUntilIdle(w.t, func(act *cluster.Action) cluster.ActionResult {
		f := cluster.ActionResult{Action: act.ID, Executor: "w1", Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff, Reason: "the BMC says so, twice"}
		switch {
		case w.silent.Add(-1) >= 0:
			f.Outcome, f.EvidenceKind, f.Reason = cluster.OutcomeUnknown, host.EvidenceUnknown, "the BMC does not answer"
		case act.Kind == cluster.ActionFenceOn:
			f.EvidenceKind = ""
		default:
			w.offs.Add(1)
		}
		return f
	})
}

// agent calls the agent as Pacemaker does and returns its exit code, its output
// and its errors.
func (w *fixture) agent(input string) (int, string, string) {
	w.t.Helper()
	return call(w.t, input+"\nurl="+w.server.URL)
}

func call(t *testing.T, input string) (int, string, string) {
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
		{name: "monitor of no cluster of ours", in: "action=monitor\ncluster=other", code: 1, errs: `have no cluster "other"`},
		{name: "validate-all", in: "action=validate-all\nnodename=node1\nport=node1"},
		{name: "status", in: "action=status\nplug=pg2"},
		{name: "unknown node", in: "action=off\nplug=pg9", code: 1, errs: `have no node "pg9". The known nodes are: pg1, pg2, db3`},
		{name: "a node of nobody's cluster", in: "action=off\nplug=db3\ncluster=demo", code: 1, errs: `have no node "db3" in cluster demo`},
		{name: "off", in: "action=off\nnodename=pg2\nport=pg2", out: "db2: "},
		{name: "status of what is off", in: "action=status\nplug=pg2", code: exitOff},
		{name: "off again", in: "action=off\nplug=db2", out: "db2: "},
		{name: "list-status of what is off", in: "action=list-status\ncluster=demo", out: "pg1,db1,unknown\npg2,db2,off\n"},
		{name: "on", in: "action=on\nplug=pg2", out: "db2: "},
		{name: "reboot", in: "plug=pg2", out: "db2: "},
		{name: "a node without a device", in: "action=off\nplug=db3", code: 1, errs: "refused by rule fence.device"},
	} {
		code, out, errs := w.agent(c.in)
		if code != c.code || !strings.HasPrefix(out, c.out) || !strings.Contains(errs, c.errs) || c.errs == "" && errs != "" {
			t.Errorf("%s: code %d, out %q, errors %q", c.name, code, out, errs)
		}
	}
}

func TestMain(m *testing.M) {
	settledTime, firstPause, lastPause = 0, time.Millisecond, time.Millisecond
	evidencePoll = 10 * time.Millisecond
	m.Run()
}

// byHand calls the agent as people do, who want to know at once.
func (w *fixture) byHand(argv ...string) (int, string) {
	w.t.Helper()
	var out, errs bytes.Buffer
	code := Run(w.t.Context(), "dev", append(argv, "-u", w.server.URL), nil, &out, &errs)
	return code, errs.String()
}

func TestUnprovenIsFailure(t *testing.T) {
	w := newFixture(t)
	w.silent.Store(5)
	code, errs := w.byHand("-o", "off", "-n", "pg2")
	if code != exitFail || !strings.Contains(errs, "the power action is unconfirmed") {
		t.Errorf("code %d, errors %q", code, errs)
	}
	if code, _, _ := w.agent("action=status\nplug=pg2"); code != exitOK {
		t.Errorf("status: %d", code)
	}
	// Pacemaker would call again at once, and give up after ten times: the agent goes on until the device answers.
	if code, _, errs := w.agent("action=off\nplug=pg2"); code != exitOK {
		t.Errorf("code %d, errors %q", code, errs)
	}
	if n := len(maps.Collect(w.mem.State().Requests())); n != 6 {
		t.Errorf("%d orders, want 5 that proved nothing and one that did", n)
	}
}

// TestRefusalThatPasses: a refusal that may be over in a moment is waited for, without an order for each look. One of two
// nodes is off, so that the other one may not be powered off, until it is on again.
func TestRefusalThatPasses(t *testing.T) {
	w := newFixture(t)
	looks := 0
	api := w.server.Config.Handler
	server := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		raw, err := io.ReadAll(r.Body)
		if err != nil {
			t.Error(err)
		}
		if bytes.Contains(raw, []byte(`"dry_run":true`)) {
			if looks++; looks == 5 {
				w.byHand("-o", "on", "-n", "pg1")
			}
		}
		r.Body = io.NopCloser(bytes.NewReader(raw))
		api.ServeHTTP(rw, r)
	}))
	t.Cleanup(server.Close)
	if code, errs := w.byHand("-o", "off", "-n", "pg1"); code != exitOK {
		t.Fatal(errs)
	}
	if code, errs := w.byHand("-o", "off", "-n", "pg2"); code != exitFail || !strings.Contains(errs, "fence.blast-radius") {
		t.Fatal(code, errs)
	}
	code, out, errs := call(t, "action=off\nplug=pg2\nurl="+server.URL)
	if code != exitOK || !strings.HasPrefix(out, "db2: ") || looks != 5 {
		t.Errorf("code %d after %d looks: %s%s", code, looks, out, errs)
	}
	refused := 0
	for _, r := range w.mem.State().Requests() {
		if r.Status == cluster.StatusRefused {
			refused++
		}
	}
	if refused != 2 {
		t.Errorf("%d refused orders are in the history, want that by hand and one of the agent", refused)
	}
}

// TestPersonSaysNo: that is not asked again.
func TestPersonSaysNo(t *testing.T) {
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
	if code, _, errs := w.agent("action=off\nplug=pg2"); code != exitFail || !strings.Contains(errs, "it is healthy") {
		t.Errorf("code %d: %s", code, errs)
	}
	for _, r := range w.mem.State().Requests() {
		a := agent{now: func() time.Time { return time.UnixMilli(r.Wall).Add(time.Minute) }} // Pacemaker's next call
		if !a.denied(&api.Request{Rule: r.Rule, Time: time.UnixMilli(r.Wall)}) {
			t.Errorf("bert would be asked again: %+v", r)
		}
		if a.now = time.Now; a.denied(&api.Request{Rule: r.Rule, Time: time.UnixMilli(r.Wall)}) {
			t.Error("nobody would ever be asked again")
		}
	}
}

// A fencer that loses its agent in mid-operation calls it again.
func TestKilledAgentIsFollowedByAnother(t *testing.T) {
	w := newFixture(t)
	w.asleep.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	in := "action=off\nplug=pg2\nurl=" + w.server.URL
	var out, errs bytes.Buffer
	go func() { ended <- Run(ctx, "dev", nil, strings.NewReader(in), &out, &errs) }()
	for end := time.Now().Add(time.Minute); len(maps.Collect(w.mem.State().Requests())) == 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("nothing was ordered")
		}
	}
	cancel()
	if code := <-ended; code != exitFail {
		t.Errorf("the first agent ended with %d", code)
	}
	w.asleep.Store(false)
	code, _, errs2 := w.agent("action=off\nplug=pg2")
	if code != exitOK {
		t.Errorf("code %d: %s", code, errs2)
	}
	if n := w.offs.Load(); n != 1 {
		t.Errorf("powered off %d times", n)
	}
}

func TestMetadata(t *testing.T) {
	code, out, errs := call(t, "action=metadata")
	if code != exitOK || errs != "" {
		t.Fatal(code, errs)
	}
	golden.Equal(t, "testdata/metadata.xml", out)
	if code, out, _ := call(t, "action=manpage"); code != exitOK || !strings.Contains(out, "Example:") {
		t.Errorf("manpage: %d, %q", code, out)
	}
}

// An incident is fenced once, however often the fencer asks; the next one again.
func TestOneFenceForEachIncident(t *testing.T) {
	w := newFixture(t)
	ask := func(action string, want int64) {
		t.Helper()
		if code, _, errs := w.agent("action=" + action + "\nplug=pg2"); code != exitOK {
			t.Fatalf("%s: code %d: %s", action, code, errs)
		}
		if n := w.offs.Load(); n != want {
			t.Errorf("after %s: powered off %d times, want %d", action, n, want)
		}
	}
	ask("off", 1)
	ask("off", 1) // proven, and not seen on since
	ask("on", 1)
	ask("off", 2)
	ask("on", 2)
	ask("reboot", 3) // the clock of this laboratory is far from ours: an old order never counts
	ask("reboot", 4)
}

func TestRepeatedRebootStands(t *testing.T) {
	h := &api.Host{}
	at := time.UnixMilli(1_000_000)
	a := agent{options: options{action: "reboot"}, now: func() time.Time { return at.Add(3 * time.Second) }}
	done := &api.Request{Status: cluster.StatusDone, Time: at}
	if !a.holds(done, h, "off") || !a.holds(done, h, "on") {
		t.Error("the fencer's second call would reset the machine again")
	}
	a.now = func() time.Time { return at.Add(time.Minute) }
	if a.holds(done, h, "off") {
		t.Error("an old reset stands for a new one")
	}
	done.Status = cluster.StatusFailed
	a.now = func() time.Time { return at }
	if a.holds(done, h, "off") {
		t.Error("a failed order stands for a new one")
	}
}

// An order that nobody waits for any more, since the vote was being decided for
// minutes, would hit another situation than the one that it was meant for.
func TestOrdersAreGivenUp(t *testing.T) {
	w := newFixture(t)
	if code, _, errs := w.agent("action=reboot\nport=pg2"); code != 0 {
		t.Fatal(errs)
	}
	for _, r := range w.mem.State().Requests() {
		if r.Timeout <= 0 || r.Timeout > 10*time.Minute {
			t.Errorf("%s is given up after %v", r.Kind, r.Timeout)
		}
	}
}

// Pacemaker logs each line of an agent, and reads its list by commas.
func TestHostileText(t *testing.T) {
	for _, text := range escapetest.Corpus {
		said := escapetest.WithMarkers("", text)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusForbidden)
			}
			_ = json.NewEncoder(w).Encode(map[string]any{"code": entry.CodeForbidden, "message": said, "hosts": []api.Host{{Name: "h", Member: said}}})
		}))
		for _, action := range []string{"list", "status --plug other", "off --plug h"} {
			var out strings.Builder
			Run(t.Context(), "dev", strings.Fields("--url "+server.URL+" --action "+action), nil, &out, &out)
			if err := escapetest.Check(out.String()); err != nil || strings.Count(out.String(), "\n") != 1 || !strings.Contains(out.String(), "Q!z") {
				t.Errorf("%s: %q: %v", action, out.String(), err)
			}
		}
		server.Close()
	}
}
