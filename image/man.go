package image

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

// WriteManPages writes a manual page for a command and each of its subcommands to dir, in section 1
// or 8. The tests of the commands call it, so that the programs themselves do not link the
// generator.
func WriteManPages(root *cobra.Command, section, dir string) error {
	date := BuildTime()
	root.DisableAutoGenTag = true
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if c.Name() == "help" {
			root.RemoveCommand(c)
		}
	}
	return doc.GenManTree(root, &doc.GenManHeader{Section: section, Date: &date, Source: "Quorate", Manual: "Quorate"},
		dir)
}

// WriteManPageFromHelp converts the help text of a program that is not a cobra command into a
// manual page in dir. The first line of help becomes the summary.
func WriteManPageFromHelp(name, section, help, dir string) error {
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`)
	var b strings.Builder
	short, rest, _ := strings.Cut(help, "\n")
	fmt.Fprintf(&b, ".TH %q %q %q \"Quorate\" \"Quorate\"\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n.nf\n",
		strings.ToUpper(name), section, BuildTime().Format("Jan 2006"), escape.Replace(name), escape.Replace(short))
	for line := range strings.Lines(strings.TrimSpace(rest)) {
		// The prefix keeps roff from reading a leading dot as a command.
		b.WriteString(`\&` + escape.Replace(line))
	}
	b.WriteString("\n.fi\n")
	return os.WriteFile(filepath.Join(dir, name+"."+section), []byte(b.String()), 0o644)
}

// BuildTime returns the time in SOURCE_DATE_EPOCH, or the Unix epoch if that variable is not set.
// See https://reproducible-builds.org/specs/source-date-epoch/.
func BuildTime() time.Time {
	var s int64
	_, _ = fmt.Sscan(os.Getenv("SOURCE_DATE_EPOCH"), &s) // A missing or invalid value leaves s at 0.
	return time.Unix(s, 0).UTC()
}
