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

func ocfCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ocf ACTION", Short: "Be Pacemaker's resource agent ocf:quorate:lease",
		Long: `Pacemaker calls this through /usr/lib/ocf/resource.d/quorate/lease, with the parameters lease and state_dir
in the environment. start waits until "witness-agent run" holds the lease on this machine, monitor fails when
it is about to end, and stop tells the agent that everything has stopped: never call stop by hand.
meta-data and validate-all change nothing.

Exit codes, those of OCF:
  0  done; monitor: it runs
  1  failed
  3  there is no such action
  6  the parameter lease is missing or wrong
  7  monitor: it does not run`,
		Example: "  witness-agent ocf meta-data\n  OCF_RESKEY_lease=shop witness-agent ocf monitor", Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			name, dir := os.Getenv("OCF_RESKEY_lease"), cmp.Or(os.Getenv("OCF_RESKEY_state_dir"), "/var/lib/witness-agent")
			r := pacemaker.Resource{Lease: name, Holds: func() error {
				s, _, err := agent.ReadState(dir, name)
				if errors.Is(err, os.ErrNotExist) {
					return fmt.Errorf("witness-agent does not run with the lease %s, or has another state_dir than %s", name, dir)
				} else if err == nil && !s.Holds {
					return fmt.Errorf("this node does not hold the lease %s", name)
				}
				return err
			}}
			// It ends before Pacemaker kills it, so that crm_mon shows the reason.
			limit, _ := strconv.Atoi(os.Getenv("OCF_RESKEY_CRM_meta_timeout"))
			ctx, cancel := context.WithTimeout(c.Context(), time.Duration(cmp.Or(limit, 180_000))*time.Millisecond*9/10)
			defer cancel()
			code, err := r.Do(ctx, args[0], c.OutOrStdout())
			if err != nil {
				fmt.Fprintln(c.ErrOrStderr(), "ocf-exit-reason:"+escape.Line(err.Error()))
			}
			return &exitError{code: code}
		},
	}
}
