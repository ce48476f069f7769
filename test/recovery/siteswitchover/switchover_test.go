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

const planName = "there-and-back"

// planRunArgs returns the witnessctl arguments that run the plan, with --yes or --dry-run as
// modeFlag. They override the fencing rate limit, because the test powers the spare host off more
// often than the witnesses allow.
func planRunArgs(modeFlag string) []string {
	return []string{
		"plan", "run", planName, "--to", sites[1], "--reason", "practice", "--override", "fence.rate", modeFlag,
	}
}

// TestSwitchoverAndFailback runs the plan once undisturbed ("calm"), and then once for each step,
// killing the Raft leader at that step. The short test run picks one step at random. To select a
// step in a full run, use for example -run TestSwitchoverAndFailback/move-web.
func TestSwitchoverAndFailback(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	var steps []string
	for _, m := range regexp.MustCompile(`id: ([a-z-]+)`).FindAllStringSubmatch(lab.ReadFile(t, "testdata/site.yaml"),
		-1) {
		steps = append(steps, m[1])
	}
	if isFullRun {
		// One step of each kind comes first, so that a run that is cut short has covered all kinds.
		first := []string{
			"move-shop", "move-web", "drain-shop", "resume-shop", "warm", "gate", "cost-shop", "spare-off", "tell",
			"lower", "serves-billing", "check-agent",
		}
		steps = slices.Concat([]string{"calm"}, first, slices.DeleteFunc(steps, func(id string) bool {
			return slices.Contains(first, id)
		}))
	} else {
		steps = steps[rand.N(len(steps)):][:1]
	}
	for _, step := range steps {
		t.Run(step, func(t *testing.T) { r.runRound(t, step) })
	}
}

// runRound executes the plan once while clients write, and kills the Raft leader at the given step,
// unless step is "calm". No acknowledged row may be lost, no effect may happen twice, and no
// temporary change may remain. The execution may stop early after the kill, but it must then tell
// the operator how to recover.
func (r *fixture) runRound(t *testing.T, step string) {
	epochs := r.waitUntilSettled(t)
	starts := len(r.readLines("starts"))
	acked := map[string]func() []probe.Ack{} // The key is the name of the cluster.
	stops := make([]func(), 1)
	acked[webCluster], stops[0] = r.startClient(t)
	var writers []*probe.WriteProbe
	for _, d := range r.databases {
		w := &probe.WriteProbe{
			Finder:   probe.StaticFinder{r.front.IP()},
			Port:     d.port,
			Dial:     r.admin.Client.DialContext,
			Interval: writeInterval,
		}
		writers = append(writers, w)
		acked[d.name] = w.Acked
		stops = append(stops, must.Run(t, w.Run))
	}
	// waitForAcks waits for a new response to every client, which shows that no drain is in effect.
	waitForAcks := func() {
		now := time.Now()
		for name, all := range acked {
			lab.WaitFor(t, lab.DefaultTimeout, "an answer of "+name, func() bool {
				acks := all()
				return len(acks) > 0 && acks[len(acks)-1].At.After(now)
			})
		}
	}
	waitForAcks()

	leader := r.admin.WaitLeader(t)
	leaderProcess := leader.Process
	began, killed := r.killLeaderAtStep(t, leader, step)
	printed := make(chan string, 1)
	go func() {
		out, _ := r.admin.CtlWithInput(t, "", planRunArgs("--yes")...)
		printed <- out
	}()
	var id uint64
	select {
	case id = <-began:
	case <-time.After(lab.DefaultTimeout):
		t.Fatal("the execution did not start in time:\n" + <-printed)
	}
	approved := r.approveInBackground(t, id, step, leaderProcess)
	if step != "calm" {
		if state, ok := <-killed; ok {
			t.Logf("%s was killed while %s was %s", leader.Name, step, state)
			r.admin.WaitLeader(t)
			r.admin.Start(t, leader)
		} else {
			t.Error("the step has not started")
		}
	}
	execution := waitForExecution(t, r.admin, id, "its end", hasEnded)
	<-approved
	// `plan run` has exited at the approval step, so `execution show` supplies the remaining
	// output.
	out := <-printed + r.admin.Ctl(t, "execution", "show", fmt.Sprint(id))
	lab.WriteFile(t, r.admin.Lab.LogDir(), fmt.Sprintf("execution-%d-%s.txt", id, step), out)
	waitForAcks()
	for _, stop := range stops {
		stop()
	}
	duration := execution.Ended.Sub(execution.Started).Round(100 * time.Millisecond)
	t.Logf("execution %d is %s after %s. %s %s", id, execution.State, duration, execution.Reason, execution.NextStep)

	for i, w := range writers {
		if lost := lab.WaitValue(t, lab.DefaultTimeout, "the rows", w.LostRows); len(lost) > 0 {
			t.Errorf("%s has lost the acknowledged rows %v", r.databases[i].name, lost)
		}
	}
	openDrains := len(stepsToUndo(execution, recovery.StepDrain, recovery.DrainBegin))
	loweredTTLs := len(stepsToUndo(execution, recovery.StepDNS, recovery.DNSLowerTTL))
	if openDrains+loweredTTLs > 0 || strings.Contains(r.readConstraints(t), "quorate") {
		t.Error("a drain, a low TTL or a constraint is left")
	}
	r.assertEffectsHappenedOnce(t, execution, epochs, starts)
	if execution.State != recovery.Completed {
		if step == "calm" || execution.NextStep == "" || !strings.Contains(out, execution.NextStep) {
			t.Errorf("it printed:\n%s", out)
		}
		r.followRecoveryAdvice(t, execution.NextStep)
		return
	}
	checkRecoveryTimes(t, step, out, acked)
}

