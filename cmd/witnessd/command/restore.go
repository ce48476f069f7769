package command

import (
	"bufio"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/daemon"
)

func restoreCommand() *cobra.Command {
	var config, file, key, keys, by string
	var clock *string
	c := &cobra.Command{
		Use: "restore --config FILE --backup FILE --key FILE", Short: "Begin a new cluster with what a backup holds",
		Long: `restore prepares the empty data directory of the first witness of a new cluster, which
has everything that the backup holds. Start the witness then, and let the others join.

It is for the loss of all witnesses. The old ones must never run again: the new cluster
refuses them, but clients that still reach a majority of them would be answered twice.
Nobody holds a cluster until its primary shows itself, every epoch is higher than any
before, and no order of the past is carried out. What never falls begins with the time
of the restore, also if the same backup is restored again: so the clock has to be right.`,
		Example: "  witnessd restore --config /etc/quorate/witnessd.yaml --backup quorate-20261217T050000Z.backup --key backup.key",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := daemon.LoadRestoreConfig(config)
			if err != nil {
				return err
			}
			now, err := clockOf(*clock)
			if err != nil {
				return err
			}
			if file == "" || key == "" {
				return errors.New("name the backup with --backup, and the file with its private key with --key")
			}
			b, content, err := backup.OpenFile(file, key, keys)
			if err != nil {
				return err
			}
			return daemon.Restore(c.OutOrStdout(), cfg, b, content, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "node configuration (YAML) of the first witness")
	c.Flags().StringVar(&file, "backup", "", "the backup")
	c.Flags().StringVar(&key, "key", "", "file with the private key that opens it")
	c.Flags().StringVar(&keys, "keys", "", "public keys of the witnesses, from `witnessctl audit keys -o json`: nothing that others made is restored")
	c.Flags().StringVar(&by, "by", "", "who does it, for the record")
	return c
}

func recoverCommand() *cobra.Command {
	var config, name, by string
	var clock *string
	var lost []string
	c := &cobra.Command{
		Use: "recover --config FILE --i-have-lost NAME,NAME", Short: "Let the last witness go on alone when a majority is lost for good",
		Long: `recover makes a cluster of this witness alone. Stop it first. Every other witness must
be named as lost, and must never run again: two that come back would be a majority of
the old cluster, and decide otherwise. Entries that only this witness has count as
confirmed. As after a restore, nobody holds a cluster until its primary shows itself.`,
		Example: "  witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost w2,w3",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := daemon.LoadConfig(config)
			if err != nil {
				return err
			}
			now, err := clockOf(*clock)
			if err != nil {
				return err
			}
			if len(lost) == 0 {
				return errors.New("name the witnesses that are lost with --i-have-lost: all but this one")
			}
			if name == "" {
				fmt.Fprintf(c.ErrOrStderr(), "%s will never be part of this cluster again. Type the name of the cluster to go on: ", strings.Join(lost, ", "))
				line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
				if err != nil && line == "" {
					return errors.New("nothing was typed, and nothing is changed")
				}
				name = strings.TrimSpace(line)
			}
			if name != cfg.Cluster {
				return fmt.Errorf("this cluster is not called %q: nothing is changed", name)
			}
			return daemon.Recover(c.Context(), c.OutOrStdout(), cfg, lost, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "node configuration (YAML) of this witness")
	c.Flags().StringSliceVar(&lost, "i-have-lost", nil, "every other witness")
	c.Flags().StringVar(&name, "cluster", "", "name of the cluster, instead of typing it")
	c.Flags().StringVar(&by, "by", "", "who does it, for the record")
	return c
}

// clockFlag lets a machine without a clock restore.
func clockFlag(c *cobra.Command) *string {
	return c.Flags().String("clock", "", "the time now, such as 2026-12-24T18:00:00Z, if the clock of this machine is wrong")
}

func clockOf(given string) (time.Time, error) {
	if given == "" {
		return time.Now(), nil
	}
	t, err := time.Parse(time.RFC3339, given)
	if err != nil {
		return t, fmt.Errorf("--clock %s is no time such as 2026-12-24T18:00:00Z", given)
	}
	return t, nil
}
