package sim

import (
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// ManyClusterCommands returns the commands that create n Patroni clusters c0, c1, … with required
// fencing, for tests that measure work. In each cluster, member a is the primary and member b is
// its replica. They run on hosts such as c0a and c0b, with the addresses 10.0.x.y and 10.1.x.y. The
// primaries hold the leases 1, 2, and so on.
func ManyClusterCommands(n int) []entry.Command {
	var cfg witness.Config
	var keys []entry.Command
	for i := range n {
		spec := cluster.ClusterSpec{Name: fmt.Sprint("c", i), Kind: patroni.Name, Fencing: cluster.FencingRequired}
		lease := int64(i + 1)
		put := func(key, value string, lease int64) {
			request := kv.PutRequest{Key: []byte(spec.Prefix() + key), Value: []byte(value), Lease: lease}
			keys = append(keys, cluster.Txn{Req: kv.PutTxn(request)})
		}
		for j, role := range []string{"primary", "replica"} {
			name := "ab"[j : j+1]
			addr := fmt.Sprintf("10.%d.%d.%d", j, i/250, 1+i%250)
			hostName := spec.Name + name
			cfg.Devices = append(cfg.Devices, host.Device{Name: hostName, Driver: "redfish"})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      hostName,
				Addresses: []string{addr},
				Fence:     []host.FenceStep{{Level: 1, Device: hostName}},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: name, Host: hostName})
			put("members/"+name,
				fmt.Sprintf(`{"role":%q,"state":"running","api_url":"http://%s:8008/patroni"}`, role, addr), 0)
		}
		keys = append(keys, cluster.LeaseGrant{ID: lease, TTL: 30})
		put("leader", "a", lease)
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	return append(keys, witness.Configure{Config: cfg})
}
