// Package command defines the commands and flags of witnessd.
package command

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/daemon"
	"github.com/quorate/quorate/witness/recovery/calendar"
)

// New returns the root command of witnessd, which runs a witness, with all its subcommands. The
// --version flag prints version, and the version of the time zone data.
func New(version string) *cobra.Command {
	var path string
	tzVersion, tzOrigin := calendar.ZoneData()
	root := &cobra.Command{
		Use:   "witnessd --config FILE",
		Short: "Run a Quorate witness",
		Long: `Run one witness of a Quorate witness cluster. Three or five witnesses at different sites
agree on the primary of each database cluster, fence a failed primary, and direct
clients to the new primary through DNS.`,
		Example:       "  witnessd --config /etc/quorate/witnessd.yaml",
		Version:       fmt.Sprintf("%s\ntzdata %s (%s)", version, tzVersion, tzOrigin),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return errors.New("--config FILE is required. See docs/getting-started/install.md for an example file")
			}
			cfg, err := daemon.LoadConfig(path)
			if err != nil {
				return err
			}
			return daemon.Run(cmd.Context(), daemon.Options{Config: *cfg, Log: cfg.Log.NewLogger(), Version: version})
		},
	}
	root.Flags().StringVarP(&path, "config", "c", "", "path of the witness configuration file")
	root.AddCommand(newRestoreCommand(), newRecoverCommand(), newDoctorCommand(), newSetupCommand())
	root.AddCommand(newConfirmMoveCommand(), newSkipEntryCommand())
	return root
}
