//go:build integration

package pacemaker

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// TestNodeThatCannotTakeOver forbids n1, which wins every tie, to run the service. The status must
// report this. In a partition, the vote must go to n2, and n2 must not be powered off.
func TestNodeThatCannotTakeOver(t *testing.T) {
	t.Parallel()
	check := lab.Build(t, "cmd/witness-agent") + " can-take-over"
	c, w := startWithWitnesses(t, clusterOptions{
		Settings:    Settings{Nodes: 2, HeuristicsCommand: check},
		policy:      "  fencing: proactive",
		withFencing: true,
	})
	c.StartPacemaker(t, w.URLs())
	n1, n2 := c.Nodes[0], c.Nodes[1]
	waitStatus := func(want string) {
		t.Helper()
		lab.Wait(t, waitTimeout, "the status "+want, func(ctx context.Context) error {
			out, err := w.TryCtl(ctx, "status")
			if err == nil && !strings.Contains("\n"+out, want) {
				_, checkErr := n1.tryShell(ctx, check)
				err = errors.Join(errors.New(out), checkErr)
			}
			return err
		})
	}
	n1.runShell(t, `set -e; crm_attribute -t rsc_defaults -n resource-stickiness -v 100
cibadmin -o resources -C -X '<clone id="db"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>
  <primitive id="pg" class="ocf" provider="pacemaker" type="Stateful"/></clone>'`)
	standby := "crm_attribute -N n1 -n standby -v "
	// Each entry has a command that excludes n1, the command that undoes it, and the resource that
	// the check must name.
	for _, how := range [][3]string{
		{standby + "on", standby + "off", "svc"},
		{"crm_attribute -N n1 -n maintenance -v true", "crm_attribute -N n1 -n maintenance -D", "svc"},
		{"crm_resource -r svc --ban -N n1", "crm_resource -r svc --clear", "svc"},
		{"crm_resource -r db --ban --promoted -N n1", "crm_resource -r db --clear", "pg (promoted)"},
	} {
		n1.runShell(t, how[0]+" && crm_resource --wait")
		waitStatus("heuristics fail on n1")
		if out := n1.runShell(t, check+" 2>&1; test $? = 2"); !strings.Contains(out, how[2]) {
			t.Errorf("%s: %s", how[0], out)
		}
		n1.runShell(t, check+" --ignore svc,pg && "+how[1])
		waitStatus("\npartial")
	}
	n1.runShell(t, standby+"on && crm_resource --wait")
	cut, winner, _ := c.cutRing(t)
	if _, notOffErr := n2.BMC.OffSince(cut); winner != n2 || notOffErr == nil {
		t.Fatal("the only node that may run the service has lost")
	}
	n2.WaitService(t, n2.Name)
}
