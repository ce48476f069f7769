// Command witnessd is one node of a Quorate failover witness.
//
// It is flags, configuration and a list of parts, and decides nothing itself. Start at [Run]: [parts.open]
// makes the parts and hands them to each other, [parts.workers] lists what runs. Whatever waits in a loop
// lives in its room, and test/house sees to that.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/bcrypt"

	"quorate/cmd/witnessctl/cli"
	"quorate/witness/doctor"
	"quorate/witness/escape"
	"quorate/witness/recovery/calendar"
)

// version is set by the build.
var version = "dev"

func main() {
	if filepath.Base(os.Args[0]) == cli.Name { // a link, as on the appliance
		cli.Main(version)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := command().ExecuteContext(ctx); err != nil && !errors.Is(err, context.Canceled) {
		if !errors.Is(err, doctor.ErrUnwell) {
			fmt.Fprintln(os.Stderr, "witnessd:", escape.Lines(err.Error()))
		}
		os.Exit(1)
	}
}

func command() *cobra.Command {
	var path string
	tzVersion, tzOrigin := calendar.ZoneData()
	root := &cobra.Command{
		Use:   "witnessd --config FILE",
		Short: "One node of a Quorate failover witness",
		Long: `witnessd is one node of a failover witness. Three of them, at three sites, hold
the votes of databases, power off whoever lost, and answer DNS for whoever won.`,
		Example:       "  witnessd --config /etc/quorate/witnessd.yaml\n  witnessd demo",
		Version:       fmt.Sprintf("%s\ntzdata %s (%s)", version, tzVersion, tzOrigin),
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return errors.New("no configuration: give --config FILE; docs/install.md shows one, `witnessd demo` needs none")
			}
			cfg, err := LoadConfig(path)
			if err != nil {
				return err
			}
			return Run(cmd.Context(), Options{Config: *cfg, Log: logger(cfg.Log)})
		},
	}
	root.Flags().StringVarP(&path, "config", "c", "", "node configuration (YAML)")
	root.AddCommand(demoCommand(), hashCommand(), restoreCommand(), recoverCommand(), doctorCommand(), setupCommand())
	root.AddCommand(confirmMoveCommand(), skipEntryCommand())
	return root
}

func logger(cfg LogConfig) *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(cfg.Level)); err != nil {
		level = slog.LevelInfo
	}
	return escape.Logger(os.Stderr, level, cfg.JSON)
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
