//go:build integration

package siteswitchover

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/probe"
	"github.com/quorate/quorate/witness/api"
)

// TestPacemaker switches a resource group and a promotable clone over with the plan that is
// generated for the cluster. It also requests switchovers that Pacemaker would not perform, which
// must be refused. A full run adds a failing start, a killed agent and a failover.
func TestPacemaker(t *testing.T) {
	t.Parallel()
	witnesses := lab.Open(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.QnetdConfig})
	pair := newPair(t, witnesses)
	witnesses.Apply(t, pair.buildManifest("").String()+`endpoints: [{name: web-tcp, driver: tcp, `+
		`cluster: labcluster, settings: {address: "`+floatingIP+`:80"}}]
plans: [{name: listen, clusters: [labcluster], steps: [{id: agent, kind: check, cluster: labcluster, checks: [agent], timeout: 2s}]}]`)
	pair.startService(t)
	n1, n2 := pair.Nodes[0], pair.Nodes[1]
	n1.Run(t, `cibadmin -o resources -C -X '<clone id="db"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>
  <primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/></clone>'; crm_resource --wait`)
	// Only the last line of a successful execution contains this text. The forecast also has the
	// word "completed".
	const completed = ": completed after "
	// runPlan runs a plan, and checks its output, its exit code, and that it leaves no constraint
	// behind.
	runPlan := func(wantText string, args ...string) string {
		t.Helper()
		out, code := witnesses.CtlWithInput(t, "",
			append([]string{"plan", "run", "--reason", "practice", "--yes"}, args...)...)
		if !strings.Contains(out, wantText) || strings.Contains(pair.readConstraints(t), "quorate") {
			t.Fatalf("want %q and no constraint:\n%s%s", wantText, out, pair.readConstraints(t))
		}
		if (code == 0) != (wantText == completed) {
			t.Fatalf("unexpected exit code %d:\n%s", code, out)
		}
		return out
	}
	runPlan("Check that witness-agent runs there", "listen", "--to", "n2")
	pair.startAgent(t, 0, "", "web, db")
	pair.startAgent(t, 1, "", "web, db")
	runPlan(completed, webCluster, "--to", "n1")

	starts := len(pair.readLines("starts"))
	// The first command of each case prevents the switchover, and the second one undoes the first.
	refused := []struct{ prevent, undo, wantText string }{
		{
			"crm_attribute -t rsc_defaults -n resource-stickiness -v 1",
			"crm_attribute -t rsc_defaults -n resource-stickiness -v 100",
			"Pacemaker would not keep web on",
		},
		{
			"crm_attribute -N n2 -l reboot -n master-pg -D",
			"crm_attribute -N n2 -l reboot -n master-pg -v 5",
			"would not run db on node n2",
		},
		{"crm_resource -r web --ban -N n2", "crm_resource -r web --clear", "would not run web on node n2"},
		{
			"crm_attribute -n maintenance-mode -v true",
			"crm_attribute -n maintenance-mode -D",
			"would not run web, db on node n2",
		},
		{
			"crm_attribute -N n2 -n standby -v on", "crm_attribute -N n2 -n standby -v off",
			"would not run web, db on node n2",
		},
	}
	if !isFullRun {
		refused = refused[:2]
	}
	for _, tc := range refused {
		n1.Run(t, tc.prevent+"; crm_resource --wait")
		runPlan(tc.wantText, webCluster, "--to", "n2")
		n1.Run(t, tc.undo+"; crm_resource --wait")
	}
	if len(pair.readLines("starts")) != starts {
		t.Error("a move that was refused has touched the service")
	}
	t.Log(runPlan(completed, webCluster, "--to", sites[1]))
	where := n2.Run(t, "crm_resource --wait; crm_resource -r db --locate; crm_resource -r web --locate")
	if !strings.Contains(where, "n2 Promoted") || !strings.Contains(where, "web is running on: n2") {
		t.Error(where)
	}
	if !isFullRun {
		return
	}

	// The service fails to start on n1, and must return to n2.
	n1.Run(t, "touch /run/web.broken")
	runPlan("Pacemaker failed to start", webCluster, "--to", "n1")
	pair.waitUntilServedBy(t, "n2")
	// The agent is killed while the service starts slowly. No constraint may remain after its
	// restart.
	n1.Run(t, "rm /run/web.broken; crm_resource --cleanup; crm_resource --wait; touch /run/web.slow")

	starts = len(pair.readLines("starts"))
	id := startExecution(t, witnesses, webCluster, "--to", "n1")
	lab.WaitFor(t, lab.DefaultTimeout, "the start on n1", func() bool { return len(pair.readLines("starts")) > starts })
	pair.agents[0].Kill()
	n1.Run(t, "rm /run/web.slow")
	pair.waitUntilServedBy(t, "n1")
	pair.startAgent(t, 0, "", "web, db")
	interrupted := waitForExecution(t, witnesses, id, "its end", hasEnded)
	if !strings.Contains(interrupted.Reason, "was interrupted") ||
		strings.Contains(pair.readConstraints(t), "quorate") {
		t.Errorf("after the agent was killed: %s\n%s", interrupted.Reason, pair.readConstraints(t))
	}

	// A failover must power n1 off and measure the recovery time.
	acked, stop := pair.startClient(t)
	since := time.Now()
	id = startExecution(t, witnesses, webCluster, "--to", sites[1], "--failover")
	hasMeasurement := func(s *api.ExecutionStep) bool { return s.Outcome.Measurement != nil }
	e := waitForExecution(t, witnesses, id, "the recovery time", func(e *api.Execution) bool {
		return hasEnded(e) || slices.ContainsFunc(e.Steps, hasMeasurement)
	})
	stop()
	shown := witnesses.Ctl(t, "execution", "show", fmt.Sprint(id))
	t.Log(shown, "the client saw ", probe.LongestOutage(probe.Outages(acked(), 0)))
	if _, err := n1.BMC.OffSince(since); err != nil || !slices.ContainsFunc(e.Steps, hasMeasurement) ||
		e.Targets[0].From != "n1" {
		t.Fatalf("the failover from %q: %v", e.Targets[0].From, err)
	}
	pair.waitUntilServedBy(t, "n2")
}

// startExecution starts a plan without waiting for its end, and returns the ID of the execution.
func startExecution(t *testing.T, w *lab.WitnessCluster, args ...string) uint64 {
	t.Helper()
	var body struct{ Execution api.Execution }
	out := w.Ctl(t,
		append([]string{"plan", "run", "--reason", "practice", "--yes", "--wait=false", "-o", "json"}, args...)...)
	must.NoError(t, json.Unmarshal([]byte(out), &body))
	return body.Execution.ID
}
