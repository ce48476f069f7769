package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/client"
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
