package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/driver/galera"
)

// galeraCheck is the result of galera-check for one lease.
type galeraCheck struct {
	Lease    string   `json:"lease"`
	Passed   bool     `json:"passed"`
	Problems []string `json:"problems"`
}

// galeraCheckCommand returns the command galera-check, which is the preflight check of a Galera node.
func galeraCheckCommand() *cobra.Command {
	var path, output string
	c := &cobra.Command{
		Use: "galera-check", Short: "Check the Galera node on this host for unsafe settings",
		Long: `Reads the option files and queries the running server. Lists every setting that can cause
split-brain or lose writes. The command changes nothing and does not contact the witnesses. Run it
on both nodes.

Exit codes:
  0  no unsafe setting was found
  1  invalid usage or configuration
  2  a setting is unsafe, or the check is incomplete`,
		Example: "  witness-agent galera-check\n  witness-agent galera-check --config agent.yaml -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			_, outputErr := newLogger(c, output)
			results, err := checkGaleraNodes(c.Context(), path)
			if err := errors.Join(outputErr, err); err != nil {
				return err
			}
			var text string
			for _, result := range results {
				if result.Passed {
					text += result.Lease + ": no unsafe setting was found on this node\n"
				}
				for _, problem := range result.Problems {
					text += result.Lease + ": " + escape.Line(problem) + "\n"
					err = &exitError{code: ExitCheckFailed}
				}
			}
			if output == "json" {
				return errors.Join(err, json.NewEncoder(c.OutOrStdout()).Encode(results))
			}
			fmt.Fprint(c.OutOrStdout(), usererror.WrapSummaries(text))
			return err
		},
	}
	c.Flags().StringVar(&path, "config", defaultConfig, "path of the configuration file")
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	return c
}

// checkGaleraNodes checks the server of each Galera lease in the agent's configuration file.
func checkGaleraNodes(ctx context.Context, path string) (results []galeraCheck, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the agent's configuration: %w", err)
	}
	config, err := agent.ParseConfig(raw)
	if err != nil {
		return nil, fmt.Errorf("%s has errors:\n%w", path, err)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, lease := range config.Leases {
		if node, isGalera := lease.Driver.(*galera.Node); isGalera {
			problems, err := node.Preflight(ctx)
			if err != nil {
				problems = append(problems, "the check is incomplete. Cause: "+err.Error())
			}
			results = append(results, galeraCheck{lease.Name, len(problems) == 0, append([]string{}, problems...)})
		}
	}
	if len(results) == 0 {
		return nil, fmt.Errorf("there is nothing to check. Add a lease with a `galera` section to %s", path)
	}
	return results, nil
}
