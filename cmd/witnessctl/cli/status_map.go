package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
)

func (a *app) mapCommand() command {
	return command{
		use: "map", flags: a.showMap, short: "The single points of failure, and a drawing of what hangs on what",
		long: `map names each thing whose failure alone stops the witnesses, a cluster, or the
fencing of a host, as far as it is declared. The drawing has sites, witnesses,
hosts, power, networks and dependencies.`,
		example: "  witnessctl map\n  witnessctl map --cluster shop --svg shop.svg",
	}
}

func (a *app) showMap(c *cobra.Command) action {
	name := c.Flags().String("cluster", "", "only this one, what it needs, and what needs it")
	site, file := c.Flags().String("site", "", "only clusters with a member there"), c.Flags().String("svg", "", "write the drawing to this file")
	return func(ctx context.Context, _ []string) error {
		var body adminapi.MapBody
		if err := a.get(ctx, "/v1/map", query("cluster", *name, "site", *site), &body); err != nil {
			return err
		}
		if *file != "" {
			if err := os.WriteFile(*file, []byte(body.Drawing.SVG()), 0o644); err != nil {
				return fmt.Errorf("the drawing is not written: %w", err)
			}
		}
		return a.print(body, func(w io.Writer) {
			fmt.Fprintln(w, body.Text)
			t := &table{head: []string{"Single point", "Stops", "Why, and what to do"}}
			for _, p := range body.SinglePoints {
				t.add(p.Kind+" "+p.Name, p.Stops, p.Text)
			}
			if body.Total > 0 {
				t.write(w)
			}
			if more := body.Total - len(body.SinglePoints); more > 0 {
				fmt.Fprintf(w, "and %d more: narrow it by --cluster or --site\n", more)
			}
			writeScenarios(w, body.Forecasts)
			readOnlyNote(w, &body.Meta)
		})
	}
}
