package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/agent/driver/ctdb"
)

// ctdbLockCommand returns the command ctdb-lock, which is the cluster lock helper of Samba CTDB.
func ctdbLockCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ctdb-lock",
		Short: "Hold the cluster lock of Samba CTDB while this node holds the lease",
		Long: `CTDB runs this command if ctdb.conf contains "cluster lock = !/usr/sbin/witness-agent ctdb-lock".
The node must also run "witness-agent run" with a lease whose configuration has a "ctdb" section.

CTDB reads the result from standard output, not from the exit code. The output is 0 if the command has taken the
lock, 1 if the lock is not available, or 3 after an error. Only CTDB's recovery daemon can get the lock.

The command keeps running while it holds the lock. If the lease is not renewed, the command exits before the
lease expires, even if the agent hangs. CTDB then knows that the lock is lost.

Exit codes:
  0  the lock was not available, was released or was lost
  1  an error occurred`,
		Example: "  witness-agent ctdb-lock",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return ctdb.DefaultRunDir.HoldLock(c.Context(), c.OutOrStdout())
		},
	}
}

// ctdbEventCommand returns the command ctdb-event, which passes CTDB's events to the agent.
func ctdbEventCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ctdb-event EVENT [ARGUMENT...]",
		Short: "Pass an event of Samba CTDB to the agent, which manages the public addresses",
		Long: `CTDB runs this command through the event script 10.quorate.script. Only these events are handled:

  takeip     wait until no other node has the address and the agent has added it
  releaseip  tell the agent that this node must give up the address
  monitor    fail if the agent is not running

Exit codes:
  0  success
  1  the event failed`,
		Example: "  witness-agent ctdb-event monitor",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return ctdb.DefaultRunDir.HandleEvent(c.Context(), args[0], args[1:])
		},
	}
}

// ctdbCheckCommand returns the command ctdb-check, which is the preflight check for a CTDB node.
func ctdbCheckCommand() *cobra.Command {
	var dir, output string
	c := &cobra.Command{
		Use:   "ctdb-check",
		Short: "List the unsafe settings of Samba CTDB on this node, without changing anything",
		Long: `The command reads CTDB's configuration files and smb.conf. Neither CTDB nor the agent has to be
running. Until you fix the errors that it lists, the agent neither starts CTDB nor acquires
the lease.

Exit codes:
  0  no errors were found (there may be warnings)
  1  invalid usage
  2  at least one setting is unsafe`,
		Example: "  witness-agent ctdb-check\n  witness-agent ctdb-check --config-dir /root/new-ctdb -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if _, err := newLogger(c, output); err != nil {
				return err
			}
			findings := ctdb.CheckSettings(dir)
			findings.CheckSamba(c.Context())
			if output == "text" {
				printCTDBFindings(c, findings)
			} else if err := json.NewEncoder(c.OutOrStdout()).Encode(findings); err != nil {
				return err
			}
			if len(findings.Errors) > 0 {
				return &exitError{code: ExitCheckFailed}
			}
			return nil
		},
	}
	c.Flags().StringVar(&dir, "config-dir", ctdb.DefaultConfigDir, "directory that contains ctdb.conf")
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	return c
}

func printCTDBFindings(c *cobra.Command, findings ctdb.Findings) {
	for _, text := range findings.Errors {
		fmt.Fprintln(c.OutOrStdout(), usererror.Wrap("error: "+escape.Line(text)))
	}
	for _, text := range findings.Warnings {
		fmt.Fprintln(c.OutOrStdout(), usererror.Wrap("warning: "+escape.Line(text)))
	}
	fmt.Fprintf(c.OutOrStdout(), "Errors: %d. Warnings: %d.\n", len(findings.Errors), len(findings.Warnings))
}
