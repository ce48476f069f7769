//go:build integration

package disasters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/probe"
)

const (
	clusterName = "demo"
	loopWait    = 5 * time.Second // loopWait is the value that the package patroni uses.
	ttl         = 20 * time.Second
	bootTime    = 5 * time.Second
	// pollEvery is for checks that open sessions and are not part of a measurement.
	pollEvery = 500 * time.Millisecond
	// recoveryTimeout includes a boot, crash recovery and pg_rewind over the WAN.
	recoveryTimeout = 2 * lab.DefaultTimeout
)

// sites names the three sites. Each has one node of the store, which is either Quorate or etcd.
// Member i of a cluster is at site i.
var sites = []string{"north", "south", "west"}

// configuration is what distinguishes the Patroni clusters of this suite.
type configuration struct {
	synchronous string // synchronous is Patroni's synchronous_mode, or "" for asynchronous replication.
	watchdog    bool
	members     int // The default is 2.
}

var (
	// withSync is the configuration that `cluster adopt` produces for synchronous replication on
	// hosts with a watchdog.
	withSync     = configuration{synchronous: "true", watchdog: true}
	withWatchdog = configuration{watchdog: true}
	// withSyncOnly leaves a hung primary running, because no watchdog resets its host.
	withSyncOnly = configuration{synchronous: "true"}
)

// deployment is a Patroni cluster and its store (three witnesses or three etcd servers) at three
// sites. The store's client host is outside of all sites.
type deployment struct {
	configuration
	lab     *lab.Lab
	wan     *lab.WAN
	store   *lab.WitnessCluster
	isEtcd  bool
	cluster *patroni.Cluster
	bmcs    map[*lab.Host]*lab.BMC
	siteOf  map[*lab.Host]string
	apps    []*lab.Host // There is one application host at the site of each member.
}

// deployWithQuorate starts witnesses and a Patroni cluster as the guide describes, but does not
// test the fence devices yet.
func deployWithQuorate(t *testing.T, c configuration) *deployment {
	t.Helper()
	return deployOnWitnesses(t, lab.Open(t).InitWitnesses(t, lab.WitnessOptions{}), c)
}

// deployOnWitnesses adopts and starts a Patroni cluster on witnesses that are already running.
func deployOnWitnesses(t *testing.T, witnesses *lab.WitnessCluster, c configuration) *deployment {
	t.Helper()
	d := newDeployment(t, witnesses, c)
	t.Cleanup(func() { d.saveEvents(t) })
	d.adoptCluster(t)
	d.start(t)
	return d
}

// deployWithEtcd starts a Patroni cluster on etcd for comparison, with the same Patroni settings
// and the same watchdog.
func deployWithEtcd(t *testing.T, c configuration) *deployment {
	t.Helper()
	d := newDeployment(t, lab.Open(t, "etcd").StartEtcd(t, "e", 60), c)
	d.isEtcd = true
	d.start(t)
	return d
}

// newDeployment creates the WAN and the hosts, and distributes them over the sites. It does not
// start Patroni.
func newDeployment(t *testing.T, store *lab.WitnessCluster, c configuration) *deployment {
	t.Helper()
	d := &deployment{
		configuration: c,
		lab:           store.Lab,
		wan:           store.Lab.AddWAN(t, lab.GoodLink),
		store:         store,
		bmcs:          map[*lab.Host]*lab.BMC{},
		siteOf:        map[*lab.Host]string{},
	}
	addRoute(t, store.Client)
	for i, n := range store.Nodes {
		d.placeAtSite(t, sites[i], n.Host)
		n.Host.OnBoot(t, bootTime, func() error { store.Start(t, n); return nil })
	}
	d.cluster = patroni.NewCluster(t, d.lab, store.Client, patroni.Settings{
		Endpoints:   store.Addrs(lab.EtcdPort),
		Failsafe:    true,
		Size:        cmp.Or(c.members, 2),
		Synchronous: c.synchronous,
		Watchdog:    c.watchdog,
		SmallWAL:    true,
	})
	for i, m := range d.cluster.Members {
		d.addServer(t, sites[i], m.Host, func() { d.cluster.Start(t, m) })
		d.apps = append(d.apps, d.lab.AddHost(t, fmt.Sprint("app", i+1), 51+i))
		d.placeAtSite(t, sites[i], d.apps[i])
	}
	return d
}

// addServer places a host at a site and gives it a BMC. The host calls start whenever it has
// booted.
func (d *deployment) addServer(t *testing.T, site string, h *lab.Host, start func()) {
	t.Helper()
	bmc := d.lab.AddBMC(t, len(d.bmcs)+1, h)
	d.bmcs[h] = bmc
	d.placeAtSite(t, site, h, bmc.Host)
	h.OnBoot(t, bootTime, func() error { start(); return nil })
	bmc.ControlPower(t)
}

