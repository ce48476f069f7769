package adopt

import (
	"github.com/quorate/quorate/witness/agent/pairproto"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/host"
)

// PairCluster returns the configuration of a MariaDB or Redis pair as a lease cluster. Each member
// has the name of its host.
func PairCluster(name string, servers [2]*pairproto.Server) *Cluster {
	out := &Cluster{}
	spec := cluster.ClusterSpec{Name: name, Kind: lease.Name}
	for _, s := range servers {
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: s.Name, Host: s.Name, Port: s.Port})
		out.Config.Hosts = append(out.Config.Hosts, host.Host{Name: s.Name, Addresses: []string{s.Address}})
	}
	out.Config.Clusters = []cluster.ClusterSpec{spec}
	return out
}
