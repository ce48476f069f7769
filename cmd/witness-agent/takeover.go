package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent/qdevice/takeover"
)

var errStranded = errors.New("this node could not take over")

func takeOverCommand() *cobra.Command {
	var output string
	var ignore []string
	c := &cobra.Command{
		Use: "can-take-over", Short: "Say whether Pacemaker would run everything on this node alone",
		Long: `Asks Pacemaker's own scheduler what it would do if the other nodes were lost, and changes nothing.
As a heuristic of corosync-qdevice in a cluster of two, it keeps the vote from a node that is in standby or
maintenance, or on which a resource may not run.

Exit codes:
  0  it could
  1  not known: Pacemaker does not answer here, or wrong usage
  2  it could not`,
		Example: "  witness-agent can-take-over\n  witness-agent can-take-over --ignore backup-n1,backup-n2", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("-o %s: it can be text or json", output)
			}
			node, stranded, err := takeover.Simulate(c.Context())
			stranded = slices.DeleteFunc(stranded, func(id string) bool { return slices.Contains(ignore, strings.TrimSuffix(id, takeover.Promoted)) })
			switch {
			case err != nil:
				return err
			case output == "json":
				err = json.NewEncoder(escape.Writer(c.OutOrStdout(), escape.Quoted)).Encode(map[string]any{"node": node, "stranded": stranded})
			case len(stranded) == 0:
				fmt.Fprintln(c.OutOrStdout(), escape.Line(node), "could run all that runs now")
			}
			if len(stranded) > 0 {
				return fmt.Errorf("%w: %s would not run on %s; `crm_mon -1 --include=bans` shows standby, maintenance, bans and failures", errStranded, escape.Line(strings.Join(stranded, ", ")), escape.Line(node))
			}
			return err
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "text", "text or json")
	c.Flags().StringSliceVar(&ignore, "ignore", nil, "resources that need not move, such as one that belongs to the other node")
	return c
}
