package fakepatroni

import (
	"fmt"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/zone"
)

// Zone is the DNS zone that contains the names of all clusters of [Config].
const Zone = "db.test."

// ClusterName returns the name of the cluster with the given index, counted from 0.
func ClusterName(cluster int) string { return fmt.Sprint("c", cluster) }

// MemberAddress returns the loopback address of member 0 or 1 of a cluster.
func MemberAddress(cluster, member int) string {
	return fmt.Sprintf("127.%d.%d.%d", 100+member, cluster/250, 1+cluster%250)
}

// Config returns a configuration with the given number of Patroni clusters, each with the members a
// and b. Every host has a manual fence device, because thousands of simulated BMCs would need their
// own CPUs.
func Config(clusters int, nameServer string) witness.Config {
	cfg := witness.Config{
		Zones: []zone.ZoneSpec{{Name: Zone, NS: []zone.NameServer{{Name: "ns." + Zone, Address: nameServer}}}},
	}
	for i := range clusters {
		spec := cluster.ClusterSpec{
			Name:    ClusterName(i),
			Kind:    patroni.Name,
			Zone:    Zone,
			Fencing: cluster.FencingRequired,
		}
		for j, member := range []string{"a", "b"} {
			name := spec.Name + member
			cfg.Devices = append(cfg.Devices, host.Device{
				Name:     name,
				Driver:   "manual",
				Settings: map[string]string{"instructions": name},
			})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Addresses: []string{MemberAddress(i, j)},
				Fence:     []host.FenceStep{{Level: 1, Device: name}},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: name})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
	}
	return cfg
}
