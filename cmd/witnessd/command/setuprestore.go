package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/cmd/witnessctl/cli"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/witness/backup"
	"github.com/quorate/quorate/witness/daemon"
)

// restoreHereCommand is `restore` for a machine that has no configuration yet.
func restoreHereCommand() *cobra.Command {
	var first cli.FirstWitness
	var from string
	c := &cobra.Command{
		Use: "restore --name NAME --address ADDRESS", Short: "Create the configuration and Raft log of an appliance from a backup",
		Example: "  witnessd setup restore --name w4 --address 10.0.1.11", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return restoreHere(c.OutOrStdout(), first, from) },
	}
	c.Flags().StringVar(&first.Name, "name", "", "name of the witness")
	c.Flags().StringVar(&first.Address, "address", "", "IP address of the witness")
	c.Flags().StringVar(&first.Site, "site", "", "site of the witness")
	c.Flags().StringVar(&first.Dir, "dir", settings.BootstrapDir, "new directory for the witness configuration")
	c.Flags().StringVar(&first.DataDir, "data", "/var/lib/quorate", "data directory for the Raft log")
	c.Flags().StringVar(&from, "from", settings.RestoreDir, "directory that contains the backup and its key")
	return c
}

func restoreHere(w io.Writer, first cli.FirstWitness, from string) error {
	keys := filepath.Join(from, settings.WitnessKeysFile)
	if _, err := os.Stat(keys); errors.Is(err, os.ErrNotExist) {
		keys = ""
	}
	b, c, err := backup.DecryptFile(filepath.Join(from, settings.BackupFile), filepath.Join(from, settings.BackupKeyFile), keys)
	if err != nil {
		return err
	}
	if c.State.CA() == nil {
		return errors.New("cannot restore on an appliance because the backup contains no CA. " +
			"The appliance needs the CA to issue its own certificate. " +
			"Use `witnessd restore` on a machine with shell access")
	}
	first.Cluster = b.Cluster
	file, err := first.WriteConfig()
	if err != nil {
		return err
	}
	cfg, err := daemon.LoadRestoreConfig(file)
	if err != nil {
		return err
	}
	if err := daemon.Restore(w, cfg, b, c, "the operator who set up "+first.Name, time.Now()); err != nil {
		return err
	}
	if len(c.Files) > 0 {
		fmt.Fprintln(w, "This appliance does not use the DNSSEC key files in the backup. The old witnesses signed "+
			"DNS zones with those keys, so check the DS records in the parent zones. See docs/guides/backup.md.")
	}
	_, err = first.WriteConfig() // now with the hints between witnesses, whose key has come
	return err
}

// withoutShell lets a command speak to the owner of an appliance, who starts nothing himself,
// and gives the time in a file.
func withoutShell(c *cobra.Command, clock string) *cobra.Command {
	run, words := c.RunE, strings.NewReplacer("--clock", clock, "Start witnessd on this machine. ", "")
	c.RunE = func(c *cobra.Command, args []string) error {
		var said strings.Builder
		out := c.OutOrStdout()
		c.SetOut(&said)
		if err := run(c, args); err != nil {
			return errors.New(words.Replace(err.Error()))
		}
		_, err := words.WriteString(out, said.String())
		return err
	}
	return c
}
