package cli

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
)

func TestRemovalKeepsTheHostsOfAnotherCluster(t *testing.T) {
	demo := newFixture(t).mem.State().Config
	members := demo.Clusters[0].Members
	cfg := &witness.Config{
		Hosts:    demo.Hosts,
		Devices:  demo.Devices,
		Clusters: []cluster.ClusterSpec{{Name: "one", Members: members[:2]}, {Name: "two", Members: members[1:]}},
	}
	must.Equal(t, strings.Join(listExclusiveObjects(cfg, &cfg.Clusters[0]), " "), "cluster/one host/db1 device/bmc1")
}
