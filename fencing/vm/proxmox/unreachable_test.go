//go:build integration && vmclients

package proxmox

import (
	"testing"
	"time"

	fake "github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/test/must"
)

func TestUnreachableHypervisorIsReportedOnlyIfTheVMCanRunNowhereElse(t *testing.T) {
	for name, c := range map[string]struct {
		guest    fake.VMOptions
		migrates bool
		lost     []string
		want     string
	}{
		"healthy":                    {},
		"its node is lost":           {lost: []string{"pve1"}, want: "pve1"},
		"another node is lost":       {lost: []string{"pve2"}},
		"its former node is lost":    {migrates: true, lost: []string{"pve1"}},
		"its new node is lost":       {migrates: true, lost: []string{"pve2"}, want: "pve2"},
		"the cluster has no quorum":  {lost: []string{"pve1", "pve2"}},
		"the HA manager restarts it": {guest: fake.VMOptions{HA: true}, lost: []string{"pve1"}},
	} {
		runWithVM(t, c.guest, func(t *testing.T, l *lab) {
			if c.migrates {
				l.vm.Migrate(time.Second)
				time.Sleep(time.Minute)
			}
			for _, node := range c.lost {
				l.cluster.SetCondition(node, fake.Unreachable)
			}
			time.Sleep(10 * time.Second)
			ready, _ := l.newDevice().Check(t.Context())
			must.Equal(t, ready.UnreachableHypervisor, c.want, name)
		})
	}
}
