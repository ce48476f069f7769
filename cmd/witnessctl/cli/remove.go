package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"quorate/witness"
	"quorate/witness/manifest"
)

func clusterRemoveCommand(a *app) *cobra.Command {
	var ch change
	c := &cobra.Command{
		Use: "remove CLUSTER", Short: "Take a cluster away, with the hosts and devices that only it has",
		Long: `remove takes a cluster out of the configuration, together with the hosts that nothing
else runs on and their fence devices. Its history and its epochs are kept: "cluster
history" goes on answering, and a later declaration goes on where it ended.

` + confirmHelp + "\n" + exitHelp,
		Example: "  witnessctl cluster remove demo --dry-run\n  witnessctl cluster remove demo --yes demo --reason 'moved to the cloud'",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: a.completeClusters,
		RunE: func(c *cobra.Command, args []string) error {
			body, err := a.config(c.Context())
			if err != nil {
				return err
			}
			spec := body.Config.Cluster(args[0])
			if spec == nil {
				return fmt.Errorf("there is no cluster %q; `witnessctl cluster list` shows them", args[0])
			}
			return a.remove(c, onlyOf(&body.Config, spec), ch)
		},
	}
	ch.flags(c)
	return c
}

func configRemoveCommand(a *app) *cobra.Command {
	var ch change
	c := &cobra.Command{
		Use: "remove KIND/NAME...", Short: "Take things out of the configuration by name",
		Long: `remove takes things away that are named as KIND/NAME, with one of these kinds:
` + strings.Join(manifest.Kinds(), ", ") + `.
What others still need cannot go: name them as well.

` + confirmHelp + "\n" + exitHelp,
		Example: "  witnessctl config remove host/db4 device/bmc4\n  witnessctl config remove zone/db.example.org --yes db.example.org",
		Args:    cobra.MinimumNArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return a.remove(c, args, ch) },
	}
	ch.flags(c)
	return c
}

func (a *app) remove(c *cobra.Command, names []string, ch change) error {
	return a.change(c.Context(), call{method: http.MethodDelete, query: url.Values{"name": {strings.Join(names, ",")}}}, ch, true, nil)
}

// onlyOf returns a cluster with the hosts and devices that nothing else has, as KIND/NAME.
func onlyOf(cfg *witness.Config, spec *witness.ClusterSpec) []string {
	out := []string{"cluster/" + spec.Name}
	gone := map[string]bool{}
	for _, m := range spec.Members {
		answered := slices.ContainsFunc(cfg.Pools, func(p witness.PoolSpec) bool {
			return slices.ContainsFunc(p.Targets, func(t witness.TargetSpec) bool { return t.Host == m.Host })
		})
		if !answered {
			gone[m.Host] = true
			out = append(out, "host/"+m.Host)
		}
	}
	needed := map[string]bool{}
	for _, w := range cfg.Witnesses {
		for _, d := range w.PoweredBy {
			needed[d] = true
		}
	}
	for _, h := range cfg.Hosts {
		for _, f := range h.Fence {
			needed[f.Device] = needed[f.Device] || !gone[h.Name]
		}
	}
	for _, d := range cfg.Devices {
		if stays, known := needed[d.Name]; known && !stays {
			out = append(out, "device/"+d.Name)
		}
	}
	return out
}
