package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/agent"
	"github.com/quorate/quorate/witness/agent/storagecheck"
	"github.com/quorate/quorate/witness/agent/task"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// startStorageChecks reports the state of the configured storage systems until ctx ends.
func startStorageChecks(ctx context.Context, c *agent.Config, log *slog.Logger) error {
	for _, check := range c.StorageChecks {
		options := client.Options{HedgeDelay: task.HedgeDelay, KeepAlive: true}
		witnesses, err := client.New(c.Client.Witnesses, c.Client.Identity, options)
		if err != nil {
			return err
		}
		go check.Report(ctx, witnesses, log)
	}
	return nil
}

// storagePreflightCommand returns the command storage-preflight.
func storagePreflightCommand() *cobra.Command {
	var output string
	var ceph storagecheck.Ceph
	c := &cobra.Command{
		Use:   "storage-preflight {gluster VOLUME | ceph}",
		Short: "Check the state and the settings of a GlusterFS volume or a Ceph stretch cluster",
		Long: `Run this command on a storage host. It changes no settings, and does not need the witnesses.
It cannot check how the hosts are spread across sites. For that check, add the storage to Quorate
and run 'witnessctl risk'.

Exit codes:
  0  the storage is healthy, and no unsafe setting was found
  1  invalid usage, or the state of the storage is unknown
  2  the storage has an unsafe setting, or is not healthy`,
		Example: "  witness-agent storage-preflight gluster files\n" +
			"  witness-agent storage-preflight ceph --ceph-user quorate -o json",
		RunE: func(c *cobra.Command, args []string) error {
			var check storagecheck.Config
			_, err := newLogger(c, output)
			switch {
			case len(args) == 2 && args[0] == "gluster":
				check.Gluster = &storagecheck.Gluster{Volume: args[1]}
			case len(args) == 1 && args[0] == "ceph":
				check.Ceph = &ceph
			default:
				err = errors.Join(err, errors.New("the arguments must be `gluster VOLUME` or `ceph`"))
			}
			if err != nil {
				return err
			}
			report := check.Observe(c.Context())
			if output == "text" {
				writeStorageReport(c.OutOrStdout(), report)
			} else if err := json.NewEncoder(c.OutOrStdout()).Encode(report); err != nil {
				return err
			}
			switch hasWarnings := len(report.Layout.Warnings) > 0; {
			case !hasWarnings && report.State == api.StorageHealthy:
				return nil
			case !hasWarnings && report.State == api.StorageUnknown:
				return &exitError{code: ExitError}
			}
			return &exitError{code: ExitCheckFailed}
		},
	}
	c.Flags().StringVar(&ceph.ConfigFile, "ceph-config", "", "path of ceph.conf")
	c.Flags().StringVar(&ceph.User, "ceph-user", "", "name of the Ceph user, without the prefix 'client.'")
	c.Flags().StringVarP(&output, "output", "o", "text", "output format: text or json")
	return c
}

func writeStorageReport(w io.Writer, r api.StorageReport) {
	fmt.Fprintf(w, "State: %s\n  %s\n", r.State, escape.Line(r.Text))
	for _, warning := range r.Layout.Warnings {
		fmt.Fprintf(w, "Unsafe setting (%s):\n  %s\n  %s\n", warning.ID, escape.Line(warning.Text), warning.Remedy)
	}
	if r.Layout.ID == "" {
		fmt.Fprintln(w, "The settings were not checked.")
	} else if len(r.Layout.Warnings) == 0 {
		fmt.Fprintln(w, "No unsafe setting was found.")
	}
}
