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
	peers, _ := consensus.KnownPeers(c.DataDir) // the file has only the first witnesses, where they were then
	if len(peers) == 0 {
		peers = maps.Clone(c.Peers)
	}
	for name, addr := range peers {
		peers[name] = cmp.Or(addr, c.Peers[name])
	}
	return &doctor.Machine{
		Name: c.Name, DataDir: c.DataDir, Heartbeat: c.Timing.Heartbeat, Peers: peers, Ports: c.ports(), DNSAddr: c.DNS.Listen,
		SecretFiles: c.secretFiles(), Certificates: c.certificates(), Hardware: c.Hardware,
		Running: doctor.IsWitnessRunning(ctx, c.Name, c.scheme(portHTTP), c.HTTP.Listen),
		OpenLog: func() error {
			n, err := openNode(c, nil, slog.New(slog.DiscardHandler), nil)
			if err != nil {
				return err
			}
			return n.Close()
		},
	}
}
