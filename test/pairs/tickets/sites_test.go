//go:build integration

package tickets

import (
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

// waitTicket waits until the "granted" attribute of the ticket has the given value on the node.
func (n *node) waitTicket(t *testing.T, granted string) {
	t.Helper()
	n.waitForOutput(t, "crm_ticket --ticket shop --get-attr granted --default false", granted)
}

// TestTicketFollowsLeaseAcrossSites checks that the Pacemaker ticket follows the lease between a
// two-node cluster in the north and a one-node cluster in the south.
func TestTicketFollowsLeaseAcrossSites(t *testing.T) {
	t.Parallel()
	r, holder := newTestEnv(t, envOptions{sites: []int{2, 1}, selfFencing: true})
	north, south := r.nodes[:2], r.nodes[2]
	moveTo := func(n *node) {
		if holder != n {
			r.waitReady(t, n)
			holder = r.runStep(t, "switchover",
				func() { r.Ctl(t, "switchover", "shop", "--to", n.Name, "--by", "anna", "--reason", "a drill") }, n)
		}
	}
	moveTo(north[0])
	south.waitTicket(t, "false")
	north[1].waitTicket(t, "true")
	moveTo(south)
	north[1].waitTicket(t, "false")
	south.waitTicket(t, "true")
	if !pairs.IsFullRun() {
		return
	}

	moveTo(north[1])
	moveTo(north[0])
	outside := append(r.Hosts(), south.Host)
	holder = r.runStep(t, "the north is cut off",
		func() { r.Lab.Partition(t, []*lab.Host{north[0].Host, north[1].Host}, outside) }, south)
	north[1].waitTicket(t, "false")
	r.Lab.Heal(t, north[0].Host)
	r.Lab.Heal(t, north[1].Host)

	// A ticket alone handles this case incorrectly: the lease holder dies, and the ticket stays
	// granted on a node that no witness can reach.
	north[0].runScript(t, "crm_resource --cleanup")
	moveTo(north[0])
	r.Lab.Partition(t, []*lab.Host{north[1].Host}, outside)
	r.runStep(t, "power loss", func() { r.cutPower(t, north[0]) }, south)
	north[1].waitTicket(t, "true")
	r.Lab.Heal(t, north[1].Host)
	north[1].waitTicket(t, "false")

	r.waitReady(t, north[1])
	r.runStep(t, "the service fails permanently", func() {
		south.runScript(t, "touch /run/broken; crm_resource --restart --resource svc --timeout 20s || true")
	}, north[1])
	r.WaitCtlOutput(t, lab.DefaultTimeout, "svc has failed on this node", "cluster", "show", "shop")
}
