//go:build integration

package pacemaker

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"quorate/test/lab"
)

// TestNodeThatCannotTakeOver: n1 wins every tie, and may not run the service. The status says so, the vote goes to n2
// when the ring breaks, and n2 keeps its power.
func TestNodeThatCannotTakeOver(t *testing.T) {
	check := lab.Build(t, "cmd/witness-agent") + " can-take-over"
	c, w := device(t, variant{Settings: Settings{Nodes: 2, Check: check}, policy: "  fencing: proactive", fences: true})
	if err := errors.Join(c.StartPacemaker(t.Context()), c.Configure(t.Context(), w.URLs())); err != nil {
		t.Fatal(err)
	}
	n1, n2 := c.Nodes[0], c.Nodes[1]
	says := func(want string) {
		t.Helper()
		err := lab.Until(t.Context(), bound, "the status "+want, func(ctx context.Context) error {
			out, err := w.Ctl(ctx, "status")
			if err == nil && !strings.Contains("\n"+out, want) {
				_, why := n1.sh(ctx, check)
				err = errors.Join(errors.New(out), why)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	mustRun(t, n1, `set -e; crm_attribute -t rsc_defaults -n resource-stickiness -v 100
cibadmin -o resources -C -X '<clone id="db"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>
  <primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/></clone>'`)
	standby := "crm_attribute -N n1 -n standby -v "
	for _, how := range [][3]string{
		{standby + "on", standby + "off", "svc"},
		{"crm_attribute -N n1 -n maintenance -v true", "crm_attribute -N n1 -n maintenance -D", "svc"},
		{"crm_resource -r svc --ban -N n1", "crm_resource -r svc --clear", "svc"},
		{"crm_resource -r db --ban --promoted -N n1", "crm_resource -r db --clear", "pg (promoted)"},
	} {
		mustRun(t, n1, how[0]+" && crm_resource --wait")
		says("heuristics of n1 fail")
		if out := mustRun(t, n1, check+" 2>&1; test $? = 2"); !strings.Contains(out, how[2]) {
			t.Errorf("%s: %s", how[0], out)
		}
		mustRun(t, n1, check+" --ignore svc,pg && "+how[1])
		says("\nprotected")
	}
	mustRun(t, n1, standby+"on && crm_resource --wait")
	cut := time.Now()
	if err := c.Cut(t.Context(), n1); err != nil {
		t.Fatal(err)
	}
	s := c.waitSplit(t, cut, c.side(1), c.side(2))
	if _, alive := c.bmcs[n2.Name].OffSince(cut); s.winners[0] != n2 || alive == nil {
		t.Fatalf("the only node that may run the service has lost: %s", s)
	}
	if _, err := c.WaitService(t.Context(), n2, n2); err != nil {
		t.Fatal(err)
	}
	t.Log(s)
}
