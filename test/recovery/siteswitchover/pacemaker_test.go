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

// TestPacemaker moves a group and a promotable clone by the cluster's generated plan, and asks for what Pacemaker would not do.
func TestPacemaker(t *testing.T) {
	t.Parallel()
	w := lab.Open(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig + lab.QnetdConfig})
	p := newPair(t, w)
	w.Apply(t, p.declared("").String()+`endpoints: [{name: web-tcp, driver: tcp, cluster: labcluster, settings: {address: "`+floating+`:80"}}]
plans: [{name: listen, clusters: [labcluster], steps: [{id: agent, kind: check, cluster: labcluster, checks: [agent], timeout: 2s}]}]`)
	p.start(t)
	n1, n2 := p.Nodes[0], p.Nodes[1]
	n1.Run(t, `cibadmin -o resources -C -X '<clone id="db"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>
  <primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/></clone>'; crm_resource --wait`)
	// Only the last line of a successful execution contains this text. The forecast also has the word "completed".
	const completed = ": completed after "
	run := func(says string, args ...string) string {
		t.Helper()
		out, code := w.CtlWithInput(t, "", append([]string{"plan", "run", "--reason", "practice", "--yes"}, args...)...)
		if !strings.Contains(out, says) || strings.Contains(p.constraints(t), "quorate") {
			t.Fatalf("want %q and no constraint:\n%s%s", says, out, p.constraints(t))
		}
		if (code == 0) != (says == completed) {
			t.Fatalf("unexpected exit code %d:\n%s", code, out)
		}
		return out
	}
	run("Check that witness-agent runs there", "listen", "--to", "n2")
	p.agent(t, 0, "", "web, db")
	p.agent(t, 1, "", "web, db")
	run(completed, web, "--to", "n1")

	starts := len(p.lines("starts"))
	refused := [][3]string{
		{"crm_attribute -t rsc_defaults -n resource-stickiness -v 1", "crm_attribute -t rsc_defaults -n resource-stickiness -v 100", "Pacemaker would not keep web on"},
		{"crm_attribute -N n2 -l reboot -n master-pg -D", "crm_attribute -N n2 -l reboot -n master-pg -v 5", "would not run db on n2"},
		{"crm_resource -r web --ban -N n2", "crm_resource -r web --clear", "would not run web on n2"},
		{"crm_attribute -n maintenance-mode -v true", "crm_attribute -n maintenance-mode -D", "would not run web, db on n2"},
		{"crm_attribute -N n2 -n standby -v on", "crm_attribute -N n2 -n standby -v off", "would not run web, db on n2"},
	}
	for _, how := range refused[:map[bool]int{false: 2, true: len(refused)}[full]] {
		n1.Run(t, how[0]+"; crm_resource --wait")
		run(how[2], web, "--to", "n2")
		n1.Run(t, how[1]+"; crm_resource --wait")
	}
	if len(p.lines("starts")) != starts {
		t.Error("a move that was refused has touched the service")
	}
	t.Log(run(completed, web, "--to", sites[1]))
	if where := n2.Run(t, "crm_resource --wait; crm_resource -r db --locate; crm_resource -r web --locate"); !strings.Contains(where, "n2 Promoted") || !strings.Contains(where, "web is running on: n2") {
		t.Error(where)
	}
	if !full {
		return
	}

	n1.Run(t, "touch /run/web.broken")
	run("Pacemaker failed to start", web, "--to", "n1")
	p.waitOn(t, "n2")
	n1.Run(t, "rm /run/web.broken; crm_resource --cleanup; crm_resource --wait; touch /run/web.slow")

	starts = len(p.lines("starts"))
	id := begin(t, w, web, "--to", "n1")
	lab.WaitFor(t, lab.DefaultTimeout, "the start on n1", func() bool { return len(p.lines("starts")) > starts })
	p.agents[0].Kill()
	n1.Run(t, "rm /run/web.slow")
	p.waitOn(t, "n1")
	p.agent(t, 0, "", "web, db")
	if e := execution(t, w, id, "its end", ended); !strings.Contains(e.Reason, "was interrupted") || strings.Contains(p.constraints(t), "quorate") {
		t.Errorf("after the agent was killed: %s\n%s", e.Reason, p.constraints(t))
	}

	acked, stop := p.client(t)
	since := time.Now()
	id = begin(t, w, web, "--to", sites[1], "--failover")
	measured := func(s *api.ExecutionStep) bool { return s.Outcome.Measurement != nil }
	e := execution(t, w, id, "the recovery time", func(e *api.Execution) bool { return ended(e) || slices.ContainsFunc(e.Steps, measured) })
	stop()
	t.Log(w.Ctl(t, "execution", "show", fmt.Sprint(id)), "the client saw ", probe.LongestOutage(probe.Outages(acked(), 0)))
	if _, err := n1.BMC.OffSince(since); err != nil || !slices.ContainsFunc(e.Steps, measured) || e.Targets[0].From != "n1" {
		t.Fatalf("the failover from %q: %v", e.Targets[0].From, err)
	}
	p.waitOn(t, "n2")
}

// begin starts an execution, and returns its id.
func begin(t *testing.T, w *lab.WitnessCluster, args ...string) uint64 {
	t.Helper()
	var body struct{ Execution api.Execution }
	must.NoError(t, json.Unmarshal([]byte(w.Ctl(t, append([]string{"plan", "run", "--reason", "practice", "--yes", "--wait=false", "-o", "json"}, args...)...)), &body))
	return body.Execution.ID
}
