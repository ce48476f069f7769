package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/hw/supervise"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/leaseclient"
)

const defaultConfig = "/etc/quorate/agent.yaml"

func runCommand() *cobra.Command {
	var path, output string
	var check bool
	c := &cobra.Command{
		Use: "run", Short: "Hold leases for services, promote, demote and stop them; do the tasks of plans",
		Long: `Starts the service of each lease in the configuration as a replica, promotes it when the witnesses grant
the lease, and demotes it before the lease can end. A second process, the guard, stops the service if the
agent cannot, and resets the machine if that fails.

With tasks in the configuration it does the steps of recovery plans that happen on this machine: Pacemaker's
move, a backup, a restore, commands of your own. It needs no lease for that.

SIGTERM is a planned handover: demote, release, leave. The service stays up as a replica.
If the witnesses are unreachable, a background process delivers the release when they return.

Exit codes:
  0  ended by a signal; with --check, the configuration is good
  1  could not start, lost its guard, or could not take a service down`,
		Example: "  witness-agent run\n  witness-agent run --config agent.yaml --check", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log, err := logger(c, output)
			if err != nil {
				return err
			}
			raw, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			config, faults := agent.Parse(raw)
			witnesses, err := leaseclient.New(config.Client)
			tasks, more := parseTasks(raw)
			if err := errors.Join(faults, more, err); err != nil {
				return fmt.Errorf("%s has errors:\n%w", path, err)
			} else if check {
				return nil
			}
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a log that nobody reads is no reason to die
			endTasks, err := startTasks(c.Context(), config, tasks, log)
			if err != nil {
				return err
			}
			defer endTasks()
			healthy, run := func(context.Context) error { return nil }, func(ctx context.Context) error { <-ctx.Done(); return nil }
			if len(config.Leases) > 0 { // tasks need no guard
				a, err := agent.Open(c.Context(), config, witnesses, self(c, "guard", "-o", output), log)
				if err != nil {
					return err
				}
				healthy = a.Healthy
				run = func(ctx context.Context) error { return a.Run(ctx, self(c, "release")) }
			}
			alive, stop := context.WithCancel(context.WithoutCancel(c.Context()))
			defer stop()
			go func() { _ = supervise.Systemd(alive, healthy, log) }()
			return run(c.Context())
		},
	}
	c.Flags().StringVar(&path, "config", defaultConfig, "the configuration")
	c.Flags().BoolVar(&check, "check", false, "only say what is wrong with it")
	c.Flags().StringVarP(&output, "output", "o", "text", "log as text or json")
	return c
}

// self is this very program again, even if its file was replaced meanwhile.
func self(c *cobra.Command, args ...string) *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{os.Args[0]}, args...), Stderr: c.ErrOrStderr()}
}

func releaseCommand() *cobra.Command {
	return &cobra.Command{Use: "release", Hidden: true, RunE: func(c *cobra.Command, _ []string) error {
		_ = os.WriteFile("/proc/self/comm", []byte("witness-release"), 0)
		return agent.ServeReleaser(c.Context(), c.InOrStdin())
	}}
}

func guardCommand() *cobra.Command {
	var output string
	c := &cobra.Command{Use: "guard", Hidden: true, RunE: func(c *cobra.Command, _ []string) error {
		log, err := logger(c, output)
		if err != nil {
			return err
		}
		return agent.ServeGuard(log)
	}}
	c.Flags().StringVarP(&output, "output", "o", "text", "log as text or json")
	return c
}
