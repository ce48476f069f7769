package fakepatroni

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/service"
)

// ServicesConfig returns a configuration with the given number of Patroni clusters at three sites,
// each with the members a and b, and one business service for each cluster. The witnesses are w1, w2
// and w3. The members listen on the given port.
//
// Every host depends on one hypervisor, one power feed and one uplink, each of which it shares with
// other hosts. In every tenth cluster, both members are on one hypervisor. Every service
// but the first depends on another service.
func ServicesConfig(clusters int, port uint16) witness.Config {
	cfg := witness.Config{Tiers: []witness.Tier{{
		Name: "gold",
		RTO:  entry.Duration(2 * time.Minute),
		RPO:  new(entry.Duration(0)),
		// The limit allows for the round-trip times on a busy test machine.
		MaxCommitDelay: entry.Duration(time.Second),
		DrillInterval:  entry.Duration(90 * 24 * time.Hour),
		MaxBackupAge:   entry.Duration(24 * time.Hour),
	}}}
	for i := range 3 {
		site := fmt.Sprint("site", i+1)
		cfg.Sites = append(cfg.Sites, host.Site{Name: site})
		cfg.Witnesses = append(cfg.Witnesses, membership.WitnessSpec{Name: fmt.Sprint("w", i+1), Site: site})
	}
	for i := range clusters {
		spec := cluster.ClusterSpec{Name: ClusterName(i), Kind: patroni.Name, Fencing: cluster.FencingSelf}
		for j, member := range []string{"a", "b"} {
			site := cfg.Sites[(i+j)%3].Name
			if i%10 == 9 {
				site = cfg.Sites[i%3].Name
			}
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:       spec.Name + member,
				Site:       site,
				Addresses:  []string{MemberAddress(i, j)},
				Hypervisor: fmt.Sprint(site, "-kvm", i/10),
				PowerFeeds: []string{fmt.Sprint(site, "-feed", i%7)},
				Uplinks:    []string{fmt.Sprint(site, "-switch", i%11)},
			})
			spec.Members = append(spec.Members, cluster.MemberSpec{Name: member, Host: spec.Name + member, Port: port})
		}
		cfg.Clusters = append(cfg.Clusters, spec)
		dependencies := []service.Component{service.KindCluster.Named(spec.Name)}
		if i > 0 {
			dependencies = append(dependencies, service.KindService.Named(fmt.Sprint("s", i/10)))
		}
		name := fmt.Sprint("s", i)
		cfg.Services = append(cfg.Services, service.Spec{Name: name, Tier: "gold", DependsOn: dependencies})
	}
	return cfg
}
