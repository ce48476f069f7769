package command

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/daemon"
	"github.com/quorate/quorate/witness/doctor"
)

func doctorCommand() *cobra.Command {
	path, format := "", "text"
	c := &cobra.Command{
		Use: "doctor", Short: "Say what is wrong with this witness and its machine",
		Long: `doctor looks at the configuration, the disk, the ports, the way to the other
witnesses and the clock, and says in plain words what is wrong and what to do, worst
first. The witness need not run. As root it looks with the rights of the owner of the
data directory. Exit code 1: something is wrong. "witnessctl doctor" runs it too.`,
		Example: "  witnessd doctor --config /etc/quorate/witnessd.yaml\n  witnessd doctor -o json",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if format != "text" && format != "json" {
				return fmt.Errorf("--output %q: choose text or json", format)
			}
			cfg, err := daemon.LoadConfig(path)
			m := &doctor.Machine{Fault: err}
			if err == nil {
				if done, err := doctor.AsOwner(c.Context(), cfg.Data, path, format, c.OutOrStdout()); done {
					return err
				}
				m = cfg.DescribeMachine(c.Context())
			}
			r := m.Examine(c.Context())
			if format == "json" {
				if err := r.WriteJSON(c.OutOrStdout()); err != nil {
					return err
				}
			} else {
				r.Write(escape.Writer(c.OutOrStdout(), escape.Lines))
			}
			if len(r.Problems) > 0 {
				return doctor.ErrUnwell
			}
			return nil
		},
	}
	c.Flags().StringVarP(&path, "config", "c", "/etc/quorate/witnessd.yaml", "node configuration (YAML)")
	c.Flags().StringVarP(&format, "output", "o", format, "text or json")
	return c
}