// approveInBackground tries to approve the step "gate" of an execution until that step has ended.
// If the leader is to be killed at that step, the approval waits until leaderProcess has exited.
// The returned channel is closed when the attempts end.
func (r *fixture) approveInBackground(
	t *testing.T, id uint64, killStep string, leaderProcess *lab.Process,
) <-chan struct{} {
	approved := make(chan struct{})
	go func() {
		defer close(approved)
		_ = lab.Poll(t.Context(), 2*lab.DefaultTimeout, "the gate", func(ctx context.Context) error {
			execution, err := getExecution(ctx, r.admin, id)
			awaitsApproval := err == nil && execution.Step("gate").State == recovery.Running
			if awaitsApproval && (killStep != "gate" || leaderProcess.Exited()) {
				_, err = r.approver.TryCtl(ctx, "execution", "approve", fmt.Sprint(id), "--reason",
					"all is well in the south", "--wait=false")
			}
			return lab.ErrorUnless(execution != nil && execution.Step("gate").HasEnded(), err)
		})
	}()
	return approved
}

// followRecoveryAdvice runs the failback and power-on commands that an incomplete execution
// suggests, so that the next round can start from the original state.
func (r *fixture) followRecoveryAdvice(t *testing.T, advice string) {
	commandPattern := regexp.MustCompile("`witnessctl ((?:execution failback|fence on) [^`]+)`")
	for _, match := range commandPattern.FindAllStringSubmatch(advice, -1) {
		r.admin.Ctl(t, append(strings.Fields(match[1]), "--reason", "the way out")...)
	}
	var last struct{ Executions []api.Execution }
	must.NoError(t, r.admin.Get(t.Context(), "/v1/executions?limit=1&consistent=true", &last))
	// The failback would wait for an hour for the member on the spare host, which never runs.
	if failback := last.Executions[0]; failback.IsOpen() {
		r.admin.Ctl(t, "execution", "abort", fmt.Sprint(failback.ID), "--reason", "pg9 does not run")
	}
	r.spareEventCount = len(r.spareBMC.Events())
}

