package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/httpapi"
)

func prepareCommand(a *app) *cobra.Command {
	var by, reason string
	var span time.Duration
	var undo bool
	c := &cobra.Command{
		Use: "prepare CLUSTER", Short: "Lower the TTL of a cluster's names ahead of a planned change",
		Long: `prepare lowers the TTL of the names primary and replica, so that resolvers follow a
planned switchover at once: give it the old TTL as time, then make the change. It ends
when its time is over, or with --clear.

` + exitHelp,
		Example: "  witnessctl cluster prepare demo --for 30m --reason 'moving tonight'\n  witnessctl cluster prepare demo --clear --reason 'moved'",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: a.completeClusters,
		RunE: func(c *cobra.Command, args []string) error {
			order := httpapi.PrepareBody{State: witness.ForcePrepare, By: by, Reason: reason}
			text := "a change of %s is prepared"
			if undo {
				order.State, text = witness.ForceClear, "no change of %s is prepared any more"
			}
			if span > 0 {
				order.For = span.String()
			}
			var done struct {
				httpapi.Meta
				ID uint64 `json:"id"`
			}
			if err := a.post(c.Context(), path("clusters", args[0], "prepare"), order, true, &done); err != nil {
				return err
			}
			return a.print(done, func(w io.Writer) { fmt.Fprintf(w, "entry %d: "+text+"\n", done.ID, args[0]) })
		},
	}
	c.Flags().StringVar(&by, "by", defaultBy(), "who asks, for the record")
	c.Flags().StringVar(&reason, "reason", "", "why, for the record (required)")
	c.Flags().DurationVar(&span, "for", 0, "how long it holds; without it, until it is taken back")
	c.Flags().BoolVar(&undo, "clear", false, "take it back")
	_ = c.RegisterFlagCompletionFunc("for", cobra.FixedCompletions([]string{"10m", "1h"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}
