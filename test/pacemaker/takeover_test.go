//go:build integration

package pacemaker

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestNodeThatCannotTakeOver: n1 wins every tie, and may not run the service. The status says so, the vote goes to n2
// when the ring breaks, and n2 keeps its power.
func TestNodeThatCannotTakeOver(t *testing.T) {
	t.Parallel()
	check := lab.Build(t, "cmd/witness-agent") + " can-take-over"
	c, w := device(t, variant{Settings: Settings{Nodes: 2, HeuristicsCommand: check}, policy: "  fencing: proactive", fences: true})
	c.StartPacemaker(t, w.URLs())
	n1, n2 := c.Nodes[0], c.Nodes[1]
	says := func(want string) {
		t.Helper()
		lab.Wait(t, bound, "the status "+want, func(ctx context.Context) error {
			out, err := w.TryCtl(ctx, "status")
			if err == nil && !strings.Contains("\n"+out, want) {
				_, why := n1.sh(ctx, check)
				err = errors.Join(errors.New(out), why)
			}
			return err
		})
	}
	n1.run(t, `set -e; crm_attribute -t rsc_defaults -n resource-stickiness -v 100
cibadmin -o resources -C -X '<clone id="db"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>
  <primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/></clone>'`)
	standby := "crm_attribute -N n1 -n standby -v "
	for _, how := range [][3]string{
		{standby + "on", standby + "off", "svc"},
		{"crm_attribute -N n1 -n maintenance -v true", "crm_attribute -N n1 -n maintenance -D", "svc"},
		{"crm_resource -r svc --ban -N n1", "crm_resource -r svc --clear", "svc"},
		{"crm_resource -r db --ban --promoted -N n1", "crm_resource -r db --clear", "pg (promoted)"},
	} {
		n1.run(t, how[0]+" && crm_resource --wait")
		says("heuristics fail on n1")
		if out := n1.run(t, check+" 2>&1; test $? = 2"); !strings.Contains(out, how[2]) {
			t.Errorf("%s: %s", how[0], out)
		}
		n1.run(t, check+" --ignore svc,pg && "+how[1])
		says("\npartial")
	}
	n1.run(t, standby+"on && crm_resource --wait")
	cut, winner, _ := c.cutRing(t)
	if _, alive := n2.BMC.OffSince(cut); winner != n2 || alive == nil {
		t.Fatal("the only node that may run the service has lost")
	}
	n2.WaitService(t, n2.Name)
}
