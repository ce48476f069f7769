package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/service"
	"github.com/quorate/quorate/witness/zone"
)

const (
	demoZone = "db.demo."
	// demoCluster is the cluster whose failover the demo prints.
	demoCluster = "demo"
	// measuredDrill is the drill that the demo runs, so that the web UI has a drill report to show.
	measuredDrill = "accounts-switchover"
)

// clusterLayout describes one simulated cluster.
type clusterLayout struct {
	name, tier string
	// A host or a member is named after its prefix and its position in sites, as in db1 and pg1.
	hostPrefix, memberPrefix string
	// sites has the site of the primary, of the synchronous standby, and of an optional read
	// replica.
	sites []string
}

// layouts lists the clusters, with demoCluster first. No other cluster has its primary or its
// synchronous standby at site1, so the failure of that site interrupts only demoCluster.
var layouts = []clusterLayout{
	{demoCluster, "gold", "db", "pg", []string{"site1", "site2"}},
	{"orders", "gold", "orders-db", "orders", []string{"site2", "site3", "site1"}},
	{"accounts", "silver", "accounts-db", "accounts", []string{"site3", "site2"}},
}

var tiers = []witness.Tier{
	{Name: "gold", RTO: entry.Duration(30 * time.Second), RPO: new(entry.Duration(time.Second))},
	{Name: "silver", RTO: entry.Duration(5 * time.Minute), RPO: new(entry.Duration(time.Minute))},
	{Name: "bronze", RTO: entry.Duration(time.Hour), RPO: new(entry.Duration(15 * time.Minute))},
}

var services = []service.Spec{
	{
		Name:               "checkout",
		Owner:              "payments-team",
		Tier:               "gold",
		DependsOn:          []service.Component{"cluster:orders"},
		AvailabilityTarget: 99.95,
		Impact:             service.Impact{CostPerHour: 50000, Currency: "EUR", Operational: "Customers cannot pay."},
	},
	{
		Name:               "catalog",
		Owner:              "storefront-team",
		Tier:               "gold",
		DependsOn:          []service.Component{"cluster:" + demoCluster},
		AvailabilityTarget: 99.95,
		Impact:             service.Impact{Operational: "Customers cannot browse or search for products."},
	},
	{
		Name:               "login",
		Owner:              "identity-team",
		Tier:               "silver",
		DependsOn:          []service.Component{"cluster:accounts"},
		AvailabilityTarget: 99.9,
		Impact:             service.Impact{Operational: "Customers can order only as guests."},
	},
	{
		Name:               "order-tracking",
		Owner:              "fulfillment-team",
		Tier:               "silver",
		DependsOn:          []service.Component{"cluster:orders", "service:login"},
		AvailabilityTarget: 99.9,
	},
	{
		Name:               "sales-reports",
		Owner:              "finance-team",
		Tier:               "bronze",
		DependsOn:          []service.Component{"cluster:orders", "service:catalog"},
		AvailabilityTarget: 99.5,
	},
}

// buildConfig returns the configuration that the demo applies to the witnesses.
func buildConfig(clusters []*simulatedCluster, nodes []WitnessConfig) witness.Config {
	cfg := witness.Config{
		Zones:    []zone.ZoneSpec{{Name: demoZone, TTL: 5}},
		Tiers:    tiers,
		Services: services,
		Drills: []drill.Spec{
			{Name: "there-and-back", Kind: drill.KindSwitchover, Cluster: demoCluster},
			{Name: measuredDrill, Kind: drill.KindSwitchover, Cluster: "accounts"},
		},
	}
	for i, n := range nodes {
		ip, _, _ := net.SplitHostPort(n.DNSAddr)
		cfg.Sites = append(cfg.Sites, host.Site{Name: n.Site})
		cfg.Zones[0].NS = append(cfg.Zones[0].NS, zone.NameServer{
			Name:    fmt.Sprintf("ns%d.%s", i+1, demoZone),
			Address: ip,
		})
	}
	for _, c := range clusters {
		c.addToConfig(&cfg)
	}
	return cfg
}

// addToConfig adds the cluster with its hosts and BMCs to cfg. The witnesses get a synthetic client
// for each cluster except demoCluster, which the demo measures with its own clients.
func (c *simulatedCluster) addToConfig(cfg *witness.Config) {
	spec := cluster.ClusterSpec{
		Name:         c.name,
		Kind:         patroni.Name,
		Tier:         c.tier,
		Zone:         demoZone,
		Fencing:      cluster.FencingRequired,
		FastFailover: cluster.FastFailoverOn,
	}
	if len(c.hosts) > 2 {
		// The witnesses power off at most two of three hosts within this window. With the default,
		// the fencing test would take ten minutes.
		spec.FenceWindow = entry.Duration(time.Second)
	}
	for _, h := range c.hosts {
		device := "bmc-" + h.name
		cfg.Devices = append(cfg.Devices, host.Device{Name: device, Driver: "redfish", Settings: map[string]string{
			"url": h.bmc.URL(), "user": "admin", "password": "password", "cert_sha256": h.bmc.Fingerprint(),
		}})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h.name,
			Site:      h.site,
			Addresses: []string{h.member.addr},
			Fence:     []host.FenceStep{{Level: 1, Device: device}},
		})
		spec.Members = append(spec.Members, cluster.MemberSpec{Name: h.member.name, Host: h.name})
	}
	cfg.Clusters = append(cfg.Clusters, spec)
	if c.name != demoCluster {
		cfg.Endpoints = append(cfg.Endpoints, recovery.EndpointSpec{
			Name:     c.name + "-client",
			Driver:   recovery.DriverRedis,
			Cluster:  c.name,
			Settings: map[string]string{"port": counterPort},
		})
	}
}

// runDrill runs measuredDrill and prints its outcome. The demo continues if the drill does not
// pass, because the failover does not depend on the drill.
func (d *demo) runDrill(ctx context.Context) {
	outcome, err := d.startAndAwaitDrill(ctx)
	if err == nil {
		d.printLine("The drill %s has ended with the result %s.", measuredDrill, outcome)
	} else if ctx.Err() == nil {
		d.printLine("The drill %s has no result. The demo continues without it.\n%v", measuredDrill, err)
	}
}

// startAndAwaitDrill starts measuredDrill, and returns its outcome when the drill has ended.
func (d *demo) startAndAwaitDrill(ctx context.Context) (outcome string, err error) {
	// The witnesses refuse a drill until all clusters are healthy.
	err = d.waitUntil(ctx, 30*time.Second, "the drill starts", func(ctx context.Context) error {
		request := api.DrillRequest{By: "demo", Reason: "measure the RTO and RPO"}
		return d.api.do(ctx, "POST", "/v1/drills/"+measuredDrill+"/run", request, nil)
	})
	if err != nil {
		return "", err
	}
	err = d.waitUntil(ctx, 2*time.Minute, "the drill ends", func(ctx context.Context) error {
		var body api.DrillsBody
		if err := d.api.do(ctx, "GET", "/v1/drills", nil, &body); err != nil {
			return err
		}
		hasEnded := func(v api.DrillView) bool { return v.Name == measuredDrill && v.LastResult != nil }
		i := slices.IndexFunc(body.Drills, hasEnded)
		if i < 0 {
			return errors.New("the drill is still running")
		}
		outcome = body.Drills[i].LastResult.Outcome
		return nil
	})
	return outcome, err
}
