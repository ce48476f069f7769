//go:build integration

package webui

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/test/routing/routerlab"
	"github.com/quorate/quorate/witness/adminapi"
)

// companyConfig has everything except the devices, the hosts and the clusters.
const companyConfig = `
sites: [{name: site1}, {name: site2}, {name: site3}]
zones: [{name: db.test, ns: [{name: ns.db.test, address: 10.0.3.11}]}]
tiers: [{name: gold, rto: 1m, rpo: 30s}, {name: silver, rto: 10m, rpo: 5m}]
endpoints: [{name: carts, driver: redis, cluster: carts, settings: {tls: "off"}}]
services:
  - {name: checkout, owner: payments, tier: gold, depends_on: [cluster:carts], availability_target: 99.9}
  - {name: login, owner: identity, tier: gold, depends_on: [cluster:sessions]}
  - {name: newsletter, owner: marketing, tier: silver, depends_on: [cluster:sessions]}
`

// company has a witness at each of three sites, and two real Redis clusters with a BMC for each host.
// The cluster carts runs at site1 and site2, and its primary fences itself. The cluster sessions runs
// at site2 and site3, and can fail over only after a confirmed power-off.
type company struct {
	lab       *lab.Lab
	witnesses *lab.WitnessCluster
	members   map[string]*pairs.Member // Each member has the name of its host.

	devices, hosts, clusters []string // These are the entries of the configuration, as YAML.
}

// startCompany starts the witnesses, and creates the hosts without configuring or starting them.
func startCompany(t *testing.T) *company {
	l := lab.Open(t)
	config := lab.SeparateSitesConfig + "\n" + `dns: {listen: "$IP:5353"}` + "\n"
	c := &company{
		lab:       l,
		witnesses: l.StartWitnesses(t, lab.WitnessOptions{Config: config}),
		members:   map[string]*pairs.Member{},
	}
	c.addCluster(t, "carts", "self_fencing: software", "site1", "site2")
	c.addCluster(t, "sessions", "approval: two-person", "site2", "site3")
	return c
}

// addCluster adds a cluster with one member at each site. The first site is the preferred one.
func (c *company) addCluster(t *testing.T, name, policy string, sites ...string) {
	var members []string
	for i, site := range sites {
		hostName := fmt.Sprint(name, i+1)
		m := &pairs.Member{
			Name: hostName,
			Host: c.lab.AddHost(t, hostName, 21+len(c.members)),
			Dir:  filepath.Join(c.lab.DataDir(), hostName),
		}
		c.members[hostName] = m
		m.BMC = c.lab.AddBMC(t, len(c.members), m.Host)
		m.Host.OnBoot(t, time.Second, func() error { bootMember(t, m); return nil })
		m.BMC.ControlPower(t)
		c.devices = append(c.devices, m.BMC.DeviceYAML("bmc-"+hostName))
		c.hosts = append(c.hosts, fmt.Sprintf(
			"- {name: %[1]s, site: %[2]s, addresses: [%[3]s], fence: [{level: 1, device: bmc-%[1]s}]}",
			hostName, site, m.Host.IP()))
		members = append(members, fmt.Sprintf("{name: %[1]s, host: %[1]s, port: %[2]d}", hostName, routerlab.RedisPort))
	}
	c.clusters = append(c.clusters, fmt.Sprintf("- {name: %s, kind: lease, ttl: 10s, zone: db.test, tier: gold, %s, "+
		"preferred_site: %s, fence_window: 1s, power_on: manual, members: [%s]}",
		name, policy, sites[0], strings.Join(members, ", ")))
}

func bootMember(t *testing.T, m *pairs.Member) {
	lab.WriteFile(t, m.Dir, "boot_id", lab.ReadFile(t, "/proc/sys/kernel/random/uuid"))
	m.Host.Run(t, "nft", "flush", "ruleset") // The agent's rules do not survive a reboot.
	m.StartAgent(t)
}

// configure applies the configuration, and starts the agents.
func (c *company) configure(t *testing.T) {
	// The witnesses raise alerts only if they have a receiver.
	pagerAddress := c.witnesses.Client.IP() + ":9093"
	pager := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	must.NoError(t, pager.Listener.Close())
	pager.Listener = must.Get(c.witnesses.Client.Listen(t.Context(), pagerAddress))(t)
	pager.Start()
	t.Cleanup(pager.Close)
	c.witnesses.Apply(t, `receivers: [{name: pager, driver: webhook, settings: {url: "`+pager.URL+`"}}]`)

	c.witnesses.Apply(t, strings.Join(slices.Concat(
		[]string{companyConfig + "devices:"}, c.devices, []string{"hosts:"}, c.hosts, []string{"clusters:"}, c.clusters,
	), "\n"))
	for name, m := range c.members {
		lab.WriteFile(t, m.Dir, "agent.yaml", fmt.Sprintf(
			"witnesses: [%s]\nstate_dir: %s/agent\nreset: none\nleases:\n- name: %s\n  member: %s\n  %s\n",
			c.witnesses.URLs(), m.Dir, strings.TrimRight(name, "12"), name, routerlab.Redis{}.SetUp(t, m)))
		bootMember(t, m)
	}
}

// waitRedundant waits until a cluster has a primary and a replica that could take over, and returns
// both. It powers fenced hosts on.
func (c *company) waitRedundant(t *testing.T, name string) (primary, replica *pairs.Member) {
	t.Helper()
	lab.Wait(t, 2*lab.DefaultTimeout, "redundancy of "+name, func(ctx context.Context) error {
		var body adminapi.ClusterOverview
		err := c.witnesses.Get(ctx, "/v1/clusters/"+name+"/overview?consistent=true", &body)
		for _, m := range body.Cluster.Members {
			if m.Fenced {
				_, err = c.witnesses.TryCtl(ctx, "fence", "on", m.Host, "--by", "anna", "--reason", "repaired")
			}
			if m.Name == body.Cluster.Primary {
				primary = c.members[m.Name]
			} else {
				replica = c.members[m.Name]
			}
			err = errors.Join(err, lab.ErrorUnless(m.Ready && !m.Fenced, m))
		}
		isReady := body.Cluster.Health.Status.OK() && body.Forecast.Outcome == "failover"
		return errors.Join(err, lab.ErrorUnless(isReady, body.Cluster.Health))
	})
	return primary, replica
}

// cutPower disconnects some machines at the same moment, and then cuts their power.
func (c *company) cutPower(t *testing.T, hosts ...*lab.Host) {
	isLost := func(h *lab.Host) bool { return slices.Contains(hosts, h) }
	c.lab.Partition(t, hosts, slices.DeleteFunc(slices.Clone(c.lab.Hosts()), isLost))
	for _, h := range hosts {
		isBMC := func(m *pairs.Member) bool { return m.BMC.Host == h }
		if !slices.ContainsFunc(slices.Collect(maps.Values(c.members)), isBMC) {
			h.PowerOff(t)
		}
	}
}
