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

// newRestoreCommand returns `witnessd restore`, which decrypts a backup and restores it as the
// first witness of a new witness cluster.
func newRestoreCommand() *cobra.Command {
	var configPath, backupPath, keyPath, witnessKeysPath, operatorName string
	var clock *string
	c := &cobra.Command{
		Use: "restore --config FILE --backup FILE --key FILE", Short: "Create a new witness cluster from a backup",
		Long: `Restore a backup into the empty data directory of the first witness of a new witness
cluster. Then start this witness and add the other witnesses.

Use this command only if all witnesses are lost. The old witnesses must never run again.
The new witness cluster rejects them, but a quorum of old witnesses could still serve
clients and cause split-brain.

After the restore, each database cluster is shown without a primary until its primary
reconnects. Pending requests are discarded.

Make sure that this machine's clock is correct. The restore uses the current time to set
counters that must never decrease, such as etcd revisions and DNS serials.`,
		Example: "  witnessd restore --config /etc/quorate/witnessd.yaml --backup quorate-20261217T050000Z.backup " +
			"--key backup.key",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := daemon.LoadRestoreConfig(configPath)
			if err != nil {
				return err
			}
			now, err := parseClockFlag(*clock)
			if err != nil {
				return err
			}
			if backupPath == "" || keyPath == "" {
				return errors.New("--backup (the backup file) and --key (the file with its private key) are required")
			}
			header, content, err := backup.DecryptFile(backupPath, keyPath, witnessKeysPath)
			if err != nil {
				return err
			}
			return daemon.Restore(c.OutOrStdout(), cfg, header, content, operatorName, now)
		},
	}
	clock = addClockFlag(c)
	c.Flags().StringVarP(&configPath, "config", "c", "", "path of the configuration file of the witness that you are "+
		"restoring")
	c.Flags().StringVar(&backupPath, "backup", "", "path of the backup file")
	c.Flags().StringVar(&keyPath, "key", "", "path of the file with the private key that decrypts the backup")
	c.Flags().StringVar(&witnessKeysPath, "keys", "",
		"file with the witnesses' public keys, used to verify the backup. "+
			"Create the file with \"witnessctl audit keys -o json\"")
	c.Flags().StringVar(&operatorName, "by", "", "name of the operator, for the audit log")
	return c
}

// newRecoverCommand returns `witnessd recover`, which turns this witness into a single-witness
// cluster after the others are permanently lost. The operator must confirm with the name of the
// witness cluster, because the lost witnesses could cause split-brain if they ran again.
func newRecoverCommand() *cobra.Command {
	var configPath, clusterName, operatorName string
	var clock *string
	var lost []string
	c := &cobra.Command{
		Use:   "recover --config FILE --i-have-lost NAME,NAME",
		Short: "Continue with a single witness after the quorum is permanently lost",
		Long: `Turn this witness into a single-witness cluster. Stop the witness first.

You must list all other witnesses with --i-have-lost, and you must never start them again.
If they were started, they could form a quorum of the old witness cluster and cause
split-brain.

The recovery applies all changes in this witness's Raft log, including changes that were
never committed. After the recovery, each database cluster is shown without a primary
until its primary reconnects.`,
		Example: "  witnessd recover --config /etc/quorate/witnessd.yaml --i-have-lost w2,w3",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, err := daemon.LoadConfig(configPath)
			if err != nil {
				return err
			}
			now, err := parseClockFlag(*clock)
			if err != nil {
				return err
			}
			if len(lost) == 0 {
				return errors.New("--i-have-lost is required and must list all other witnesses")
			}
			if clusterName == "" {
				fmt.Fprintf(c.ErrOrStderr(), "This permanently removes %s from the witness cluster.\n"+
					"Type the name of the witness cluster to continue: ", strings.Join(lost, ", "))
				line, err := bufio.NewReader(c.InOrStdin()).ReadString('\n')
				if err != nil && line == "" {
					return errors.New("nothing was changed, because no witness cluster name was entered")
				}
				clusterName = strings.TrimSpace(line)
			}
			if clusterName != cfg.Cluster {
				return fmt.Errorf("nothing was changed, because %q is not the name of the witness cluster. Run the "+
					"command again, and enter the value of `cluster` from witnessd.yaml", clusterName)
			}
			return daemon.Recover(c.Context(), c.OutOrStdout(), cfg, lost, operatorName, now)
		},
	}
	clock = addClockFlag(c)
	c.Flags().StringVarP(&configPath, "config", "c", "", "path of the configuration file of this witness")
	c.Flags().StringSliceVar(&lost, "i-have-lost", nil, "names of all other witnesses, which must be permanently lost")
	c.Flags().StringVar(&clusterName, "cluster", "", "name of the witness cluster, to confirm without a prompt")
	c.Flags().StringVar(&operatorName, "by", "", "name of the operator, for the audit log")
	return c
}

// addClockFlag adds the --clock flag, with which an operator provides the current time on a machine
// whose clock is wrong. A restore or a recovery derives the new epochs (promotion counters) from
// that time.
func addClockFlag(c *cobra.Command) *string {
	return c.Flags().String("clock", "",
		"current time, such as 2026-12-24T18:00:00Z. Use this flag if the clock of this machine is wrong")
}

// parseClockFlag returns the RFC 3339 time in the value of --clock, or the current time if the
// value is empty.
func parseClockFlag(value string) (time.Time, error) {
	if value == "" {
		return time.Now(), nil
	}
	t, err := time.Parse(time.RFC3339, value)
	if err != nil {
		return t, fmt.Errorf("the value %s of --clock must be a time such as 2026-12-24T18:00:00Z", value)
	}
	return t, nil
}
