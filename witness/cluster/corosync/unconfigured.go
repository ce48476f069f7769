package corosync

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
)

// unconfiguredNodes returns the IDs of the nodes that have a vote in corosync but are not members
// in the configuration. Such a node can run resources, and the witnesses cannot fence it. It counts
// even if it never connects, as long as a connected node has it in its membership or corosync.conf.
func unconfiguredNodes(c *cluster.Cluster) []uint32 {
	var ids []uint32
	for _, n := range QuorumOf(c).Nodes {
		if n.Session != nil || n.MayCountACK {
			ids = append(ids, n.ID)
		}
		if n.Session != nil {
			ids = append(append(ids, n.Session.Members...), n.Session.ConfigNodes...)
		}
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id uint32) bool { return NodeHost(c.Spec, id) != "" })
}

// unconfiguredHealth reports the nodes of unconfiguredNodes, and how to configure them.
func unconfiguredHealth(c *cluster.Cluster, ids []uint32) health.Health {
	var names []string
	for _, id := range ids {
		name := fmt.Sprint("node ", id)
		if n := QuorumOf(c).Node(id); n != nil && n.Session != nil {
			name += " at " + stripPort(n.Session.Addr)
		}
		names = append(names, name)
	}
	h := health.New(c.Name, health.CauseUnconfiguredNode, "",
		"the witnesses cannot fence some corosync nodes of cluster %s. The following nodes vote in corosync, "+
			"but are missing from the Quorate configuration: %s",
		c.Name, textutil.JoinFirst(names, 5))
	h.NextSteps = []api.Remedy{{
		Text: fmt.Sprintf(
			"remove any retired node from corosync.conf. For each other missing node, add its host to the Quorate "+
				"configuration, and add a member such as {name: NAME, host: HOST, node_id: %[1]d} to cluster %[2]s. "+
				"Then apply the configuration:",
			ids[0], c.Name,
		),
		Command: "witnessctl apply -f FILE",
	}}
	return h
}
