package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// tellUsage makes a command and all below it answer a wrong call with the right one: cobra
// only counts the arguments, and takes one too many for a command.
func tellUsage(c *cobra.Command) {
	for _, sub := range c.Commands() {
		tellUsage(sub)
	}
	check := c.Args
	if check == nil {
		return
	}
	c.Args = func(c *cobra.Command, args []string) error {
		err := check(c, args)
		switch {
		case err == nil:
			return nil
		case c.HasSubCommands() && len(args) > 0:
			return unknownVerb(c, args[0])
		case c.ValidArgs != nil && len(args) == 1:
			return fmt.Errorf("%q is none of %s", args[0], strings.Join(c.ValidArgs, ", "))
		case strings.HasPrefix(err.Error(), "unknown command"):
			return fmt.Errorf("%q is not understood here; usage: %s", args[0], c.UseLine())
		case len(args) == 0:
			return errors.New("something is missing; usage: " + c.UseLine())
		}
		return errors.New("too few or too many arguments; usage: " + c.UseLine())
	}
}

func unknownVerb(c *cobra.Command, verb string) error {
	near := ""
	c.SuggestionsMinimumDistance = 2
	if like := c.SuggestionsFor(verb); len(like) > 0 {
		near = "perhaps " + strings.Join(like, " or ") + " is meant; "
	}
	return fmt.Errorf("%s has no verb %q: %s`%s --help` lists them", c.CommandPath(), verb, near, c.CommandPath())
}

func flagFault(c *cobra.Command, err error) error {
	return fmt.Errorf("%w; `%s --help` lists what there is", err, c.CommandPath())
}
