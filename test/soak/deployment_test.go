//go:build integration

package soak

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pacemaker"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/routing/routerlab"
)

const (
	bootTime      = 5 * time.Second
	writeInterval = 250 * time.Millisecond
	zone          = "db.example.org"
	virtualIP     = "10.77.0.100"
	sentinelPort  = 26379
)

var (
	// sites has one witness each. The members of every cluster are at the first two sites.
	sites = []string{"north", "south", "west"}
	// normalLink connects the sites unless a fault changes it.
	normalLink = lab.Link{RoundTrip: 30 * time.Millisecond, Jitter: 3 * time.Millisecond, Loss: 0.002}
)

// deployment is everything that runs during the soak test.
type deployment struct {
	lab       *lab.Lab
	wan       *lab.WAN
	witnesses *lab.WitnessCluster
	clusters  []*cluster
	patroni   *patroni.Cluster
	router    *routerlab.Router
	clocks    map[*lab.Host]*lab.Clock
	programs  programs

	qnetdConfig   string
	restoreConfig string // restoreConfig is read in advance, because the source tree may change.
	replacements  int    // replacements counts the witnesses that have joined later.
	notifications atomic.Int64
	viewers       []*viewer
}

// cluster is a protected service with two members, and its client.
type cluster struct {
	name    string
	keys    string // keys has further settings for quorate.yaml.
	servers []*server
	service pairs.Writer
	client  *pairs.Client
	// daemons has the process names that a fault can kill or pause.
	daemons []string
}

// server is the host of one member.
type server struct {
	*pairs.Member
	site     string
	keys     string // keys has further settings of the member for quorate.yaml.
	watchdog *lab.Watchdog
	// start starts the services of a host that has booted.
	start func(testing.TB)
	// hasBooted is set from the end of a boot until start is called.
	hasBooted atomic.Bool
}

// programs has the paths of the programs whose clock can jump.
type programs struct{ witness, nextWitness, agent string }

// buildPrograms compiles everything in advance, so that the source tree may change during the run.
func buildPrograms(t *testing.T, withUpgrade bool) (p programs) {
	clock, bgp := lab.AdjustableClock(t), lab.Build(t, "cmd/witness-bgp")
	histories := shortHistories(t)
	buildWitness := func(version string, overlays ...lab.Overlay) string {
		dir := filepath.Join(lab.ModuleRoot(t), "out", "lab", "bin", "soak-"+version)
		lab.LocalHost(t).Run(t, "install", "-D", "-t", dir, bgp)
		return lab.BuildWith(t, dir, version, "cmd/witnessd", append(overlays, clock, histories)...)
	}
	p.witness = buildWitness("dev")
	p.agent = lab.BuildWith(t, filepath.Dir(p.witness), "dev", "cmd/witness-agent", clock)
	if withUpgrade {
		p.nextWitness = buildWitness("next", lab.NextFeatureLevel(t))
	}
	return p
}

// deployEverything starts the witnesses, the clusters and their clients.
func deployEverything(t *testing.T, p programs) *deployment {
	d := &deployment{lab: lab.Open(t), programs: p, clocks: map[*lab.Host]*lab.Clock{}}
	d.wan = d.lab.AddWAN(t, normalLink)
	ca, qnetdConfig := pacemaker.NewCA(t)
	d.qnetdConfig = qnetdConfig
	d.restoreConfig = lab.ReadExample(t, "backup/witnessd.yaml")
	d.startWitnesses(t)
	d.patroni = d.addPatroni(t)
	corosync := d.addPacemaker(t, ca)
	d.addMariaDB(t)
	d.addRedis(t)
	d.witnesses.Apply(t, d.formatClusters()+d.addRouter(t))
	for _, s := range d.listServers() {
		s.start(t)
	}
	corosync.ConfigureFencing(t, d.witnesses.URLs(), d.witnesses.Admin)
	corosync.Nodes[0].Run(t, createResource)
	d.patroni.WaitHealthy(t)
	d.patroni.Exec(t, "CREATE TABLE t (n bigint PRIMARY KEY);"+lab.ReadExample(t, "measuring/postgres.sql"))
	for _, c := range d.clusters {
		members := lab.Map(c.servers, func(s *server) *pairs.Member { return s.Member })
		c.client = pairs.NewClient(t, c.service, writeInterval, members)
	}
	return d
}

// placeAtSite puts hosts at a site of the WAN, and gives them routes to all other hosts.
func (d *deployment) placeAtSite(t *testing.T, site string, hosts ...*lab.Host) {
	d.wan.Place(t, site, hosts...)
	for _, h := range hosts {
		h.Run(t, "sh", "-c", "ip route add 10.0.0.0/8 dev eth0 && ip route add fd00::/16 dev eth0")
	}
}