// checkRecoveryTimes compares the recovery times that witnessctl printed in out with the outages
// that the clients saw. A difference fails the test only in the undisturbed round of a full run.
func checkRecoveryTimes(t *testing.T, killStep, out string, acked map[string]func() []probe.Ack) {
	for _, name := range []string{"shop", "billing", webCluster} {
		// Each cluster was down twice. Killing the leader may cause a further gap, so the two
		// longest gaps are taken as those of the switchovers.
		gaps := probe.Outages(acked[name](), 0)
		slices.SortFunc(gaps, func(a, b probe.Outage) int { return int(b.Duration() - a.Duration()) })
		gaps = gaps[:2]
		slices.SortFunc(gaps, func(a, b probe.Outage) int { return a.From.Compare(b.From) })
		for i, prefix := range []string{"cost-", "back-cost-"} {
			stepID := prefix + strings.Replace(name, webCluster, "web", 1)
			pattern := `(?m)(?:^|\s)` + stepID + `\b.*(?:recovery time(?: at least)?|longest gap between ` +
				`connections:) ([0-9.]+) s`
			match := regexp.MustCompile(pattern).FindStringSubmatch(out)
			if match == nil {
				t.Fatalf("no recovery time of %s in:\n%s", stepID, out)
			}
			printed := must.Get(strconv.ParseFloat(match[1], 64))(t)
			seen := gaps[i].Duration().Seconds()
			t.Logf("%s: printed %.2f s, the client saw %.2f s, difference %+.2f s", stepID, printed, seen, printed-seen)
			if isFullRun && killStep == "calm" && max(printed-seen, seen-printed) > 0.5 {
				t.Error("that is more than 0.5 s")
			}
		}
	}
}

// waitUntilSettled waits until every cluster is healthy and has its primary at the first site, and
// a dry run of the plan passes. It returns the epoch (the promotion counter) of each database.
func (r *fixture) waitUntilSettled(t *testing.T) map[string]uint64 {
	r.admin.WaitUpToDate(t)
	// For a moment after its restart, a witness still lists the sessions of its previous process. The
	// dry run below would then pass, and the plan would be refused once those sessions have ended.
	for _, n := range r.Nodes {
		n.WaitQdeviceConnected(t)
	}
	r.waitUntilServedBy(t, "n1")
	epochs := map[string]uint64{}
	for _, d := range r.databases {
		d.WaitHealthy(t)
		lab.Wait(t, lab.DefaultTimeout, d.name+" in the north", func(ctx context.Context) error {
			c, err := r.getCluster(ctx, d.name)
			epochs[d.name] = c.Epoch
			return lab.ErrorUnless(c.Primary == d.Members[0].Name, []any{c, err})
		})
	}
	r.admin.WaitCtlOutput(t, lab.DefaultTimeout, "", planRunArgs("--dry-run")...)
	return epochs
}

type clusterView struct {
	Primary string `json:"primary"`
	Epoch   uint64
}

func (r *fixture) getCluster(ctx context.Context, name string) (clusterView, error) {
	var body struct{ Cluster clusterView }
	err := r.admin.Get(ctx, "/v1/clusters/"+name+"?consistent=true", &body)
	return body.Cluster, err
}

