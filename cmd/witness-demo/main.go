package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/daemon"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := newRootCommand().ExecuteContext(ctx); err != nil && !errors.Is(err, context.Canceled) {
		usererror.Print(os.Stderr, "witness-demo", err)
		os.Exit(1)
	}
}

func newRootCommand() *cobra.Command {
	var stay, verbose, holdPromotion bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use:           "witness-demo",
		SilenceUsage:  true,
		SilenceErrors: true,
		Short:         "Simulate a site failure on this machine, with three witnesses and their clusters",
		Long: `The demo starts three witnesses and three simulated database clusters with their BMCs
on loopback addresses. It then cuts off the site of one primary and prints the timeline
of the failover. It exits with 0 only if no acknowledged commit was lost.

It also prints the address of the web UI. If you open the web UI, the demo keeps running.`,
		Example: "  witness-demo\n  witness-demo --stay",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			log := slog.New(slog.DiscardHandler)
			if verbose {
				log = daemon.LogConfig{}.NewLogger()
			}
			if !cmd.Flags().Changed("wait") && term.IsTerminal(int(os.Stdout.Fd())) {
				wait = 15 * time.Second
			}
			return Run(cmd.Context(), Options{
				Out: cli.NewWrappingWriter(cmd.OutOrStdout()), SkipFailure: stay, BrowserWait: wait,
				HoldPromotion: holdPromotion,
				StartWitness: func(ctx context.Context, n WitnessConfig) error {
					return daemon.Run(ctx, daemon.Options{Config: demoConfig(n), Log: log})
				},
			})
		},
	}
	cmd.Flags().BoolVar(&stay, "stay", false,
		"keep everything running and print commands to try, instead of simulating a site failure")
	cmd.Flags().DurationVar(&wait, "wait", 0,
		"how long to wait for you to open the web UI (default: 15s on a terminal, otherwise 0)")
	cmd.Flags().BoolVar(&holdPromotion, "hold-promotion", false,
		"stop the failover before the promotion, and print the command that continues it")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "show the logs of the witnesses")
	return cmd
}

// demoConfig returns the daemon configuration for one witness of the demo.
func demoConfig(n WitnessConfig) daemon.Config {
	cfg := daemon.Config{
		Name:           n.Name,
		Site:           n.Site,
		DataDir:        n.DataDir,
		Peers:          n.Peers,
		PlaintextPorts: []string{"peer", "http", "etcd"}, // All traffic stays on loopback.
	}
	cfg.Peer.Listen = n.PeerAddr
	cfg.Etcd.Listen = n.EtcdAddr
	cfg.HTTP.Listen = n.HTTPAddr
	cfg.DNS.Listen = n.DNSAddr
	cfg.Fencing.AllowLocal = true                // The simulated BMCs are on loopback too.
	cfg.Fencing.CheckInterval = 10 * time.Second // A frozen BMC should appear in the status quickly.
	cfg.Timing.Heartbeat = 300 * time.Millisecond
	cfg.SetDefaults()
	return cfg
}
