//go:build integration

package siteswitchover

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/recovery"
)

const plan = "there-and-back"

// practice is the command that runs it. The spare host is powered off more often than the witnesses allow.
func practice(how string) []string {
	return []string{"plan", "run", plan, "--to", sites[1], "--reason", "practice", "--override", "fence.rate", how}
}

// TestThereAndBack runs the plan as it is, and then once for each step, at which the witnesses' leader is killed.
// The sample is one of those steps. One step alone: -run TestThereAndBack/move-web.
func TestThereAndBack(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var steps []string
	for _, m := range regexp.MustCompile(`id: ([a-z-]+)`).FindAllStringSubmatch(lab.ReadFile(t, "testdata/site.yaml"), -1) {
		steps = append(steps, m[1])
	}
	if full {
		// The first of each kind comes first, so that a campaign that is cut short has seen them all.
		first := []string{"move-shop", "move-web", "drain-shop", "resume-shop", "warm", "gate", "cost-shop", "spare-off", "tell", "lower", "serves-billing", "check-agent"}
		steps = slices.Concat([]string{"calm"}, first, slices.DeleteFunc(steps, func(id string) bool { return slices.Contains(first, id) }))
	} else {
		steps = steps[rand.N(len(steps)):][:1]
	}
	for _, step := range steps {
		t.Run(step, func(t *testing.T) { r.round(t, step) })
	}
}