// killLeaderAtStep follows the leader's event stream, and kills the leader at the first event about
// the given step. The channel began receives the ID of the execution. The channel killed receives
// the state of the step on another witness after the kill. If the execution stops or the stream
// ends before the step, killed is closed without a value.
func (r *fixture) killLeaderAtStep(
	t *testing.T, leader *lab.Node, step string,
) (began chan uint64, killed chan string) {
	req := must.Get(http.NewRequestWithContext(t.Context(), "GET", leader.URL()+"/v1/events/stream", nil))(t)
	req.Header.Set("Authorization", "Bearer "+r.admin.Token)
	stream := must.Get(r.admin.Client.APIClient(0, nil).Client.Do(req))(t)
	began = make(chan uint64, 1)
	killed = make(chan string, 1)
	go func() {
		defer close(killed)
		defer stream.Body.Close()
		var id uint64
		for lines := bufio.NewScanner(stream.Body); lines.Scan(); {
			_, text, _ := strings.Cut(lines.Text(), `"text":"plan execution `)
			switch {
			case id == 0 && strings.Contains(text, "started plan "+planName):
				_, _ = fmt.Sscanf(text, "%d", &id)
				began <- id
			case strings.HasPrefix(text, fmt.Sprintf(`%d, step \"%s\" `, id, step)):
				leader.Kill()
				var body struct{ Execution api.Execution }
				state := "started, which only the leader had applied"
				err := r.admin.Others(leader)[0].Get(t.Context(), fmt.Sprint("/v1/executions/", id), &body)
				if err == nil && body.Execution.Step(step).State != recovery.Pending {
					state = body.Execution.Step(step).State
				}
				killed <- state
				return
			case strings.HasPrefix(text, fmt.Sprintf("%d: stopped", id)),
				strings.HasPrefix(text, fmt.Sprintf("%d: completed", id)):
				return
			}
		}
	}()
	return began, killed
}

// assertEffectsHappenedOnce checks that each completed step had exactly one external effect, such
// as a promotion, a service start, a power event or a webhook key. The arguments epochs and starts
// are the counters from before the execution.
func (r *fixture) assertEffectsHappenedOnce(
	t *testing.T, execution *api.Execution, epochs map[string]uint64, starts int,
) {
	expectCount := func(what string, got int, steps ...string) {
		doneSteps := slices.DeleteFunc(steps, func(id string) bool { return execution.Step(id).State != recovery.Done })
		if want := len(doneSteps); got != want {
			t.Errorf("%s: %d, by %d steps", what, got, want)
		}
	}
	for _, d := range r.databases {
		c := lab.WaitValue(t, lab.DefaultTimeout, d.name, func(ctx context.Context) (clusterView, error) {
			return r.getCluster(ctx, d.name)
		})
		expectCount("new epochs of "+d.name, int(c.Epoch-epochs[d.name]), "move-"+d.name, "back-move-"+d.name)
	}
	expectCount("starts of the web service", len(r.readLines("starts"))-starts, "move-web", "back-move-web")
	keyPart := fmt.Sprintf("-%d-", execution.ID)
	expectCount("runs of the hook", strings.Count(strings.Join(r.readLines("warmed"), " "), keyPart), "warm")
	events := r.spareBMC.Events()
	expectCount("power events of the spare host", len(events)-r.spareEventCount, "spare-off", "spare-on")
	r.spareEventCount = len(events)
	r.mu.Lock()
	defer r.mu.Unlock()
	keys := 0
	for key, calls := range r.webhookCalls {
		if strings.Contains(key, keyPart) {
			keys++
			// If a response is lost with the leader, the call is repeated with the same key.
			if calls > 1 {
				t.Logf("the webhook had %d calls with the key %s", calls, key)
			}
		}
	}
	expectCount("keys at the webhook", keys, "tell", "done")
}

// stepsToUndo returns the steps of one kind whose action has not been undone.
func stepsToUndo(e *api.Execution, kind, action string) []*recovery.Step {
	var stored recovery.Execution
	for _, s := range e.Steps {
		stored.Steps = append(stored.Steps, &recovery.Step{
			StepSpec: recovery.StepSpec{
				ID:       s.ID,
				Kind:     s.Kind,
				Action:   s.Action,
				Cluster:  s.Cluster,
				Endpoint: s.Endpoint,
				Host:     s.Host,
			},
			State: s.State, Dispatched: s.Dispatched, Undoes: s.Undoes,
		})
	}
	return stored.StepsToUndo(kind, action)
}
