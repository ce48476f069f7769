package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"
)

// command is the declarative definition of one command. A command has either run or flags, or it
// only groups subcommands.
type command struct {
	// use is the name of the command, followed by its arguments.
	use         string
	short, long string
	// example has lines that start with two spaces. The default is the command without arguments.
	example string
	aliases []string

	// args validates the arguments. The default accepts none.
	args cobra.PositionalArgs
	// complete returns the shell completions of the first argument.
	complete func(context.Context) ([]string, error)
	changes  changeKind
	run      action
	// flags defines the flags of the command, and returns the action to run after they are parsed.
	flags func(c *cobra.Command) action
	sub   []command
}

// action executes a command with its positional arguments.
type action func(ctx context.Context, args []string) error

// changeKind specifies whether a command changes the replicated state, and whether it needs a
// reason. The zero value is for commands that change nothing. All others have the flags `--by`,
// `--reason` and `--ticket`.
type changeKind int

const (
	// reasonOptional means that --reason may be omitted.
	reasonOptional changeKind = iota + 1
	// reasonRequired means that the action does not run without --reason.
	reasonRequired
	// reasonCheckedLater means that --reason is required, but that the action or the witness checks
	// it.
	reasonCheckedLater
)

var errNoReason = errors.New("--reason is required. The reason is recorded in the audit log")

// showPath returns an action that reads an API path and prints the response. A %s in the path is
// replaced by the command's first argument.
func showPath[T any](a *app, path string, write func(io.Writer, *T)) action {
	return func(ctx context.Context, args []string) error {
		target := strings.Replace(path, "%s", url.PathEscape(optionalArg(args, 0)), 1)
		return sendAndPrint(ctx, a, getCall(target, nil), write)
	}
}

// optionalArg returns args[i], or "" if that argument was omitted.
func optionalArg(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}

// buildCobraCommand converts the definition and its subcommands to cobra commands. parent is the
// command line of the parent command, such as "witnessctl fence".
func (def command) buildCobraCommand(a *app, parent string) *cobra.Command {
	c := &cobra.Command{Use: def.use, Short: def.short, Long: def.long, Aliases: def.aliases, Args: def.args}
	line := parent + " " + c.Name()
	c.Example = cmp.Or(def.example, "  "+line)
	if def.flags != nil {
		def.run = def.flags(c)
	}
	c.Args = withUsageErrors(c.Args)
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case def.run == nil:
			return fmt.Errorf("`%s` needs a subcommand. Run `%[1]s --help` to list them", line)
		case def.changes == reasonRequired && strings.TrimSpace(a.reason) == "":
			return errNoReason
		}
		return def.run(c.Context(), args)
	}
	if def.changes != 0 {
		reasonUsage := "reason for the change, recorded in the audit log"
		if def.changes != reasonOptional {
			reasonUsage += " (required)"
		}
		c.Flags().StringVar(&a.by, "by", defaultBy(), "name of the operator, recorded in the audit log")
		c.Flags().StringVar(&a.reason, "reason", "", reasonUsage)
		c.Flags().StringVar(&a.ticket, "ticket", "", "change or incident number, recorded in the audit log")
	}
	if def.complete != nil {
		c.ValidArgsFunction = a.completeFirstArg(def.complete)
	}
	for _, sub := range def.sub {
		c.AddCommand(sub.buildCobraCommand(a, line))
	}
	return c
}

// completionTimeout limits how long a shell waits for completions.
const completionTimeout = 2 * time.Second

// completeFirstArg returns a completion function that offers names for the first argument. It
// offers nothing if no witness is reachable.
func (a *app) completeFirstArg(names func(context.Context) ([]string, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || a.checkGlobalFlags() != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		parent := c.Context()
		if parent == nil {
			parent = context.Background()
		}
		ctx, cancel := context.WithTimeout(parent, completionTimeout)
		defer cancel()
		list, _ := names(ctx) // The list is empty after an error.
		return sortInPlace(list), cobra.ShellCompDirectiveNoFileComp
	}
}

// withUsageErrors wraps an argument validator so that its errors show the correct usage. Cobra's
// own errors only count the arguments, and report an extra argument as an unknown command.
func withUsageErrors(check cobra.PositionalArgs) cobra.PositionalArgs {
	if check == nil {
		check = cobra.NoArgs
	}
	return func(c *cobra.Command, args []string) error {
		err := check(c, args)
		switch {
		case err == nil:
			return nil
		case c.HasSubCommands() && len(args) > 0:
			return unknownSubcommandError(c, args[0])
		case c.ValidArgs != nil && len(args) == 1:
			return fmt.Errorf("invalid argument %q. Use one of %s", args[0], strings.Join(c.ValidArgs, ", "))
		case strings.HasPrefix(err.Error(), "unknown command"):
			return fmt.Errorf("unexpected argument %q. Usage: %s", args[0], c.UseLine())
		case len(args) == 0:
			return errors.New("an argument is missing. Usage: " + c.UseLine())
		}
		return errors.New("wrong number of arguments. Usage: " + c.UseLine())
	}
}

// unknownSubcommandError returns the error for an unknown subcommand of c, and suggests similar
// names.
func unknownSubcommandError(c *cobra.Command, verb string) error {
	suggestion := ""
	c.SuggestionsMinimumDistance = 2
	if similar := c.SuggestionsFor(verb); len(similar) > 0 {
		suggestion = "Did you mean " + strings.Join(similar, " or ") + "? "
	}
	return fmt.Errorf("`%s` has no subcommand %q. %sRun `%[1]s --help` to list the subcommands",
		c.CommandPath(), verb, suggestion)
}

// addFlagHelpHint adds a pointer to --help to an error in the flags.
func addFlagHelpHint(c *cobra.Command, err error) error {
	return fmt.Errorf("%w. Run `%s --help` to list the flags", err, c.CommandPath())
}