// round is one execution, while clients write.
func (r *rig) round(t *testing.T, step string) {
	epochs, starts := r.settled(t), len(r.lines("starts"))
	acked, stops := map[string]func() []probe.Ack{}, make([]func(), 1)
	acked[web], stops[0] = r.client(t)
	var writers []*probe.WriteProbe
	for _, d := range r.databases {
		w := &probe.WriteProbe{Finder: probe.StaticFinder{r.front.IP()}, Port: d.port, Dial: r.anna.Client.DialContext, Interval: every}
		writers, acked[d.name], stops = append(writers, w), w.Acked, append(stops, must.Run(t, w.Run))
	}
	served := func() { // so no drain is open
		now := time.Now()
		for name, all := range acked {
			lab.WaitFor(t, lab.DefaultTimeout, "an answer of "+name, func() bool { a := all(); return len(a) > 0 && a[len(a)-1].At.After(now) })
		}
	}
	served()

	leader := r.anna.WaitLeader(t)
	victim := leader.Process
	began, killed := r.watch(t, leader, step)
	printed := make(chan string, 1)
	go func() {
		out, _ := r.anna.CtlWithInput(t, "", practice("--yes")...)
		printed <- out
	}()
	var id uint64
	select {
	case id = <-began:
	case <-time.After(lab.DefaultTimeout):
		t.Fatal("it has not begun:\n" + <-printed)
	}
	approved := make(chan struct{})
	go func() { // bob tries until a leader takes his word
		defer close(approved)
		_ = lab.Poll(t.Context(), 2*lab.DefaultTimeout, "the gate", func(ctx context.Context) error {
			e, err := look(ctx, r.anna, id)
			if err == nil && e.Step("gate").State == recovery.Running && (step != "gate" || victim.Exited()) {
				_, err = r.bob.TryCtl(ctx, "execution", "approve", fmt.Sprint(id), "--reason", "all is well in the south", "--wait=false")
			}
			return lab.ErrorUnless(e != nil && e.Step("gate").HasEnded(), err)
		})
	}()
	if step != "calm" {
		if state, ok := <-killed; ok {
			t.Logf("%s was killed while %s was %s", leader.Name, step, state)
			r.anna.WaitLeader(t)
			r.anna.Start(t, leader)
		} else {
			t.Error("the step has not begun")
		}
	}
	e := execution(t, r.anna, id, "its end", ended)
	<-approved
	out := <-printed + r.anna.Ctl(t, "execution", "show", fmt.Sprint(id)) // the first has left at the gate
	lab.WriteFile(t, r.anna.Lab.LogDir(), fmt.Sprintf("execution-%d-%s.txt", id, step), out)
	served()
	for _, stop := range stops {
		stop()
	}
	t.Logf("execution %d is %s after %s. %s %s", id, e.State, e.Ended.Sub(e.Started).Round(100*time.Millisecond), e.Reason, e.NextStep)

	for i, w := range writers {
		if lost := lab.WaitValue(t, lab.DefaultTimeout, "the rows", w.LostRows); len(lost) > 0 {
			t.Errorf("%s has lost the acknowledged rows %v", r.databases[i].name, lost)
		}
	}
	if len(outstanding(e, recovery.StepDrain, recovery.DrainBegin))+len(outstanding(e, recovery.StepDNS, recovery.DNSLowerTTL)) > 0 || strings.Contains(r.constraints(t), "quorate") {
		t.Error("a drain, a low TTL or a constraint is left")
	}
	r.assertOnce(t, e, epochs, starts)
	if e.State != recovery.Completed {
		if step == "calm" || e.NextStep == "" || !strings.Contains(out, e.NextStep) {
			t.Errorf("it printed:\n%s", out)
		}
		for _, way := range regexp.MustCompile("`witnessctl ((?:execution failback|fence on) [^`]+)`").FindAllStringSubmatch(e.NextStep, -1) {
			r.anna.Ctl(t, append(strings.Fields(way[1]), "--reason", "the way out")...)
		}
		var last struct{ Executions []api.Execution }
		must.NoError(t, r.anna.Get(t.Context(), "/v1/executions?limit=1&consistent=true", &last))
		if back := last.Executions[0]; back.IsOpen() { // it would wait for an hour for the member on the spare host
			r.anna.Ctl(t, "execution", "abort", fmt.Sprint(back.ID), "--reason", "pg9 does not run")
		}
		r.switched = len(r.spare.Events())
		return
	}
	for _, name := range []string{"shop", "billing", web} {
		// Each was down twice. A leader's death may cost a gap of its own, so those of the moves are the two longest.
		gaps := probe.Outages(acked[name](), 0)
		slices.SortFunc(gaps, func(a, b probe.Outage) int { return int(b.Duration() - a.Duration()) })
		gaps = gaps[:2]
		slices.SortFunc(gaps, func(a, b probe.Outage) int { return a.From.Compare(b.From) })
		for i, way := range []string{"cost-", "back-cost-"} {
			s := way + strings.Replace(name, web, "web", 1)
			m := regexp.MustCompile(`(?m)(?:^|\s)` + s + `\b.*(?:recovery time(?: at least)?|longest gap between connections:) ([0-9.]+) s`).FindStringSubmatch(out)
			if m == nil {
				t.Fatalf("no recovery time of %s in:\n%s", s, out)
			}
			said, seen := must.Get(strconv.ParseFloat(m[1], 64))(t), gaps[i].Duration().Seconds()
			t.Logf("%s: printed %.2f s, the client saw %.2f s, difference %+.2f s", s, said, seen, said-seen)
			if full && step == "calm" && max(said-seen, seen-said) > 0.5 {
				t.Error("that is more than 0.5 s")
			}
		}
	}
}

// settled waits until all is in the north and well, and returns the epochs.
func (r *rig) settled(t *testing.T) map[string]uint64 {
	r.anna.WaitUpToDate(t)
	r.waitOn(t, "n1")
	epochs := map[string]uint64{}
	for _, d := range r.databases {
		d.WaitHealthy(t)
		lab.Wait(t, lab.DefaultTimeout, d.name+" in the north", func(ctx context.Context) error {
			c, err := r.cluster(ctx, d.name)
			epochs[d.name] = c.Epoch
			return lab.ErrorUnless(c.Holder == d.Members[0].Name, []any{c, err})
		})
	}
	r.anna.WaitCtlOutput(t, lab.DefaultTimeout, "", practice("--dry-run")...)
	return epochs
}

type clusterView struct {
	Holder string `json:"primary"`
	Epoch  uint64
}

