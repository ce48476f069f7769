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
		Use: "restore --config FILE --backup FILE --key FILE", Short: "Create a new witness cluster from a backup",
		Long: `Restore a backup into the empty data directory of the first witness of a new witness
cluster. Then start this witness and add the other witnesses.

Use this command only if all witnesses are lost. The old witnesses must never run again.
The new witness cluster rejects them, but a quorum of old witnesses could still serve
clients and cause split-brain.

After the restore, no cluster has a primary until its primary reconnects. All epochs are
higher than before, and pending requests are discarded. New epochs, etcd revisions and
DNS serials are based on the time of the restore, so the clock must be correct.`,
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
				return errors.New("--backup (the backup file) and --key (the file with its private key) are required")
			}
			b, content, err := backup.DecryptFile(file, key, keys)
			if err != nil {
				return err
			}
			return daemon.Restore(c.OutOrStdout(), cfg, b, content, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "path of the configuration file of the first witness")
	c.Flags().StringVar(&file, "backup", "", "path of the backup file")
	c.Flags().StringVar(&key, "key", "", "path of the file with the private key that decrypts the backup")
	c.Flags().StringVar(&keys, "keys", "", "file with trusted witness keys (from \"witnessctl audit keys -o json\") to verify the backup")
	c.Flags().StringVar(&by, "by", "", "name of the operator, for the audit log")
	return c
}

func recoverCommand() *cobra.Command {
	var config, name, by string
	var clock *string
	var lost []string
	c := &cobra.Command{
		Use: "recover --config FILE --i-have-lost NAME,NAME", Short: "Continue with a single witness after the quorum is permanently lost",
		Long: `Turn this witness into a single-witness cluster. Stop the witness first.

You must list every other witness as lost, and those witnesses must never run again.
If they returned, they could form a quorum of the old witness cluster and cause
split-brain.

Raft log entries that only this witness has are treated as committed. After the
recovery, no cluster has a primary until its primary reconnects.`,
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
				return errors.New("--i-have-lost is required and must list all other witnesses")
			}
			if name == "" {
				fmt.Fprintf(c.ErrOrStderr(), "This permanently removes %s from the witness cluster. Type the name of the witness cluster to continue: ", strings.Join(lost, ", "))
				line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
				if err != nil && line == "" {
					return errors.New("nothing was changed, because no witness cluster name was entered")
				}
				name = strings.TrimSpace(line)
			}
			if name != cfg.Cluster {
				return fmt.Errorf("nothing was changed, because this witness cluster is not named %q. "+
					"Enter the value of `cluster` from witnessd.yaml", name)
			}
			return daemon.Recover(c.Context(), c.OutOrStdout(), cfg, lost, by, now)
		},
	}
	clock = clockFlag(c)
	c.Flags().StringVarP(&config, "config", "c", "", "path of the configuration file of this witness")
	c.Flags().StringSliceVar(&lost, "i-have-lost", nil, "names of all other witnesses, which must be permanently lost")
	c.Flags().StringVar(&name, "cluster", "", "name of the witness cluster, to confirm without a prompt")
	c.Flags().StringVar(&by, "by", "", "name of the operator, for the audit log")
	return c
}

// clockFlag lets a machine without a clock restore.
func clockFlag(c *cobra.Command) *string {
	return c.Flags().String("clock", "", "current time, such as 2026-12-24T18:00:00Z, if the clock of this machine is wrong")
}

func clockOf(given string) (time.Time, error) {
	if given == "" {
		return time.Now(), nil
	}
	t, err := time.Parse(time.RFC3339, given)
	if err != nil {
		return t, fmt.Errorf("the value %s of --clock must be a time such as 2026-12-24T18:00:00Z", given)
	}
	return t, nil
}
