//go:build integration

package tickets

import (
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

func (n *node) waitTicket(t *testing.T, granted string) {
	t.Helper()
	n.waitSays(t, "crm_ticket --ticket shop --get-attr granted --default false", granted)
}

// TestSites has a cluster of two nodes in the north and one of one in the south. The ticket goes where the lease goes.
func TestSites(t *testing.T) {
	t.Parallel()
	r, holder := open(t, variant{sites: []int{2, 1}, self: true})
	north, south := r.nodes[:2], r.nodes[2]
	moveTo := func(n *node) {
		if holder != n {
			r.waitReady(t, n)
			holder = r.step(t, "switchover", func() { r.Ctl(t, "switchover", "shop", "--to", n.Name, "--by", "anna", "--reason", "a drill") }, n)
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
	holder = r.step(t, "the north is cut off", func() { r.Lab.Partition(t, []*lab.Host{north[0].Host, north[1].Host}, outside) }, south)
	north[1].waitTicket(t, "false")
	r.Lab.Heal(t, north[0].Host)
	r.Lab.Heal(t, north[1].Host)

	// The case that a ticket alone gets wrong: its holder dies, and leaves it granted to a node that no witness can reach.
	north[0].sh(t, "crm_resource --cleanup")
	moveTo(north[0])
	r.Lab.Partition(t, []*lab.Host{north[1].Host}, outside)
	r.step(t, "power loss", func() { r.powerLoss(t, north[0]) }, south)
	north[1].waitTicket(t, "true")
	r.Lab.Heal(t, north[1].Host)
	north[1].waitTicket(t, "false")

	r.waitReady(t, north[1])
	r.step(t, "the service fails for good", func() {
		south.sh(t, "touch /run/broken; crm_resource --restart --resource svc --timeout 20s || true")
	}, north[1])
	r.WaitCtlOutput(t, lab.DefaultTimeout, "svc has failed on this node", "cluster", "show", "shop")
}