// placeAtSite puts hosts at a site of the WAN and gives them a route to all other hosts.
func (d *deployment) placeAtSite(t *testing.T, site string, hosts ...*lab.Host) {
	t.Helper()
	d.wan.Place(t, site, hosts...)
	for _, h := range hosts {
		d.siteOf[h] = site
		addRoute(t, h)
	}
}

// addRoute connects the subnets of `witnessctl init` in the guide with the subnet of the lab.
func addRoute(t *testing.T, h *lab.Host) {
	t.Helper()
	localHost := lab.LocalHost(t)
	must.Get(localHost.TryRun(t.Context(), "ip", "-n", h.Namespace(), "route", "add", "10.0.0.0/8", "dev", "eth0"))(t)
}

// start starts the first member as the primary and then the standbys, and creates the schema for
// the clients.
func (d *deployment) start(t *testing.T) {
	t.Helper()
	d.cluster.Start(t, d.cluster.Members[0])
	lab.WaitValue(t, lab.DefaultTimeout, "the first primary", d.cluster.Leader)
	d.cluster.Start(t, d.cluster.Members[1:]...)
	d.waitRedundant(t)
	d.cluster.Exec(t, probe.Schema)
}

// waitRedundant waits until all standbys stream from the primary, and returns the primary.
func (d *deployment) waitRedundant(t *testing.T) (primary *patroni.Member) {
	t.Helper()
	const what = "a primary with all its standbys"
	must.NoError(t, lab.PollEvery(t.Context(), recoveryTimeout, pollEvery, what, func(ctx context.Context) (err error) {
		d.cluster.RestartFailed(t)
		primary, err = d.checkRedundant(ctx)
		return err
	}))
	return primary
}

// checkRedundant returns the primary, or an error unless all other members stream from it. With
// synchronous replication, no standby may be asynchronous. With Quorate, the witnesses must also
// report every member as ready.
func (d *deployment) checkRedundant(ctx context.Context) (primary *patroni.Member, failed error) {
	for _, m := range d.cluster.Members {
		states, err := queryStandbys(ctx, m)
		failed = errors.Join(failed, err)
		if len(states) != len(d.cluster.Members)-1 {
			continue
		}
		if d.synchronous != "" && slices.Contains(states, "async") {
			return nil, fmt.Errorf("the standbys of %s are %v", m.Name, states)
		}
		primary = m
	}
	if primary == nil || failed != nil {
		return nil, errors.Join(errors.New("not all standbys are streaming"), failed)
	}
	if d.isEtcd {
		return primary, nil
	}
	return primary, d.checkMembersReady(ctx, clusterName)
}

// queryStandbys returns the sync_state of each standby that streams from the member.
func queryStandbys(ctx context.Context, m *patroni.Member) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, loopWait)
	defer cancel()
	conn, err := m.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	rows, err := conn.Query(ctx, `SELECT sync_state FROM pg_stat_replication
		WHERE state = 'streaming' AND pg_wal_lsn_diff(pg_current_wal_lsn(), replay_lsn) < 65536`)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// waitRenewal returns right after the primary has renewed its lease.
func waitRenewal(t *testing.T, primary *patroni.Member) {
	t.Helper()
	before := primary.Renewals()
	lab.WaitFor(t, lab.DefaultTimeout, "a renewal by "+primary.Name, func() bool { return primary.Renewals() > before })
}

// moveStoreLeader makes the store's node at a site the Raft leader. Both stores implement etcd's
// MoveLeader call.
func (d *deployment) moveStoreLeader(t *testing.T, site string) {
	t.Helper()
	clients := lab.Map(d.store.Nodes, func(n *lab.Node) *clientv3.Client {
		return etcdclient.NewTLS(t, n.Host, d.store.Admin.TLS(), n.Addr(lab.EtcdPort))
	})
	lab.Wait(t, lab.DefaultTimeout, "the store's leader to move to "+site, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, loopWait)
		defer cancel()
		var ids, leaders []uint64
		for _, c := range clients {
			status, err := c.Status(ctx, c.Endpoints()[0])
			if err != nil {
				return err
			}
			ids = append(ids, status.Header.MemberId)
			leaders = append(leaders, status.Leader)
		}
		wanted, leader := ids[slices.Index(sites, site)], slices.Index(ids, leaders[0])
		if leader < 0 || len(slices.Compact(leaders)) != 1 {
			return errors.New("the nodes do not agree on a leader")
		}
		if ids[leader] == wanted {
			return nil
		}
		if _, err := clients[leader].MoveLeader(ctx, wanted); err != nil {
			return err
		}
		return errors.New("the leader has just moved")
	})
	for _, c := range clients {
		_ = c.Close() // Only requests were sent, so an error does not matter.
	}
}

// findVersion returns the first line that a program prints for --version.
func findVersion(t *testing.T, program string) string {
	t.Helper()
	line, _, _ := strings.Cut(lab.LocalHost(t).Run(t, program, "--version"), "\n")
	return line
}
