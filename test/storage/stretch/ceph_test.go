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

// stretchCluster has two Ceph hosts at each data site, and a tiebreaker.
type stretchCluster struct {
	*fixture
	ceph         *cephlab.Cluster
	north, south []*lab.Host
	tiebreaker   *lab.Host
}

// startCeph starts a cluster that is not in stretch mode yet.
func startCeph(t *testing.T) stretchCluster {
	f := newFixture(t, "ceph", "blocks")
	var nodes []cephlab.Node
	for i := range 4 {
		nodes = append(nodes, cephlab.Node{
			Host:    f.addHost(fmt.Sprint("ceph", i+1), i/2+1, 41+i%2),
			Monitor: true, OSDs: 1, Manager: i == 0, Location: "datacenter=" + sites[i/2],
		})
	}
	tiebreaker := f.addHost("ceph5", 3, 41)
	ceph := cephlab.Start(t, f.Lab, cephlab.Options{
		Nodes: append(nodes, cephlab.Node{Host: tiebreaker, Monitor: true}),
		// Stretch mode requires equal weights for both sites. The manager gets no Python modules,
		// because loading them takes minutes on a busy machine.
		Config: "osd crush initial weight = 1\nmgr module path = " + t.TempDir(),
	})
	f.env = ceph.Env()
	ceph.AddClient(t, "quorate", "mon", "allow r")
	ceph.Ceph(t, "osd", "pool", "create", "data", "4")
	return stretchCluster{f, ceph, f.hosts[:2], f.hosts[2:4], tiebreaker}
}

func (f stretchCluster) enableStretchMode() {
	script := lab.ReadExample(f.t, "stretch-storage/enable-stretch-mode.sh")
	must.Get(f.ceph.Exec(f.t.Context(), "sh", "-c", script))(f.t)
	f.startAgents(f.hosts...)
	f.waitState("healthy")
}

func (f stretchCluster) write(limit string) error {
	_, err := f.ceph.Exec(f.t.Context(), "timeout", limit, "rados", "-p", "data", "put", "object", f.ceph.Conf)
	return err
}

func TestCephStretchMode(t *testing.T) {
	f := startCeph(t)
	f.ceph.Ceph(t, "osd", "pool", "set", "data", "min_size", "1")
	f.expectPreflight(2, "ceph --ceph-user quorate", "no-stretch-mode", "min_size 1: data")
	f.expectPreflight(1, "ceph --ceph-user missing", "State: unknown")
	f.ceph.Ceph(t, "osd", "pool", "set", "data", "min_size", "2")
	f.enableStretchMode()
	f.startApp()
	f.expectPreflight(0, "ceph --ceph-user quorate", "No unsafe setting")
	f.checkPlacement(f.tiebreaker)

	t.Log("south is cut off from the other Ceph hosts, but still reaches the witnesses")
	f.Lab.Partition(t, f.south, []*lab.Host{f.north[0], f.north[1], f.tiebreaker})
	f.waitState("degraded", "stretch mode is degraded", "ceph3 no-quorum", "ceph4 no-quorum")
	must.NoError(t, f.write("5m"))
	f.expectEffects("degraded", "unprotected")
	f.expectSwitchoverRefused("degraded")
	f.waitCtl("whatif -o json --lose site:west", "would lose its quorum")
	t.Log(f.waitCtl("check list"))
	for _, h := range f.south {
		f.Lab.Heal(t, h)
	}
	f.waitState("healthy")
}

func TestCephSiteLoss(t *testing.T) {
	f := startCeph(t)
	f.enableStretchMode()

	t.Log("south fails with its witness")
	f.wan.FailSite(t, "south")
	f.waitState("degraded", "stretch mode is degraded", "ceph3 unknown")
	must.NoError(t, f.write("5m"))
	must.Equal(t, strings.Contains(f.waitCtl("check list", "Storage blocks"), "min-size"), false)

	t.Log("the tiebreaker is cut off too")
	f.Lab.Partition(t, f.north, []*lab.Host{f.tiebreaker})
	f.waitState("down", "has no quorum")
	f.expectEffects("down", "down")
	must.Equal(t, f.write("20s") != nil, true, "a write succeeded although the check reports an outage")
	f.Lab.Heal(t, f.tiebreaker)

	t.Log("the quorum returns without a manager")
	f.ceph.Process("mgr.ceph1").Kill()
	f.waitState("unknown", "no manager")
}
