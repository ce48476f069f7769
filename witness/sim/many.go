package sim

import (
	"fmt"

	"quorate/witness"
	"quorate/witness/kv"
)

// Many returns the commands that make n guarded clusters c0, c1 …, for tests that count work. Member a of each, on host c0a,
// holds it by lease 1, 2 …; b is its replica. Their hosts have the addresses 10.0.x.y and 10.1.x.y.
func Many(n int) []witness.Command {
	var cfg witness.Config
	var keys []witness.Command
	for i := range n {
		spec, lease := witness.ClusterSpec{Name: fmt.Sprint("c", i), Kind: witness.KindPatroni, Fencing: witness.FencingRequired}, int64(i+1)
		put := func(key, value string, lease int64) {
			keys = append(keys, witness.Txn{Req: kv.PutTxn(kv.PutRequest{Key: []byte(spec.Prefix() + key), Value: []byte(value), Lease: lease})})
		}
		for j, role := range []string{"primary", "replica"} {
			name, addr := "ab"[j:][:1], fmt.Sprintf("10.%d.%d.%d", j, i/250, 1+i%250)
			host := spec.Name + name
			cfg.Devices = append(cfg.Devices, witness.Device{Name: host, Driver: "redfish"})
			cfg.Hosts = append(cfg.Hosts, witness.Host{Name: host, Addresses: []string{addr}, Fence: []witness.FenceStep{{Level: 1, Device: host}}})
			spec.Members = append(spec.Members, witness.MemberSpec{Name: name, Host: host})
			put("members/"+name, fmt.Sprintf(`{"role":%q,"state":"running","api_url":"http://%s:8008/patroni"}`, role, addr), 0)
		}
		keys = append(keys, witness.LeaseGrant{ID: lease, TTL: 30})
		put("leader", "a", lease)
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	return append(keys, witness.Configure{Config: cfg})
}
