//go:build integration

package disasters

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/witness/adminapi"
)

const (
	leaseName    = "cache"
	corosyncName = "labcluster" // corosyncName is the cluster name that the package pacemaker uses.
)

// TestBadWAN runs a cluster of each kind on one set of witnesses, with the defaults and with tested
// fence devices. The link changes from good to bad without warning. Nothing may fail over.
func TestBadWAN(t *testing.T) {
	requireFull(t)
	duration := must.Get(time.ParseDuration(cmp.Or(os.Getenv("QUORATE_DURATION"), "1h")))(t)
	witnesses := lab.Open(t).InitWitnesses(t, lab.WitnessOptions{Config: "qnetd: {tls: off}\n"})
	d := deployOnWitnesses(t, witnesses, withSync)
	d.addRedis(t)
	nodes := d.addPacemaker(t)
	d.testFenceDevices(t, clusterName)
	d.testFenceDevices(t, leaseName)
	primary, clients := d.prepareFailure(t)
	service := nodes[0].WaitService(t, "n")
	before := d.readViews(t)

	start := time.Now()
	d.wan.SetLink(lab.BadLink)
	for time.Since(start) < duration && !t.Failed() {
		lab.Sleep(t, min(time.Minute, duration-time.Since(start)))
		d.requireNoPowerOff(t, start)
	}
	d.wan.SetLink(lab.GoodLink)
	t.Logf("The link was bad for %s.", time.Since(start).Round(time.Second))

	for name, after := range d.readViews(t) {
		must.Equal(t, after.Primary, before[name].Primary, "as the primary of", name)
		must.Equal(t, after.Epoch, before[name].Epoch, "as the epoch of", name)
		must.Equal(t, after.PendingFence, nil, "as the pending fence of", name)
	}
	must.Equal(t, nodes[0].WaitService(t, "n"), service)
	for _, n := range nodes {
		must.Equal(t, n.TimeWithoutQuorum(t, start), 0, "as the time without quorum on", n.Name)
	}
	must.Equal(t, len(primary.Watchdog.Resets()), 0, "resets by the watchdog")
	clients.waitCommitOn(t, primary)
	clients.stopAndVerify(t)
}

// readViews returns the witnesses' view of each of the three clusters, by name.
func (d *deployment) readViews(t *testing.T) map[string]adminapi.ClusterView {
	t.Helper()
	views := map[string]adminapi.ClusterView{}
	for _, name := range []string{clusterName, leaseName, corosyncName} {
		views[name] = lab.WaitValue(t, lab.DefaultTimeout, name,
			func(ctx context.Context) (adminapi.ClusterView, error) {
				return d.queryView(ctx, name)
			})
	}
	return views
}

// configureServer configures a host that addServer has added, and its BMC, at the witnesses.
func (d *deployment) configureServer(t *testing.T, h *lab.Host) {
	t.Helper()
	d.store.Apply(t, fmt.Sprintf(`devices:
%s
hosts:
- {name: %[2]s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%[2]s}]}
`, d.bmcs[h].DeviceYAML("bmc-"+h.Name()), h.Name(), d.siteOf[h], h.IP()))
}

const redisConfig = `bind %[1]s
bind-source-addr %[1]s
protected-mode no
dir %[2]s
unixsocket %[2]s/socket
pidfile %[2]s/pid
logfile %[2]s/log
daemonize yes
save ""
`

const agentConfig = `witnesses: [%s]
ca: %s
cert: %s
key: %s
state_dir: %[5]s/agent
reset: none
leases:
- name: %s
  member: %s
  redis:
    socket: %[5]s/socket
    start: [redis-server, %[5]s/redis.conf, --replicaof, 127.0.0.1, "0"]
`

// addRedis adds a Redis primary and its replica, under a lease with the default settings.
func (d *deployment) addRedis(t *testing.T) {
	t.Helper()
	agent, admin := lab.Build(t, "cmd/witness-agent"), d.store.Admin
	var starts []func()
	for i, site := range sites[:2] {
		server := d.lab.AddHost(t, fmt.Sprint("redis", i+1), 41+i)
		dir := filepath.Join(d.lab.DataDir(), server.Name())
		lab.WriteFile(t, dir, "redis.conf", fmt.Sprintf(redisConfig, server.IP(), dir))
		config := lab.WriteFile(t, dir, "agent.yaml",
			fmt.Sprintf(agentConfig, d.store.URLs(), admin.CA, admin.Cert, admin.Key, dir, leaseName, server.Name()))
		start := func() { server.MustStart(t, lab.Command{Argv: []string{agent, "run", "--config", config}}) }
		d.addServer(t, site, server, start)
		d.configureServer(t, server)
		starts = append(starts, start)
	}
	d.store.Apply(t, fmt.Sprintf(`clusters:
- name: %s
  kind: lease
  members: [{name: redis1, host: redis1, port: 6379}, {name: redis2, host: redis2, port: 6379}]
`, leaseName))
	for _, start := range starts {
		start()
	}
}

// addPacemaker adds two Pacemaker nodes that use the witnesses as quorum device and for fencing.
func (d *deployment) addPacemaker(t *testing.T) []*pacemaker.Node {
	t.Helper()
	agents := filepath.Join(d.lab.DataDir(), "agents")
	d.store.Client.Run(t, "install", "-D", "-t", agents, lab.Build(t, "cmd/fence_witness"))
	corosync := pacemaker.NewCluster(t, d.lab, pacemaker.Settings{
		Nodes:            2,
		NodeOffset:       len(d.cluster.Members),
		QdeviceAddresses: lab.Map(d.store.Hosts(), (*lab.Host).IP),
		FenceAgentDir:    agents,
		TokenTimeout:     3 * time.Second, // This is the default of corosync.
	})
	members := ""
	for i, n := range corosync.Nodes {
		d.addServer(t, sites[i], n.Host, func() {})
		d.configureServer(t, n.Host)
		members += fmt.Sprintf("  - {name: %s, host: %[1]s, node_id: %d}\n", n.Name, n.ID)
	}
	d.store.Apply(t, "clusters:\n- name: "+corosyncName+"\n  kind: corosync\n  members:\n"+members)
	corosync.Start(t, corosync.Nodes...)
	corosync.StartPacemaker(t, d.store.URLs())
	admin := d.store.Admin
	for name, path := range map[string]string{"ca_file": admin.CA, "cert_file": admin.Cert, "key_file": admin.Key} {
		corosync.Nodes[0].Host.Run(t, "crm_resource", "-r", "witness", "--set-parameter", name, "--parameter-value",
			path)
	}
	corosync.Nodes[0].Host.Run(t, "crm_resource", "--cleanup")
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		return corosync.Nodes[0].Host.TryRun(ctx, "crm_resource", "-r", "witness", "--locate")
	}, "is running on")
	return corosync.Nodes
}
