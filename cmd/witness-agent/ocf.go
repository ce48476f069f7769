package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/driver/pacemaker"
)

// ocfCommand returns the command ocf, which implements a Pacemaker resource that runs only while
// this node holds a lease.
func ocfCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ocf ACTION",
		Short: "Run an action of the Pacemaker resource agent ocf:quorate:lease",
		Long: `Pacemaker calls this command through /usr/lib/ocf/resource.d/quorate/lease. It passes the parameters
"lease" and "state_dir" in the environment.

Actions:
  start         wait until "witness-agent run" holds the lease on this node
  monitor       fail if the lease is about to expire or is being released
  stop          tell the agent that all dependent resources have stopped (never run this action manually)
  meta-data     print the description of the resource agent
  validate-all  check the parameters

Exit codes, as defined by OCF:
  0  success (monitor: the resource is running)
  1  the action failed
  3  the action is unknown
  6  the parameter "lease" is missing or invalid
  7  monitor: the resource is not running`,
		Example: "  witness-agent ocf meta-data\n  OCF_RESKEY_lease=shop witness-agent ocf monitor",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			name := os.Getenv("OCF_RESKEY_lease")
			dir := cmp.Or(os.Getenv("OCF_RESKEY_state_dir"), "/var/lib/witness-agent")
			resource := pacemaker.Resource{Lease: name, CheckLeaseHeld: func() error {
				s, _, err := agent.ReadLeaseState(dir, name)
				if errors.Is(err, os.ErrNotExist) {
					return fmt.Errorf("witness-agent has no state file for the lease %s. "+
						"Check that the agent is running with that lease, "+
						"and that the agent's `state_dir` is %s", name, dir)
				} else if err == nil && !s.HoldsLease {
					return fmt.Errorf("this node does not hold the lease %s", name)
				}
				return err
			}}
			// The action ends before Pacemaker's timeout kills it, so that crm_mon can show the
			// reason.
			timeoutMillis, _ := strconv.Atoi(os.Getenv("OCF_RESKEY_CRM_meta_timeout"))
			timeout := time.Duration(cmp.Or(timeoutMillis, 180_000)) * time.Millisecond
			ctx, cancel := context.WithTimeout(c.Context(), timeout*9/10)
			defer cancel()
			code, err := resource.RunAction(ctx, args[0], c.OutOrStdout())
			if err != nil {
				fmt.Fprintln(c.ErrOrStderr(), "ocf-exit-reason:"+escape.Line(err.Error()))
			}
			return &exitError{code: code}
		},
	}
}
