package main

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"

	"github.com/spf13/cobra"

	"quorate/witness/doctor"
	"quorate/witness/escape"
	"quorate/witness/raft"
)

func doctorCommand() *cobra.Command {
	path, format := "", "text"
	c := &cobra.Command{
		Use: "doctor", Short: "Say what is wrong with this witness and its machine",
		Long: `doctor looks at the configuration, the disk, the ports, the way to the other
witnesses and the clock, and says in plain words what is wrong and what to do, worst
first. The witness need not run. As root it looks with the rights of the owner of the
data directory. Exit code 1: something is wrong. "witnessctl doctor" runs it too.`,
		Example: "  witnessd doctor --config /etc/quorate/witnessd.yaml\n  witnessd doctor -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if format != "text" && format != "json" {
				return fmt.Errorf("--output %q: choose text or json", format)
			}
			cfg, err := LoadConfig(path)
			m := &doctor.Machine{Fault: err}
			if err == nil {
				if done, err := doctor.AsOwner(c.Context(), cfg.Data, path, format, c.OutOrStdout()); done {
					return err
				}
				m = cfg.forDoctor(c.Context())
			}
			r := m.Examine(c.Context())
			if format == "json" {
				if err := r.WriteJSON(c.OutOrStdout()); err != nil {
					return err
				}
			} else {
				r.Write(escape.Writer(c.OutOrStdout(), escape.Lines))
			}
			if len(r.Problems) > 0 {
				return doctor.ErrUnwell
			}
			return nil
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "/etc/quorate/witnessd.yaml", "node configuration (YAML)")
	c.Flags().StringVarP(&format, "output", "o", format, "text or json")
	return c
}

func (c *Config) forDoctor(ctx context.Context) *doctor.Machine {
	peers, _ := raft.KnownPeers(c.Data) // the file has only the first witnesses, where they were then
	if len(peers) == 0 {
		peers = maps.Clone(c.Peers)
	}
	for name, addr := range peers {
		peers[name] = cmp.Or(addr, c.Peers[name])
	}
	return &doctor.Machine{
		Node: c.Node, Data: c.Data, Heartbeat: c.Timing.Heartbeat, Peers: peers, Ports: c.ports(), DNS: c.DNS.Listen,
		Secrets: c.secretFiles(), Certificates: c.certificates(), Hardware: c.Hardware,
		Running: doctor.Answers(ctx, c.Node, c.scheme(portHTTP), c.HTTP.Listen),
		OpenLog: func() error {
			n, err := openNode(c, nil, slog.New(slog.DiscardHandler), nil)
			if err != nil {
				return err
			}
			return n.Close()
		},
	}
}
