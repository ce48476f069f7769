//go:build integration

package bgp

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/routing/routerlab"
)

// TestPatroni checks that PostgreSQL clients follow a switchover, and then a power loss of the primary.
func TestPatroni(t *testing.T) {
	startLongTest(t)
	l := lab.Open(t)
	w := patroni.NewWitnesses(t, l, nil)
	cluster := patroni.NewCluster(t, l, w.Client, patroni.Settings{
		Endpoints: w.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2, ExtraListenAddress: routerlab.ServiceIPv4,
	})
	databases := lab.Map(cluster.Members, func(m *patroni.Member) *lab.Host { return m.Host })
	routerlab.AddServiceAddresses(t, databases...)
	bmcs := map[string]*lab.BMC{}
	for i, m := range cluster.Members {
		bmcs[m.Name] = l.AddBMC(t, i+1, m.Host)
	}
	network := routerlab.New(t, l, w.Hosts())
	routers := addBothRouters(t, network)
	w.ApplyConfig(t, cluster, bmcs, patroni.Policy{
		FastFailover: "off", ExtraYAML: network.YAML(t, ""),
		ClusterYAML: "service_addresses: [{address: " + routerlab.ServiceIPv4 + ", method: bgp}]",
	})
	cluster.Bootstrap(t)
	cluster.Exec(t, "CREATE TABLE routed (at timestamptz)")
	clients := lab.Map(routers, func(r *routerlab.Router) *routerlab.Client {
		write := writeToPostgres(t, r.Client, cluster)
		return routerlab.StartClient(t, "behind "+r.String(), 300*time.Millisecond, write)
	})
	waitFollowed := func(m *patroni.Member) {
		t.Helper()
		w.WaitView(t, m.Name+" to be the primary", func(v patroni.ClusterView) bool { return v.Primary == m.Name })
		for i, r := range routers {
			clients[i].WaitWrite(t, time.Now(), m.Name)
			r.WaitNextHops(t, routerlab.ServiceIPv4, m.Host)
		}
	}
	first, second := cluster.Members[0], cluster.Members[1]
	waitFollowed(first)

	w.WaitCtlOutput(t, lab.DefaultTimeout, "", "switchover", "demo", "--to", second.Name,
		"--by", "anna", "--reason", "a test")
	waitFollowed(second)
	cluster.WaitHealthy(t)
	w.WaitView(t, "a replica that could take over", patroni.ClusterView.SurvivesHostFailure)

	second.Host.Panic(t)
	waitFollowed(first)
	checkNeverSplit(t, routers, databases)
}

// writeToPostgres returns a function that inserts a row through the IPv4 service address.
func writeToPostgres(t *testing.T, from *lab.Host, cluster *patroni.Cluster) routerlab.WriteFunc {
	config := must.Get(pgx.ParseConfig("user=postgres sslmode=disable host=" + routerlab.ServiceIPv4))(t)
	config.DialFunc = from.DialContext
	return func(ctx context.Context) (string, error) {
		conn, err := pgx.ConnectConfig(ctx, config)
		if err != nil {
			return "", err
		}
		defer conn.Close(ctx)
		var socketDir string
		err = conn.QueryRow(ctx,
			"INSERT INTO routed VALUES (now()) RETURNING current_setting('unix_socket_directories')").Scan(&socketDir)
		if err != nil {
			return "", err
		}
		for _, m := range cluster.Members {
			if m.SocketDir() == socketDir {
				return m.Name, nil
			}
		}
		return "", fmt.Errorf("no member has the socket directory %s", socketDir)
	}
}
