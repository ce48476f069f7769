package cli

import (
	"bytes"
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
)

func walk(c *cobra.Command, f func(*cobra.Command)) {
	f(c)
	for _, sub := range c.Commands() {
		walk(sub, f)
	}
}

// Every --help has an example, and every example is a command line that this
// program takes.
func TestEveryHelpHasAnExample(t *testing.T) {
	seen := 0
	walk(newRoot(&app{}), func(c *cobra.Command) {
		seen++
		if c.Short == "" || c.Example == "" {
			t.Errorf("%s: short %q, example %q", c.CommandPath(), c.Short, c.Example)
		}
		for line := range strings.Lines(c.Example) {
			line = strings.TrimSpace(line)
			if _, rest, ok := strings.Cut(line, "<("); ok {
				line = strings.TrimSuffix(rest, ")")
			}
			line, _, _ = strings.Cut(line, " | ")
			line, _, _ = strings.Cut(line, " > ")
			rest, ours := strings.CutPrefix(line, "witnessctl ")
			if !ours {
				if !strings.HasPrefix(line, "export ") {
					t.Errorf("%s: the example %q is no command line of ours", c.CommandPath(), line)
				}
				continue
			}
			root := newRoot(&app{})
			found, args, err := root.Find(splitWords(rest))
			if err == nil {
				err = found.ParseFlags(args)
			}
			if err == nil {
				err = found.ValidateArgs(found.Flags().Args())
			}
			if err == nil {
				err = found.ValidateRequiredFlags()
			}
			if err != nil {
				t.Errorf("%s: example %q: %v", c.CommandPath(), line, err)
			}
		}
	})
	if seen < 25 {
		t.Errorf("only %d commands seen", seen)
	}
}

// docs/cli.md is made from the commands themselves: regenerate it with
// -update.
func TestDocumentation(t *testing.T) {
	t.Setenv("QUORATE_SERVER", "")
	t.Setenv("USER", "")
	golden.Equal(t, "../../../docs/cli.md", document())
}

func document() string {
	var b bytes.Buffer
	root := newRoot(&app{})
	b.WriteString("# witnessctl\n\n<!-- Made from the commands by `go test ./cmd/witnessctl/cli -run TestDocumentation -update`. -->\n\n")
	b.WriteString(root.Long + "\n\n```\n" + outdent(root.Example) + "\n```\n\nFlags of all commands:\n\n" + flagList(root.PersistentFlags()))
	walk(root, func(c *cobra.Command) {
		if !c.Runnable() || c.HasSubCommands() || c.Name() == "help" {
			return
		}
		b.WriteString("\n## " + strings.TrimPrefix(c.CommandPath(), "witnessctl ") + "\n\n")
		text := c.Short + "."
		if c.Long != "" {
			long, _, _ := strings.Cut(c.Long, "\n\nExit codes:")
			text += "\n\n" + long
		}
		b.WriteString(text + "\n\n```\n" + outdent(c.Example) + "\n```\n")
		if list := flagList(c.LocalNonPersistentFlags()); list != "" {
			b.WriteString("\n" + list)
		}
	})
	return b.String()
}

func outdent(s string) string { return strings.ReplaceAll(strings.TrimPrefix(s, "  "), "\n  ", "\n") }

func flagList(flags *pflag.FlagSet) string {
	var b strings.Builder
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == "help" {
			return
		}
		name := "--" + f.Name
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		b.WriteString("- `" + name + "`: " + f.Usage)
		switch {
		case f.Name == "by":
			b.WriteString(" (default: you@this-machine)")
		case f.DefValue != "" && f.DefValue != "false" && f.DefValue != "0" && f.DefValue != "[]":
			b.WriteString(" (default: " + strings.Trim(f.DefValue, "[]") + ")")
		}
		b.WriteString("\n")
	})
	return b.String()
}

var manDir = flag.String("man", "", "write the manual pages to this folder")

// TestManPages makes the manual pages; `make release` keeps them.
func TestManPages(t *testing.T) {
	t.Setenv("QUORATE_SERVER", "")
	t.Setenv("USER", "")
	dir := cmp.Or(*manDir, t.TempDir())
	root := newRoot(&app{})
	walk(root, func(c *cobra.Command) {
		if f := c.Flags().Lookup("by"); f != nil {
			f.DefValue = "you@this-machine"
		}
	})
	must.NoError(t, image.ManPages(root, "1", dir))
	page, err := os.ReadFile(filepath.Join(dir, "witnessctl.1"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
