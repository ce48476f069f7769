package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/daemon"
	"github.com/quorate/quorate/witness/doctor"
)

// newDoctorCommand returns `witnessd doctor`, which checks this witness and its machine. An invalid
// configuration is reported as a finding. If a check fails, the command returns
// doctor.ErrProblemsFound after it has printed the report.
func newDoctorCommand() *cobra.Command {
	path := ""
	format := "text"
	c := &cobra.Command{
		Use: "doctor", Short: "Check this witness and its machine for problems",
		Long: `Check the configuration, disk, ports and clock of this witness, and its connections to
the other witnesses. Problems are listed with their fixes, the most severe first.

The witness does not need to be running. If you run the command as root, the checks run with
the permissions of the user who owns the data directory. The exit code is 1 if a check
fails, and 0 if there is only advice. "witnessctl doctor" also runs these checks.`,
		Example: "  witnessd doctor --config /etc/quorate/witnessd.yaml\n  witnessd doctor -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if format != "text" && format != "json" {
				return fmt.Errorf("--output must be text or json, not %q", format)
			}
			cfg, err := daemon.LoadConfig(path)
			machine := &doctor.Machine{ConfigErr: err}
			if err == nil {
				// As root, the checks run again with the permissions of the data directory's owner.
				if done, err := doctor.RerunAsOwner(c.Context(), cfg.DataDir, path, format, c.OutOrStdout()); done {
					return err
				}
				machine = cfg.DescribeMachine(c.Context())
			}
			report := machine.RunChecks(c.Context())
			if format == "json" {
				if err := report.WriteJSON(c.OutOrStdout()); err != nil {
					return err
				}
			} else {
				report.WriteText(escape.NewWriter(c.OutOrStdout(), escape.Lines))
			}
			if report.FailureCount() > 0 {
				return doctor.ErrProblemsFound
			}
			return nil
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "/etc/quorate/witnessd.yaml", "path of the witness configuration file")
	c.Flags().StringVarP(&format, "output", "o", format, "output format: text or json")
	return c
}
