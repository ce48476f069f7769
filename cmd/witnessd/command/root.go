// Package command defines the commands and flags of witnessd.
package command

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/daemon"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// New returns the root command of witnessd.
func New(version string) *cobra.Command {
	var path string
	tzVersion, tzOrigin := calendar.ZoneData()
	root := &cobra.Command{
		Use:   "witnessd --config FILE",
		Short: "One node of a Quorate failover witness",
		Long: `witnessd is one node of a failover witness. Three of them, at three sites, hold
the votes of databases, power off whoever lost, and answer DNS for whoever won.`,
		Example:       "  witnessd --config /etc/quorate/witnessd.yaml",
		Version:       fmt.Sprintf("%s\ntzdata %s (%s)", version, tzVersion, tzOrigin),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return errors.New("no configuration: give --config FILE; docs/install.md shows one")
			}
			cfg, err := daemon.LoadConfig(path)
			if err != nil {
				return err
			}
			return daemon.Run(cmd.Context(), daemon.Options{Config: *cfg, Log: cfg.Log.NewLogger(), Version: version})
		},
	}
	root.Flags().StringVarP(&path, "config", "c", "", "node configuration (YAML)")
	root.AddCommand(restoreCommand(), recoverCommand(), doctorCommand(), setupCommand())
	root.AddCommand(confirmMoveCommand(), skipEntryCommand())
	return root
}
