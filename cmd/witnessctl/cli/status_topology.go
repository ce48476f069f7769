package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/adminapi"
)

func (a *app) topologyCommand() command {
	return command{
		use:   "topology",
		flags: a.showTopology,
		short: "Show single points of failure, and draw the sites and dependencies",
		long: `List the single points of failure. These are the components whose failure would stop the
witnesses, stop a cluster, or make it impossible to fence a host. The result is based only
on what is in the configuration. With --svg, the command also writes a diagram of the
sites, witnesses, hosts, power, networks and dependencies.`,
		example: "  witnessctl topology\n  witnessctl topology --cluster shop --svg shop.svg",
	}
}

// showTopology defines the flags of `witnessctl topology` and returns its action, which lists the
// single points of failure and can write a diagram as SVG.
func (a *app) showTopology(c *cobra.Command) action {
	name := c.Flags().String("cluster", "",
		"show only the given cluster, its dependencies, and the clusters that depend on it")
	site := c.Flags().String("site", "", "show only clusters with a member at the given site")
	file := c.Flags().String("svg", "", "SVG file to write the diagram to")
	return func(ctx context.Context, _ []string) error {
		var body adminapi.TopologyBody
		if err := a.get(ctx, "/v1/topology", buildQuery("cluster", *name, "site", *site), &body); err != nil {
			return err
		}
		if *file != "" {
			if err := os.WriteFile(*file, []byte(body.Drawing.SVG()), 0o644); err != nil {
				return fmt.Errorf("cannot write the diagram: %w", err)
			}
		}
		return a.print(body, func(w io.Writer) {
			writeLine(w, body.Summary)
			t := &table{head: []string{"Single point of failure", "What its failure stops", "Cause and remedy"}}
			for _, p := range body.SinglePoints {
				t.add(p.Kind+" "+p.Name, p.Stops, p.Text)
			}
			if body.SinglePointsTotal > 0 {
				t.write(w)
			}
			if more := body.SinglePointsTotal - len(body.SinglePoints); more > 0 {
				fmt.Fprintf(w,
					"This list omits %d of the %d single points of failure. Use --cluster or --site to narrow it\n",
					more, body.SinglePointsTotal)
			}
			writeScenarios(w, body.Forecasts)
			writeReadOnlyNote(w, &body.Meta)
		})
	}
}
