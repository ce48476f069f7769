package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent"
)

var errNotHeld = errors.New("this machine does not hold")

func statusCommand() *cobra.Command {
	var path, dir, output string
	var leases []string
	c := &cobra.Command{
		Use: "status", Short: "Say whether this machine surely holds a lease now",
		Long: `Reads what the agent has written, and asks nobody. It is for scripts: keepalived's track_script, an
ExecStartPre=, a cron job that is to run on the holder alone.

Exit codes:
  0  it holds the lease; without --lease, all of them
  1  not known: wrong usage, or the files cannot be read
  2  it does not, or not surely`,
		Example: "  witness-agent status\n  witness-agent status --lease shop --state-dir /var/lib/witness-agent -o json", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if output != "text" && output != "json" {
				return fmt.Errorf("-o %s: it can be text or json", output)
			}
			if dir == "" {
				raw, err := os.ReadFile(path)
				if err != nil && (c.Flags().Changed("config") || !errors.Is(err, os.ErrNotExist)) {
					return fmt.Errorf("%w; --state-dir needs no configuration", err)
				}
				config, _ := agent.Parse(raw) // its faults are those of the next start
				if dir = config.StateDir; dir == "" {
					return fmt.Errorf("%s is no YAML; --state-dir needs no configuration", path)
				}
			}
			if len(leases) == 0 {
				files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
				for _, file := range files {
					leases = append(leases, strings.TrimSuffix(filepath.Base(file), ".json"))
				}
			}
			return status(c, dir, leases, output)
		},
	}
	c.Flags().StringVar(&path, "config", defaultConfig, "the agent's configuration, for its state_dir")
	c.Flags().StringVar(&dir, "state-dir", "", "that folder itself")
	c.Flags().StringSliceVar(&leases, "lease", nil, "its name (default: all)")
	c.Flags().StringVarP(&output, "output", "o", "text", "text, or json with one line for each lease")
	return c
}

func status(c *cobra.Command, dir string, leases []string, output string) error {
	if len(leases) == 0 {
		return fmt.Errorf("%w any lease: no agent has written to %s", errNotHeld, dir)
	}
	var lacks []string
	for _, name := range leases {
		s, left, err := agent.ReadState(dir, name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("the state of %s: %w", name, err)
		}
		if !s.Holds {
			lacks = append(lacks, name)
		}
		if output == "json" {
			_ = json.NewEncoder(escape.Writer(c.OutOrStdout(), escape.Quoted)).Encode(
				map[string]any{"lease": name, "member": s.Member, "epoch": s.Epoch, "holds": s.Holds, "left": left.Seconds()})
		} else if s.Holds {
			fmt.Fprintln(c.OutOrStdout(), escape.Line(fmt.Sprintf("%s holds %s with epoch %d, for %.1f s at least", s.Member, name, s.Epoch, left.Seconds())))
		}
	}
	if len(lacks) > 0 {
		return fmt.Errorf("%w %s", errNotHeld, strings.Join(lacks, ", "))
	}
	return nil
}
