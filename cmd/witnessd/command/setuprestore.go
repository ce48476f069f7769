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

// newApplianceRestoreCommand returns `witnessd setup restore`. Unlike `witnessd restore`, it works
// on a machine that has no configuration yet.
func newApplianceRestoreCommand() *cobra.Command {
	var first cli.FirstWitness
	var backupDir string
	c := &cobra.Command{
		Use:     "restore --name NAME --address ADDRESS",
		Short:   "Create the configuration and Raft log of an appliance from a backup",
		Example: "  witnessd setup restore --name w4 --address 10.0.1.11",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return restoreAppliance(c.OutOrStdout(), first, backupDir)
		},
	}
	c.Flags().StringVar(&first.Name, "name", "", "name of the witness")
	c.Flags().StringVar(&first.Address, "address", "", "IP address of the witness")
	c.Flags().StringVar(&first.Site, "site", "", "site of the witness")
	c.Flags().StringVar(&first.Dir, "dir", settings.BootstrapDir, "new directory for the witness configuration")
	c.Flags().StringVar(&first.DataDir, "data", "/var/lib/quorate", "data directory for the Raft log")
	c.Flags().StringVar(&backupDir, "from", settings.RestoreDir, "directory that contains the backup and its key")
	return c
}

// restoreAppliance restores the backup in backupDir as the first witness of a new witness cluster,
// and writes the configuration of that witness. The backup must contain the CA, because the
// appliance has to issue its own certificate. The file with the trusted witness keys is optional.
func restoreAppliance(w io.Writer, first cli.FirstWitness, backupDir string) error {
	witnessKeysPath := filepath.Join(backupDir, settings.WitnessKeysFile)
	if _, err := os.Stat(witnessKeysPath); errors.Is(err, os.ErrNotExist) {
		witnessKeysPath = ""
	}
	header, content, err := backup.DecryptFile(filepath.Join(backupDir, settings.BackupFile),
		filepath.Join(backupDir, settings.BackupKeyFile), witnessKeysPath)
	if err != nil {
		return err
	}
	if content.State.CA() == nil {
		return errors.New("cannot restore on an appliance because the backup contains no CA. An appliance needs the " +
			"CA to issue its own TLS certificate. Use `witnessd restore` on a machine with shell access")
	}
	first.Cluster = header.Cluster
	configPath, err := first.WriteConfig()
	if err != nil {
		return err
	}
	cfg, err := daemon.LoadRestoreConfig(configPath)
	if err != nil {
		return err
	}
	if err := daemon.Restore(w, cfg, header, content, "the operator who set up "+first.Name, time.Now()); err != nil {
		return err
	}
	if len(content.Files) > 0 {
		fmt.Fprintln(w, "This appliance does not use the DNSSEC key files in the backup.\n"+
			"Zones that were signed with those keys may now fail DNSSEC validation.\n"+
			"Check that the DS record in each parent zone matches a key shown by `witnessctl dns key list`.\n"+
			"See docs/guides/backup.md.")
	}
	// Write the configuration again. It now enables gossip between the witnesses, because the
	// restore has provided the key for that.
	_, err = first.WriteConfig()
	return err
}

// adaptToAppliance rewrites the output and the errors of c for the operator of an appliance, which
// has no shell. It replaces mentions of --clock with clockSource, the place where that operator
// provides the time, and removes the instruction to start witnessd. The output is buffered, and is
// discarded if the command fails.
func adaptToAppliance(c *cobra.Command, clockSource string) *cobra.Command {
	run := c.RunE
	replacer := strings.NewReplacer("--clock", clockSource, "Start witnessd on this machine. ", "")
	c.RunE = func(c *cobra.Command, args []string) error {
		var output strings.Builder
		out := c.OutOrStdout()
		c.SetOut(&output)
		if err := run(c, args); err != nil {
			return errors.New(replacer.Replace(err.Error()))
		}
		_, err := replacer.WriteString(out, output.String())
		return err
	}
	return c
}
