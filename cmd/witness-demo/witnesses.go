package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"time"

	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/client"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/recovery/drill"
	"github.com/quorate/quorate/witness/zone"
)

// WitnessConfig holds the settings of one witness of the demo.
type WitnessConfig struct {
	Name, Site, DataDir                   string
	Peers                                 map[string]string
	PeerAddr, EtcdAddr, HTTPAddr, DNSAddr string // Each address is the host:port to listen on.
}

// planNodes returns the settings of three witnesses, each with its own loopback address. Their
// ports stay reserved until ctx ends.
func planNodes(ctx context.Context, dir string) ([]WitnessConfig, error) {
	peers := map[string]string{}
	var nodes []WitnessConfig
	for i := 1; i <= 3; i++ {
		n := WitnessConfig{
			Name:    fmt.Sprintf("w%d", i),
			Site:    fmt.Sprintf("site%d", i),
			DataDir: fmt.Sprintf("%s/w%d", dir, i),
			Peers:   peers,
		}
		for _, addr := range []*string{&n.PeerAddr, &n.EtcdAddr, &n.HTTPAddr, &n.DNSAddr} {
			port, held, err := ports.Reserve()
			if err != nil {
				return nil, fmt.Errorf("cannot reserve a port. The demo requires Linux and free TCP and UDP ports. "+
					"Cause: %w", err)
			}
			context.AfterFunc(ctx, func() { _ = held.Close() })
			*addr = fmt.Sprintf("127.77.0.1%d:%d", i, port)
		}
		peers[n.Name] = n.PeerAddr
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// witnessAPI calls the HTTP API of the first witness that has a quorum.
type witnessAPI struct{ servers []string }

// do sends in as a JSON request and decodes the response into out. Both may be nil.
func (a *witnessAPI) do(ctx context.Context, method, path string, in, out any) error {
	var urls []string
	for _, server := range a.servers {
		urls = append(urls, "http://"+server)
	}
	witnesses, err := client.New(urls, client.Identity{}, client.Options{})
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	response, err := witnesses.DoSequential(ctx, method, path, body)
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(response, out)
}

// clusterConfig returns the configuration of the demo's hosts, BMCs, cluster and zone, with
// recovery objectives and a drill.
func clusterConfig(hosts []*simulatedHost, nodes []WitnessConfig) witness.Config {
	cfg := witness.Config{
		Zones: []zone.ZoneSpec{{Name: demoZone, TTL: 5}},
		Tiers: []witness.Tier{
			{Name: "gold", RTO: entry.Duration(30 * time.Second), RPO: new(entry.Duration(time.Second))},
		},
		Drills: []drill.Spec{{Name: "there-and-back", Kind: drill.KindSwitchover, Cluster: "demo"}},
	}
	for i, n := range nodes {
		ip, _, _ := net.SplitHostPort(n.DNSAddr)
		cfg.Sites = append(cfg.Sites, host.Site{Name: n.Site})
		cfg.Zones[0].NS = append(cfg.Zones[0].NS, zone.NameServer{
			Name:    fmt.Sprintf("ns%d.%s", i+1, demoZone),
			Address: ip,
		})
	}
	c := cluster.ClusterSpec{
		Name:         "demo",
		Kind:         patroni.Name,
		Tier:         "gold",
		Zone:         demoZone,
		Fencing:      cluster.FencingRequired,
		FastFailover: cluster.FastFailoverOn,
	}
	for i, h := range hosts {
		device := "bmc-" + h.name
		cfg.Devices = append(cfg.Devices, host.Device{Name: device, Driver: "redfish", Settings: map[string]string{
			"url": h.bmc.URL(), "user": "admin", "password": "password", "cert_sha256": h.bmc.Fingerprint(),
		}})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      h.name,
			Site:      nodes[i].Site,
			Addresses: []string{h.member.addr},
			Fence:     []host.FenceStep{{Level: 1, Device: device}},
		})
		c.Members = append(c.Members, cluster.MemberSpec{Name: h.member.name, Host: h.name})
	}
	cfg.Clusters = []cluster.ClusterSpec{c}
	return cfg
}

const demoZone = "db.demo."
