package docs

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckCommands checks that the user pages and the product's messages name only subcommands and
// flags that a program has. Command lines in sh blocks must also have the required arguments and
// flags.
func CheckCommands(t *testing.T, root *cobra.Command) {
	t.Helper()
	repo := Repository(t)
	var lines []commandLine
	for _, page := range UserPages(t, repo) {
		lines = append(lines, pageCommandLines(root.Name(), page)...)
	}
	for _, message := range Messages(t, repo) {
		lines = append(lines, findCommandLines(root.Name(), message, inSentence)...)
	}
	if len(lines) < 10 {
		t.Errorf("only %d command lines of %s were found", len(lines), root.Name())
	}
	for _, problem := range checkCommandLines(root, lines) {
		t.Error(problem)
	}
}

// checkCommandLines checks command lines against a program's command tree, and returns a message
// for each invalid one.
func checkCommandLines(root *cobra.Command, lines []commandLine) (problems []string) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	root.InitDefaultVersionFlag()
	for _, c := range lines {
		if !c.isCertain && findSubcommand(root, c.words[0]) == nil {
			continue
		}
		err := checkWords(root, c.words, c.syntax == inShellBlock)
		if err == nil {
			continue
		}
		problem := fmt.Sprintf("%s:%d: `%s %s`: %v", c.path, c.line, root.Name(), strings.Join(c.words, " "), err)
		if c.syntax == inSentence {
			problem += " (if this is a sentence, see sentenceWords in test/docs)"
		}
		problems = append(problems, problem)
	}
	return problems
}

var (
	flagWord       = regexp.MustCompile(`^--?[A-Za-z]`)
	subcommandWord = regexp.MustCompile(`^[a-z][a-z0-9|\\-]*$`)
)

// checkWords follows the words of a command line through the command tree, and returns an error for
// an unknown subcommand or flag. If mustBeComplete is true, the required arguments and flags must
// be present too.
func checkWords(command *cobra.Command, words []string, mustBeComplete bool) error {
	var args, flags []string
	for i := 0; i < len(words); i++ {
		word := words[i]
		switch {
		case word == "--":
			args = append(args, words[i+1:]...)
			i = len(words)
		case flagWord.MatchString(word):
			flag, hasValue := findFlag(command, word)
			if flag == nil {
				return fmt.Errorf("%s has no flag %s", command.CommandPath(), word)
			}
			flags = append(flags, flag.Name)
			if !hasValue && flag.NoOptDefVal == "" {
				i++
			}
			defer markAsGiven(flag)()
		case len(args) > 0 || !command.HasSubCommands():
			args = append(args, word)
		case !subcommandWord.MatchString(word) && !acceptsArgument(command, word):
			return nil // The subcommand is a placeholder, so the flags are unknown.
		case strings.Contains(word, "|"):
			var errs []error
			for choice := range strings.SplitSeq(strings.ReplaceAll(word, `\`, ""), "|") {
				errs = append(errs, checkWords(command, append([]string{choice}, words[i+1:]...), false))
			}
			return errors.Join(errs...)
		case findSubcommand(command, word) != nil:
			command = findSubcommand(command, word)
		case acceptsArgument(command, word):
			args = append(args, word)
		default:
			return fmt.Errorf("%s has no subcommand %s", command.CommandPath(), word)
		}
	}
	if !mustBeComplete || slices.Contains(flags, "help") {
		return nil
	}
	return errors.Join(command.ValidateArgs(args), checkRequiredFlags(command, flags))
}

// markAsGiven sets a string or list flag to a placeholder, because the arguments that a command
// requires can depend on its flags. It returns a function that restores the previous value.
func markAsGiven(flag *pflag.Flag) (restore func()) {
	if list, isList := flag.Value.(pflag.SliceValue); isList {
		previous := list.GetSlice()
		_ = list.Replace([]string{"VALUE"}) // A list of numbers rejects the placeholder and stays unchanged.
		return func() { _ = list.Replace(previous) }
	}
	if flag.Value.Type() != "string" {
		return func() {}
	}
	previous := flag.Value.String()
	_ = flag.Value.Set("VALUE")
	return func() { _ = flag.Value.Set(previous) }
}

// acceptsArgument reports whether a command's own validator accepts word as its only argument.
func acceptsArgument(c *cobra.Command, word string) bool {
	return c.Args != nil && c.Args(c, []string{word}) == nil
}

func findSubcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}

// findFlag returns the flag that a word names, and whether the word includes the value.
func findFlag(c *cobra.Command, word string) (flag *pflag.Flag, hasValue bool) {
	c.InitDefaultHelpFlag() // This also adds the inherited flags to c.Flags.
	if long, isLong := strings.CutPrefix(word, "--"); isLong {
		name, _, hasValue := strings.Cut(long, "=")
		name, _, _ = strings.Cut(name, "{{") // A template action may follow the flag.
		return c.Flags().Lookup(name), hasValue
	}
	return c.Flags().ShorthandLookup(word[1:2]), len(word) > 2
}

// checkRequiredFlags reports the missing flags that cobra requires or that the help describes as
// required.
func checkRequiredFlags(c *cobra.Command, given []string) error {
	var errs []error
	c.Flags().VisitAll(func(flag *pflag.Flag) {
		_, isRequired := flag.Annotations[cobra.BashCompOneRequiredFlag]
		if strings.HasSuffix(flag.Usage, "(required)") && !slices.Contains(given, "dry-run") {
			isRequired = true
		}
		if isRequired && !slices.Contains(given, flag.Name) {
			errs = append(errs, fmt.Errorf("the required flag --%s is missing", flag.Name))
		}
	})
	return errors.Join(errs...)
}
