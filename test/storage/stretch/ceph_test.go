//go:build integration

package stretch

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

func TestCephStretchMode(t *testing.T) {
	f := newFixture(t, "ceph", "blocks")
	var nodes []cephlab.Node
	for i := range 4 {
		nodes = append(nodes, cephlab.Node{
			Host:    f.addHost(fmt.Sprint("ceph", i+1), i/2+1, 41+i%2),
			Monitor: true, OSDs: 1, Manager: i == 0, Location: "datacenter=" + sites[i/2],
		})
	}
	tiebreaker := f.addHost("ceph5", 3, 41)
	north, south := f.hosts[:2], f.hosts[2:4]
	ceph := cephlab.Start(t, f.Lab, cephlab.Options{
		Nodes: append(nodes, cephlab.Node{Host: tiebreaker, Monitor: true}),
		// Stretch mode requires equal weights for both sites.
		Config: "osd crush initial weight = 1",
	})
	f.env = ceph.Env()
	ceph.AddClient(t, "quorate", "mon", "allow r")
	ceph.Ceph(t, "osd", "pool", "create", "data", "4")
	ceph.Ceph(t, "osd", "pool", "set", "data", "min_size", "1")
	f.expectPreflight(2, "ceph --ceph-user quorate", "no-stretch-mode", "min_size 1: data")
	f.expectPreflight(1, "ceph --ceph-user missing", "State: unknown")
	ceph.Ceph(t, "osd", "pool", "set", "data", "min_size", "2")
	must.Get(ceph.Exec(t.Context(), "sh", "-c", lab.ReadExample(t, "stretch-storage/enable-stretch-mode.sh")))(t)
	write := func(limit string) error {
		_, err := ceph.Exec(t.Context(), "timeout", limit, "rados", "-p", "data", "put", "object", ceph.Conf)
		return err
	}
	f.startAgents(f.hosts...)
	f.startApp()
	f.waitState("healthy")
	f.expectPreflight(0, "ceph --ceph-user quorate", "No unsafe setting")
	f.checkPlacement(tiebreaker)

	t.Log("south is cut off from the other Ceph hosts, but still reaches the witnesses")
	f.Lab.Partition(t, south, []*lab.Host{north[0], north[1], tiebreaker})
	f.waitState("degraded", "stretch mode is degraded", "ceph3 no-quorum", "ceph4 no-quorum")
	must.NoError(t, write("5m"))
	f.expectEffects("degraded", "unprotected")
	f.expectSwitchoverRefused("degraded")
	f.waitCtl("whatif -o json --lose site:west", "would lose its quorum")
	t.Log(f.waitCtl("check list"))
	for _, h := range south {
		f.Lab.Heal(t, h)
	}
	f.waitState("healthy")

	t.Log("south fails with its witness")
	f.wan.FailSite(t, "south")
	f.waitState("degraded", "stretch mode is degraded", "ceph3 unknown")
	must.NoError(t, write("5m"))
	must.Equal(t, strings.Contains(f.waitCtl("check list", "Storage blocks"), "min-size"), false)

	t.Log("the tiebreaker is cut off too")
	f.Lab.Partition(t, north, []*lab.Host{tiebreaker})
	f.waitState("down", "has no quorum")
	f.expectEffects("down", "down")
	must.Equal(t, write("20s") != nil, true, "a write succeeded although the check reports an outage")
	f.Lab.Heal(t, tiebreaker)

	t.Log("the quorum returns without a manager")
	ceph.Process("mgr.ceph1").Kill()
	f.waitState("unknown", "no manager")
}
