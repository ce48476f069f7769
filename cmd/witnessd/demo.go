package main

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"quorate/cmd/witnessctl/cli"
	"quorate/cmd/witnessd/demo"
)

func demoCommand() *cobra.Command {
	var stay, verbose bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Show a site failure with three witnesses and a simulated database on loopback",
		Long: `demo starts three witnesses, a simulated primary with a synchronous standby, and
their BMCs on loopback addresses. It then cuts off the primary's site and prints the
timeline of the failover. It exits with 0 only if no acknowledged commit was lost.

It also prints the address of the web UI. If you open that, the demo keeps running.`,
		Example: "  witnessd demo\n  witnessd demo --stay",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.DiscardHandler)
			if verbose {
				log = logger(LogConfig{})
			}
			if !cmd.Flags().Changed("wait") && term.IsTerminal(int(os.Stdout.Fd())) {
				wait = 15 * time.Second
			}
			return demo.Run(cmd.Context(), demo.Options{
				Out: cli.Folded(cmd.OutOrStdout()), Stay: stay, Wait: wait,
				Start: func(ctx context.Context, n demo.Node) error {
					return Run(ctx, Options{Config: demoConfig(n), Log: log})
				},
			})
		},
	}
	cmd.Flags().BoolVar(&stay, "stay", false, "leave everything running and print commands to play with")
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for you to open the page (default 15s on a terminal, else not at all)")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "log what the witnesses do")
	return cmd
}

func demoConfig(n demo.Node) Config {
	cfg := Config{
		Clear: []string{portPeer, portHTTP, portEtcd}, // all of it is on loopback
		Node:  n.Name, Site: n.Site, Data: n.Data, Peers: n.Peers,
		Peer: PeerConfig{Listen: n.Peer}, Etcd: EtcdConfig{ListenConfig: ListenConfig{Listen: n.Etcd}},
		HTTP: HTTPConfig{ListenConfig: ListenConfig{Listen: n.HTTP}}, DNS: DNSConfig{ListenConfig: ListenConfig{Listen: n.DNS}},
		Fencing: FencingConfig{AllowLocal: true, Check: 10 * time.Second}, // its BMCs are on loopback too, and whoever freezes one looks at status next
		Timing:  TimingConfig{Heartbeat: 300 * time.Millisecond},
	}
	cfg.setDefaults()
	return cfg
}
