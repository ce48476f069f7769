// Package command defines the commands and flags of witnessd.
package command

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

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
	root.AddCommand(hashCommand(), restoreCommand(), recoverCommand(), doctorCommand(), setupCommand())
	root.AddCommand(confirmMoveCommand(), skipEntryCommand())
	return root
}

func hashCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "hash-password",
		Short: "Hash a password, one line from standard input, for the access file",
		Example: "  witnessd hash-password <password.txt\n" +
			"  systemd-ask-password | witnessd hash-password",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			line, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
			if err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			password := strings.TrimRight(line, "\r\n")
			if password == "" {
				return errors.New("no password: give one line on standard input")
			}
			hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
			if err != nil {
				return fmt.Errorf("hash the password: %w", err)
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), string(hash))
			return err
		},
	}
}
