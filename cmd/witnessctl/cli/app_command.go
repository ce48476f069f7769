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

// command is one row: what is typed, its help, and what does it. It has run or flags, or only rows below it.
type command struct {
	use         string // the verb and its arguments
	short, long string
	example     string // lines that begin with two blanks; default: the command by itself
	aliases     []string

	args     cobra.PositionalArgs                    // default: none
	complete func(context.Context) ([]string, error) // names for the first argument
	changes  effect
	run      action
	flags    func(c *cobra.Command) action // declares flags, and returns what runs when they are read
	sub      []command
}

type action func(ctx context.Context, args []string) error

// effect says whether a command changes what the witnesses agree on. One that does has --by, --reason and --ticket.
type effect int

const (
	recorded    effect = iota + 1
	needsReason        // it does not run without --reason
	asksReason         // --reason is required, and the function or the witness says when it is missing
)

var errNoReason = errors.New("--reason is required. The reason is recorded in the audit log")

// show is a command that reads a path and prints the answer. A %s in the path is its argument.
func show[T any](a *app, path string, write func(io.Writer, *T)) action {
	return func(ctx context.Context, args []string) error {
		return do(ctx, a, get(strings.Replace(path, "%s", url.PathEscape(optional(args, 0)), 1), nil), write)
	}
}

// optional returns an argument that may be left out.
func optional(args []string, i int) string {
	if i < len(args) {
		return args[i]
	}
	return ""
}

func (row command) build(a *app, parent string) *cobra.Command {
	c := &cobra.Command{Use: row.use, Short: row.short, Long: row.long, Aliases: row.aliases, Args: row.args}
	line := parent + " " + c.Name()
	c.Example = cmp.Or(row.example, "  "+line)
	if row.flags != nil {
		row.run = row.flags(c)
	}
	c.Args = tellingUsage(c.Args)
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case row.run == nil:
			return fmt.Errorf("`%s` needs a subcommand. Run `%[1]s --help` to list them", line)
		case row.changes == needsReason && strings.TrimSpace(a.reason) == "":
			return errNoReason
		}
		return row.run(c.Context(), args)
	}
	if row.changes != 0 {
		why := "reason for the change, recorded in the audit log"
		if row.changes != recorded {
			why += " (required)"
		}
		c.Flags().StringVar(&a.by, "by", defaultBy(), "name of the operator, recorded in the audit log")
		c.Flags().StringVar(&a.reason, "reason", "", why)
		c.Flags().StringVar(&a.ticket, "ticket", "", "change or incident number, recorded in the audit log")
	}
	if row.complete != nil {
		c.ValidArgsFunction = a.completing(row.complete)
	}
	for _, sub := range row.sub {
		c.AddCommand(sub.build(a, line))
	}
	return c
}

// completeTime is how long a shell may wait for names.
const completeTime = 2 * time.Second

// completing offers names for the first argument; without a witness it offers nothing.
func (a *app) completing(names func(context.Context) ([]string, error)) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 || a.check() != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(cmp.Or(c.Context(), context.Background()), completeTime)
		defer cancel()
		list, _ := names(ctx) // none, if there is an error
		return sorted(list), cobra.ShellCompDirectiveNoFileComp
	}
}

// tellingUsage answers a wrong call with the right one: cobra only counts the arguments, and takes one too many for a command.
func tellingUsage(check cobra.PositionalArgs) cobra.PositionalArgs {
	if check == nil {
		check = cobra.NoArgs
	}
	return func(c *cobra.Command, args []string) error {
		err := check(c, args)
		switch {
		case err == nil:
			return nil
		case c.HasSubCommands() && len(args) > 0:
			return unknownVerb(c, args[0])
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

func unknownVerb(c *cobra.Command, verb string) error {
	near := ""
	c.SuggestionsMinimumDistance = 2
	if like := c.SuggestionsFor(verb); len(like) > 0 {
		near = "Did you mean " + strings.Join(like, " or ") + "? "
	}
	return fmt.Errorf("`%s` has no subcommand %q. %sRun `%[1]s --help` to list the subcommands", c.CommandPath(), verb, near)
}

func flagFault(c *cobra.Command, err error) error {
	return fmt.Errorf("%w. Run `%s --help` to list the flags", err, c.CommandPath())
}
