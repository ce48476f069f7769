package command

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/consensus"
	"github.com/quorate/quorate/witness/daemon"
)

// repairResult is what a repair command prints with -o json.
type repairResult struct {
	Witness string `json:"witness"`
	Message string `json:"message"`
}

// asRepairCommand adds the --config and --output flags to c, and makes c load the configuration,
// call repair and print the resulting message. repair leaves a request in the data directory of the
// witness. Its message is printed only if it returns no error.
func asRepairCommand(c *cobra.Command, repair func(*daemon.Config) (message string, err error)) *cobra.Command {
	path := c.Flags().StringP("config", "c", "/etc/quorate/witnessd.yaml", "path of the witness configuration file")
	format := c.Flags().StringP("output", "o", "text", "output format: text or json")
	c.Args = cobra.NoArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		cfg, err := daemon.LoadConfig(*path)
		if *format != "text" && *format != "json" {
			err = errors.Join(err, fmt.Errorf("--output must be text or json, not %q", *format))
		}
		if err != nil {
			return err
		}
		message, err := repair(cfg)
		if err != nil {
			return err
		}
		if *format == "json" {
			return json.NewEncoder(c.OutOrStdout()).Encode(repairResult{Witness: cfg.Name, Message: message})
		}
		_, err = fmt.Fprintln(c.OutOrStdout(), usererror.Wrap(message))
		return err
	}
	return c
}

// newConfirmMoveCommand returns `witnessd confirm-move`, with which an operator confirms that the
// witness on this machine is not a copy of one that still runs elsewhere.
func newConfirmMoveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "confirm-move",
		Short: "Confirm that this witness has moved to this machine",
		Long: `If you copy or move a witness to another machine or directory, the copy does not vote,
because the original may still be running. Run confirm-move on the machine that should
run the witness from now on. You do not need to stop the witness first.

The witness votes again after the other witnesses have recorded the move. From then on,
they reject the original witness and any other copy of it.`,
		Example: "  witnessd confirm-move\n" +
			"  witnessd confirm-move --config /etc/quorate/witnessd.yaml --by anna -o json",
	}
	operatorName := c.Flags().String("by", "", "name of the operator, for the audit log (default: the current user)")
	force := c.Flags().Bool("force", false, "confirm the move even if the witness has not detected it. The "+
		"confirmation takes effect at the witness's next start")
	return asRepairCommand(c, func(cfg *daemon.Config) (string, error) {
		operator := *operatorName
		if operator == "" {
			operator = os.Getenv("SUDO_USER")
		}
		if operator == "" {
			operator = os.Getenv("USER")
		}
		if account, err := user.Current(); err == nil {
			operator = cmp.Or(operator, account.Username)
		}
		err := consensus.ConfirmMove(cfg.RaftOptions(), operator, *force)
		return "The move of " + cfg.Name + " to this machine is confirmed. The witness votes again after the other " +
			"witnesses have recorded the move. Run `witnessctl status` to see whether it is voting.", err
	})
}

// newSkipEntryCommand returns `witnessd skip-entry`, which records or cancels this witness's
// request to skip a Raft log entry that crashes the witnesses.
func newSkipEntryCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "skip-entry --index INDEX --term TERM",
		Short: "Skip a Raft log entry that crashes every witness",
		Long: `Skip a Raft log entry that crashes the witnesses each time they try to apply it.

Run skip-entry on every witness, with the Raft index and term from the crash message. Then
start every witness that has crashed or exited, unless systemd or another service manager does so.

To run the command on a witness that has not crashed, add --force. That witness then
exits, and does not vote or serve clients again until the Raft log entry is skipped or you
run skip-entry --cancel.

The entry is skipped only after you have run the command on all witnesses, and only if no
witness has ever applied the entry. This keeps the data on all witnesses identical.`,
		Example: "  witnessd skip-entry --index 18234 --term 7\n  witnessd skip-entry --cancel",
	}
	var request consensus.SkipRequest
	c.Flags().Uint64Var(&request.Index, "index", 0, "Raft index of the entry to skip, from the crash message")
	c.Flags().Uint64Var(&request.Term, "term", 0, "Raft term of the entry to skip, from the crash message")
	c.Flags().StringSliceVar(&request.LostWitnesses, "i-have-lost", nil,
		"comma-separated names of permanently lost witnesses. The remaining witnesses skip the entry without them. "+
			"This is safe only if the lost witnesses always ran the same Quorate version as the others. Otherwise a "+
			"lost witness may have applied the entry, and skipping it would lose that change")
	cancel := c.Flags().Bool("cancel", false,
		"cancel an earlier skip-entry command. This is possible only until the witnesses have agreed to skip the entry")
	force := c.Flags().Bool("force", false,
		"allow the command on a witness that has not crashed. That witness then exits, and serves no clients until "+
			"you have run the command on all witnesses")
	c.MarkFlagsMutuallyExclusive("cancel", "index")
	return asRepairCommand(c, func(cfg *daemon.Config) (string, error) {
		if *cancel {
			return cfg.Name + " now has no pending request to skip a Raft log entry.", consensus.CancelSkip(cfg.DataDir)
		}
		if request.Index == 0 || request.Term == 0 {
			return "", errors.New("nothing was changed, because --index and --term are both required. Set them to " +
				"the values in the crash message")
		}
		crashed, err := consensus.HasCrashed(cfg.DataDir)
		if err != nil {
			return "", err
		}
		if !crashed && !*force {
			return "", fmt.Errorf("nothing was changed, because %s has not crashed on any Raft log entry. If entry "+
				"%d crashes other witnesses, repeat this command with --force, because healthy witnesses must also "+
				"agree to skip it. %[1]s then stops voting and serving clients until the entry is skipped",
				cfg.Name, request.Index)
		}
		message := fmt.Sprintf("%s is ready to skip entry %d. Run the same command on every other witness. "+
			"Then start any witness that is not running, and check `witnessctl status`.", cfg.Name, request.Index)
		return message, consensus.RequestSkip(cfg.DataDir, request)
	})
}
