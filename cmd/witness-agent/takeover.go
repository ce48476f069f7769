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

var errCannotTakeOver = errors.New("this node cannot take over")

// takeOverCommand returns the command can-take-over. It fails with errCannotTakeOver if Pacemaker
// would leave resources stranded, that is, not running, after the loss of all other nodes.
func takeOverCommand() *cobra.Command {
	var output string
	var ignore []string
	c := &cobra.Command{
		Use:   "can-take-over",
		Short: "Check whether Pacemaker could run all resources on this node alone",
		Long: `Uses Pacemaker's scheduler to simulate the loss of all other nodes. It changes nothing.

Use this command as a corosync-qdevice heuristic in a two-node cluster. After a network partition, the quorum
device then prefers a node that passes this check. A node fails the check if it is in standby or maintenance
mode, or if a resource is not allowed to run on it.

Exit codes:
  0  this node can take over
  1  unknown: Pacemaker does not respond on this node, or the usage is invalid
  2  this node cannot take over`,
		Example: "  witness-agent can-take-over\n  witness-agent can-take-over --ignore backup-n1,backup-n2",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if output != "text" && output != "json" {
				return fmt.Errorf("--output must be text or json, not %q", output)
			}
			node, stranded, err := takeover.Simulate(c.Context())
			// A resource that would only lose its promoted role is listed with a suffix, which
			// --ignore does not include.
			stranded = slices.DeleteFunc(stranded, func(id string) bool {
				return slices.Contains(ignore, strings.TrimSuffix(id, takeover.PromotedSuffix))
			})
			switch {
			case err != nil:
				return err
			case output == "json":
				encoder := json.NewEncoder(escape.NewWriter(c.OutOrStdout(), escape.Quoted))
				err = encoder.Encode(map[string]any{"node": node, "stranded": stranded})
			case len(stranded) == 0:
				fmt.Fprintln(c.OutOrStdout(), escape.Line(node), "can run all resources that are currently running")
			}
			if len(stranded) > 0 {
				return fmt.Errorf("%w. Pacemaker would not run %s on %s if the other nodes failed. Check this node "+
					"for standby, maintenance mode, bans and failed resources with `crm_mon -1 --include=bans`",
					errCannotTakeOver, escape.Line(strings.Join(stranded, ", ")), escape.Line(node))
			}
			return err
		},
	}
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	c.Flags().StringSliceVar(&ignore, "ignore", nil,
		"resources to skip because they do not need to fail over. An example is a resource that is pinned to the "+
			"other node")
	return c
}
