package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/vip"
)

// errNotHeld is the start of a message that callers complete with the lease. It selects the exit
// code ExitCheckFailed.
var errNotHeld = errors.New("this host does not hold")

var errNoVirtualIPs = errors.New("the agent has no virtual IPs")

// statusCommand returns the command status, which checks in the agent's state files whether this
// host holds a lease.
func statusCommand() *cobra.Command {
	var path, dir, output string
	var leases []string
	c := &cobra.Command{
		Use:   "status",
		Short: "Check whether this host currently holds a lease or a virtual IP",
		Long: `Reads the agent's state files and does not contact the witnesses. Use it in scripts, such as a
keepalived track_script, a systemd ExecStartPre= line, or a cron job that must run only on the lease
holder.

The output also shows whether this host has each virtual IP, and any problem that the agent has reported for it.
Virtual IPs affect the exit code only if no leases are configured for the agent.

Exit codes:
  0  this host holds the lease given with --lease (default: all of the agent's leases).
     If the agent has no leases, 0 means that this host has all of the agent's virtual IPs
  1  unknown: the usage is invalid, or the state files cannot be read
  2  this host does not hold the lease, or the lease may have expired`,
		Example: "  witness-agent status\n" +
			"  witness-agent status --lease shop --state-dir /var/lib/witness-agent -o json",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if output != "text" && output != "json" {
				return fmt.Errorf("--output must be text or json, not %q", output)
			}
			if dir == "" {
				raw, err := os.ReadFile(path)
				if err != nil && (c.Flags().Changed("config") || !errors.Is(err, os.ErrNotExist)) {
					return fmt.Errorf("cannot read the agent's configuration file. To run this command without the "+
						"file, pass the agent's state directory with --state-dir. Cause: %w", err)
				}
				// Errors in the configuration matter only for the agent's next start.
				config, _ := agent.ParseConfig(raw)
				if dir = config.StateDir; dir == "" {
					return fmt.Errorf("%s is not valid YAML. "+
						"Fix the file, or specify the agent's state directory with --state-dir", path)
				}
			}
			addressErr := checkVirtualIPsHeld(c, dir, leases, output)
			if len(leases) == 0 {
				files, _ := filepath.Glob(filepath.Join(dir, "*.json"))
				for _, file := range files {
					leases = append(leases, strings.TrimSuffix(filepath.Base(file), ".json"))
				}
			}
			if len(leases) == 0 && !errors.Is(addressErr, errNoVirtualIPs) {
				return addressErr
			}
			return checkLeasesHeld(c, dir, leases, output)
		},
	}
	c.Flags().StringVar(&path, "config", defaultConfig,
		"path of the agent's configuration file, from which state_dir is read")
	c.Flags().StringVar(&dir, "state-dir", "", "state directory of the agent (overrides --config)")
	c.Flags().StringSliceVar(&leases, "lease", nil, "names of the leases to check (default: all)")
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text, or json with one object on each line")
	return c
}

// checkLeasesHeld prints the status of the leases from the state files in dir. It returns an error
// that wraps errNotHeld if the list is empty, or if this host does not hold one of the leases.
func checkLeasesHeld(c *cobra.Command, dir string, leases []string, output string) error {
	if len(leases) == 0 {
		return fmt.Errorf("%w any lease. The agent has written no state files to %s", errNotHeld, dir)
	}
	var notHeld []string
	for _, name := range leases {
		state, left, err := agent.ReadLeaseState(dir, name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("cannot read the state of the lease %s: %w", name, err)
		}
		if !state.HoldsLease {
			notHeld = append(notHeld, name)
		}
		if output == "json" {
			_ = json.NewEncoder(escape.NewWriter(c.OutOrStdout(), escape.Quoted)).Encode(
				map[string]any{
					"lease":        name,
					"member":       state.Member,
					"epoch":        state.Epoch,
					"holds":        state.HoldsLease,
					"seconds_left": left.Seconds(),
				})
		} else if state.HoldsLease {
			line := fmt.Sprintf("member %s holds the lease %s in epoch %d for at least another %.1f s",
				state.Member, name, state.Epoch, left.Seconds())
			fmt.Fprintln(c.OutOrStdout(), usererror.Wrap(escape.Line(line)))
		}
	}
	if len(notHeld) > 0 {
		return fmt.Errorf("%w the lease %s", errNotHeld, strings.Join(notHeld, ", "))
	}
	return nil
}

// checkVirtualIPsHeld prints the status of the virtual IPs of the given clusters, or of all
// clusters if the list is empty. It returns an error that wraps errNotHeld if this host lacks one
// of the addresses.
func checkVirtualIPsHeld(c *cobra.Command, dir string, clusters []string, output string) error {
	all, err := vip.ReadStatus(dir)
	if err != nil {
		// The error is printed here, because it does not affect the result of a check for a lease.
		line := "cannot read the state of the virtual IPs: " + err.Error()
		fmt.Fprintln(c.ErrOrStderr(), usererror.Wrap(escape.Line(line)))
		return &exitError{code: ExitError}
	}
	if len(all) == 0 {
		return errNoVirtualIPs
	}
	var notHeld []string
	for _, status := range all {
		if len(clusters) > 0 && !slices.Contains(clusters, status.Cluster) {
			continue
		}
		if !status.Holds {
			notHeld = append(notHeld, status.Address.String())
		}
		printVirtualIP(c, status, output)
	}
	if len(notHeld) > 0 {
		return fmt.Errorf("%w the virtual IP %s", errNotHeld, strings.Join(notHeld, ", "))
	}
	return nil
}

func printVirtualIP(c *cobra.Command, status vip.Status, output string) {
	if output == "json" {
		_ = json.NewEncoder(escape.NewWriter(c.OutOrStdout(), escape.Quoted)).Encode(status)
		return
	}
	verb := "has"
	if !status.Holds {
		verb = "does not have"
	}
	line := fmt.Sprintf("this host %s the virtual IP %s of cluster %s", verb, status.Address, status.Cluster)
	fmt.Fprintln(c.OutOrStdout(), usererror.Wrap(escape.Line(line)))
	if status.Message != "" {
		fmt.Fprintln(c.OutOrStdout(), "  Problem:", escape.Line(status.Message))
	}
	if status.Cause != "" {
		fmt.Fprintln(c.OutOrStdout(), "  Cause:", escape.Line(status.Cause))
	}
}
