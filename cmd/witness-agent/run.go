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
	"github.com/quorate/quorate/witness/agent/vip"
)

const defaultConfig = "/etc/quorate/agent.yaml"

// runCommand returns the command run, which is the agent's daemon. It manages the configured leases,
// tasks and virtual IPs until it receives a signal.
func runCommand() *cobra.Command {
	var path, output string
	var check bool
	c := &cobra.Command{
		Use: "run", Short: "Run the agent, which manages services under a lease and runs recovery plan tasks",
		Long: `For each configured lease, the agent starts the service (such as a database server) as a replica.
After it acquires the lease, the agent promotes the service to primary. It demotes the service
before the lease can expire. If the agent hangs or dies, a separate self-fencing process
(witness-guard) stops the service. If the service cannot be stopped, that process resets the host.

If the configuration has tasks, the agent also runs the steps of recovery plans on this host: Pacemaker resource
moves, backups, restore tests and your own commands. Tasks do not require a lease.

If the configuration has virtual IPs, the agent adds them to this host while the host runs the primary. In a
corosync cluster, Quorate chooses which node gets them.

On SIGTERM, the agent demotes the service, releases the lease and exits. The service keeps running as a replica.
If the witnesses are unreachable, a background process releases the lease when they are reachable again.

Exit codes:
  0  stopped by a signal (with --check: the configuration is valid)
  1  the agent could not start, its self-fencing process exited, or a service could not be stopped`,
		Example: "  witness-agent run\n  witness-agent run --config agent.yaml --check", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			log, err := newLogger(c, output)
			if err != nil {
				return err
			}
			raw, err := os.ReadFile(path)
			if err != nil {
				return fmt.Errorf("cannot read the agent's configuration: %w", err)
			}
			config, configErr := agent.ParseConfig(raw)
			witnesses, err := leaseclient.New(config.Client)
			tasks, tasksErr := parseTasks(raw)
			if err := errors.Join(configErr, tasksErr, vip.CheckFiles(config.VirtualIPs), err); err != nil {
				return fmt.Errorf("%s has errors:\n%w", path, err)
			} else if check {
				return nil
			}
			// A closed log pipe must not kill the agent.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
			endTasks, err := startTasks(c.Context(), config, tasks, log)
			if err != nil {
				return err
			}
			defer endTasks()
			if err := startStorageChecks(c.Context(), config, log); err != nil {
				return err
			}
			// An agent without leases needs no self-fencing process. It is always healthy, and
			// waits for a signal.
			healthy := func(context.Context) error { return nil }
			run := func(ctx context.Context) error {
				<-ctx.Done()
				return nil
			}
			var leaseAgent *agent.Agent
			if len(config.Leases) > 0 {
				leaseAgent, err = agent.Open(c.Context(), config, witnesses,
					selfCommand(c, "self-fencing", "-o", output), log)
				if err != nil {
					return err
				}
				healthy = leaseAgent.CheckHealth
				run = func(ctx context.Context) error { return leaseAgent.Run(ctx, selfCommand(c, "release")) }
			}
			endVirtualIPs, err := agent.StartVirtualIPs(c.Context(), config, leaseAgent, log)
			if err != nil {
				return err
			}
			defer endVirtualIPs()
			// The notifications to systemd outlast the signal, so that they continue while the
			// agent shuts down.
			alive, stop := context.WithCancel(context.WithoutCancel(c.Context()))
			defer stop()
			go func() { _ = supervise.NotifySystemd(alive, healthy, log) }()
			return run(c.Context())
		},
	}
	c.Flags().StringVar(&path, "config", defaultConfig, "path of the configuration file")
	c.Flags().BoolVar(&check, "check", false, "validate the configuration and exit")
	c.Flags().StringVarP(&output, "output", "o", "text", "log format: text or json")
	return c
}

// selfCommand returns a command that runs this program again with the given arguments. It uses
// /proc/self/exe, so it starts the same version even if the file has been replaced.
func selfCommand(c *cobra.Command, args ...string) *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{os.Args[0]}, args...), Stderr: c.ErrOrStderr()}
}

// releaseCommand returns the hidden command release. The agent starts it as the background process
// that releases a lease when the witnesses are reachable again.
func releaseCommand() *cobra.Command {
	return &cobra.Command{Use: "release", Hidden: true, RunE: func(c *cobra.Command, _ []string) error {
		_ = os.WriteFile("/proc/self/comm", []byte("witness-release"), 0)
		return agent.ServeReleaser(c.Context(), c.InOrStdin())
	}}
}

// selfFencingCommand returns the hidden command self-fencing. The agent starts it as the separate
// process that stops the services if the agent hangs or dies.
func selfFencingCommand() *cobra.Command {
	var output string
	c := &cobra.Command{Use: "self-fencing", Hidden: true, RunE: func(c *cobra.Command, _ []string) error {
		log, err := newLogger(c, output)
		if err != nil {
			return err
		}
		return agent.ServeSelfFencing(log)
	}}
	c.Flags().StringVarP(&output, "output", "o", "text", "log format: text or json")
	return c
}