// addServer adds a host to the cluster that was added last, and gives the host a site and a BMC.
func (d *deployment) addServer(t *testing.T, s *server) {
	c := d.clusters[len(d.clusters)-1]
	s.site = sites[len(c.servers)]
	c.servers = append(c.servers, s)
	if c.name != pacemakerName { // On a real host, corosync and SBD have real-time priority.
		s.Host.LowerPriority()
	}
	s.BMC = d.lab.AddBMC(t, len(d.listServers()), s.Host)
	d.placeAtSite(t, s.site, s.Host, s.BMC.Host)
	s.Host.OnBoot(t, bootTime, func() error { s.hasBooted.Store(true); return nil })
	s.BMC.ControlPower(t)
}

func (d *deployment) listServers() (all []*server) {
	for _, c := range d.clusters {
		all = append(all, c.servers...)
	}
	return all
}

// addRouter starts a BGP router at the third site, and returns its part of quorate.yaml.
func (d *deployment) addRouter(t *testing.T) string {
	network := routerlab.New(t, d.lab, d.witnesses.Hosts())
	d.router = network.AddRouter(t, routerlab.Options{Software: routerlab.BIRD})
	d.placeAtSite(t, sites[2], d.router.Host)
	// A redirect would keep a witness, which verifies the service address, on the old primary.
	d.router.Host.Run(t, "sysctl", "net.ipv4.conf.all.send_redirects=0", "net.ipv4.conf.eth0.send_redirects=0")
	for _, h := range d.witnesses.Hosts() {
		h.Run(t, "ip", "route", "add", routerlab.ServiceIPv4, "via", d.router.Host.IP())
	}
	return strings.ReplaceAll(network.YAML(t, ""), "site1", sites[2])
}

// formatClusters returns the clusters and their hosts for quorate.yaml. The short fence_window is
// needed because the hosts fail more often than the default allows.
func (d *deployment) formatClusters() string {
	devices, hosts, clusters := "devices:\n", "hosts:\n", "clusters:\n"
	for _, c := range d.clusters {
		var members []string
		for _, s := range c.servers {
			name := s.Host.Name()
			devices += s.BMC.DeviceYAML("bmc-"+name) + "\n"
			hosts += fmt.Sprintf("- {name: %s, site: %s, addresses: [%s], fence: [{level: 1, device: bmc-%[1]s}]}\n",
				name, s.site, s.Host.IP())
			members = append(members, fmt.Sprintf("{name: %s, host: %s, %s}", s.Name, name, s.keys))
		}
		clusters += fmt.Sprintf("- {name: %s, fence_window: 1s, members: [%s], %s}\n",
			c.name, strings.Join(members, ", "), c.keys)
	}
	return "sites: [{name: north}, {name: south}, {name: west}]\n" +
		"zones: [{name: " + zone + ", ns: [{name: ns1, address: 10.0.1.11}]}]\n" + devices + hosts + clusters
}

const featuresConfig = `backup: {recipients: [%s], interval: 1m}
receivers: [{name: pager, driver: webhook, settings: {url: %q}}]
alerts: {resolve_after: 10s, flap_window: 1m}
endpoints:
- {name: demo-sql, driver: postgres, cluster: demo, settings: {database: postgres, password: change me}}
services:
- {name: checkout, availability_target: 99, depends_on: [cluster:demo, cluster:shop, cluster:cache]}
plans: [{name: site, clusters: [demo, shop, cache]}]
drills:
- {name: check-shop, kind: dry-run, cluster: shop, interval: 5m}
- {name: switch-demo, kind: switchover, cluster: demo, interval: 20m, announce_before: 1s, timeout: 4m}
- {name: lose-witness, kind: witness-loss, duration: 10s, interval: 15m, announce_before: 1s}
`

// enableFeatures turns on backups, alerts, plans, drills and the viewers of the web UI.
func (d *deployment) enableFeatures(t *testing.T) {
	var key struct{ Public string }
	out := d.witnesses.Ctl(t, "backup", "key", "create", "--out", backupKeyFile, "-o", "json")
	must.NoError(t, json.Unmarshal([]byte(out), &key))
	d.witnesses.Apply(t, fmt.Sprintf(featuresConfig, key.Public, d.startReceiver(t)))
	d.startViewers(t)
}

// createLog creates a file among the logs, and closes it when the test ends.
func (d *deployment) createLog(t *testing.T, name string) *os.File {
	f := must.Get(os.Create(filepath.Join(d.lab.LogDir(), name)))(t)
	t.Cleanup(func() { must.NoError(t, f.Close()) })
	return f
}