func (r *rig) cluster(ctx context.Context, name string) (clusterView, error) {
	var body struct{ Cluster clusterView }
	err := r.anna.Get(ctx, "/v1/clusters/"+name+"?consistent=true", &body)
	return body.Cluster, err
}

// watch follows the events of the leader, and kills it at the first word of a step. It tells the id of the execution, and how
// the step was on another witness after that.
func (r *rig) watch(t *testing.T, leader *lab.Node, step string) (began chan uint64, killed chan string) {
	req := must.Get(http.NewRequestWithContext(t.Context(), "GET", leader.URL()+"/v1/events/stream", nil))(t)
	req.Header.Set("Authorization", "Bearer "+r.anna.Token)
	stream := must.Get(r.anna.Client.APIClient(0, nil).Client.Do(req))(t)
	began, killed = make(chan uint64, 1), make(chan string, 1)
	go func() {
		defer close(killed)
		defer stream.Body.Close()
		var id uint64
		for lines := bufio.NewScanner(stream.Body); lines.Scan(); {
			_, text, _ := strings.Cut(lines.Text(), `"text":"execution `)
			switch {
			case id == 0 && strings.Contains(text, "started plan "+plan):
				_, _ = fmt.Sscanf(text, "%d", &id)
				began <- id
			case strings.HasPrefix(text, fmt.Sprintf("%d, step %s ", id, step)):
				leader.Kill()
				var body struct{ Execution api.Execution }
				state := "begun, which only the leader had applied"
				if r.anna.Others(leader)[0].Get(t.Context(), fmt.Sprint("/v1/executions/", id), &body) == nil && body.Execution.Step(step).State != recovery.Pending {
					state = body.Execution.Step(step).State
				}
				killed <- state
				return
			case strings.HasPrefix(text, fmt.Sprintf("%d: stopped", id)):
				return
			}
		}
	}()
	return began, killed
}

// assertOnce holds the steps that are done against what the world outside has counted.
func (r *rig) assertOnce(t *testing.T, e *api.Execution, epochs map[string]uint64, starts int) {
	count := func(what string, got int, steps ...string) {
		if want := len(slices.DeleteFunc(steps, func(id string) bool { return e.Step(id).State != recovery.Done })); got != want {
			t.Errorf("%s: %d, by %d steps", what, got, want)
		}
	}
	for _, d := range r.databases {
		c := lab.WaitValue(t, lab.DefaultTimeout, d.name, func(ctx context.Context) (clusterView, error) { return r.cluster(ctx, d.name) })
		count("new epochs of "+d.name, int(c.Epoch-epochs[d.name]), "move-"+d.name, "back-move-"+d.name)
	}
	count("starts of the web service", len(r.lines("starts"))-starts, "move-web", "back-move-web")
	ours := fmt.Sprintf("-%d-", e.ID)
	count("runs of the hook", strings.Count(strings.Join(r.lines("warmed"), " "), ours), "warm")
	events := r.spare.Events()
	count("power events of the spare host", len(events)-r.switched, "spare-off", "spare-on")
	r.switched = len(events)
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := 0
	for key, calls := range r.called {
		if strings.Contains(key, ours) {
			if keys++; calls > 1 { // a call whose answer died with the leader comes again, under its key
				t.Logf("the webhook had %d calls with the key %s", calls, key)
			}
		}
	}
	count("keys at the webhook", keys, "tell", "done")
}

// outstanding returns the steps of one kind whose action has not been undone.
func outstanding(e *api.Execution, kind, action string) []*recovery.Step {
	var stored recovery.Execution
	for _, s := range e.Steps {
		stored.Steps = append(stored.Steps, &recovery.Step{
			StepSpec: recovery.StepSpec{ID: s.ID, Kind: s.Kind, Action: s.Action, Cluster: s.Cluster, Endpoint: s.Endpoint, Host: s.Host},
			State:    s.State, Dispatched: s.Dispatched, Undoes: s.Undoes,
		})
	}
	return stored.StepsToUndo(kind, action)
}
