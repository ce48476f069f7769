package daemon

import (
	"cmp"
	"context"
	"log/slog"
	"maps"

	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/doctor"
)

// DescribeMachine returns the files, ports and peers that `witnessd doctor` checks.
func (c *Config) DescribeMachine(ctx context.Context) *doctor.Machine {
	// The saved peers take precedence, because the configuration file has only the initial
	// witnesses and their initial addresses.
	peers, _ := consensus.KnownPeers(c.DataDir)
	if len(peers) == 0 {
		peers = maps.Clone(c.Peers)
	}
	for name, addr := range peers {
		peers[name] = cmp.Or(addr, c.Peers[name])
	}
	return &doctor.Machine{
		Name:         c.Name,
		DataDir:      c.DataDir,
		Heartbeat:    c.Timing.Heartbeat,
		Peers:        peers,
		Ports:        c.listenPorts(),
		DNSAddr:      c.DNS.Listen,
		SecretFiles:  c.secretFiles(),
		Certificates: c.certificateExpiries(),
		Hardware:     c.Hardware,
		Running:      doctor.IsWitnessRunning(ctx, c.Name, c.urlScheme(portHTTP), c.HTTP.Listen),
		OpenLog: func() error {
			n, err := openNode(c, nil, nil, slog.New(slog.DiscardHandler), nil)
			if err != nil {
				return err
			}
			return n.Close()
		},
	}
}
