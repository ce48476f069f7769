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

// WriteManPages writes a manual page for a command and each of its subcommands to
// dir, as section 1 or 8. The tests of the commands call it, so that the programs
// themselves do not carry the generator.
func WriteManPages(root *cobra.Command, section, dir string) error {
	date := BuildTime()
	root.DisableAutoGenTag = true
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if c.Name() == "help" {
			root.RemoveCommand(c)
		}
	}
	return doc.GenManTree(root, &doc.GenManHeader{Section: section, Date: &date, Source: "Quorate", Manual: "Quorate"}, dir)
}

// WriteManPageFromHelp writes a manual page for a program that is no cobra command from its
// own help.
func WriteManPageFromHelp(name, section, help, dir string) error {
	escape := strings.NewReplacer(`\`, `\e`, "-", `\-`)
	var b strings.Builder
	short, rest, _ := strings.Cut(help, "\n")
	fmt.Fprintf(&b, ".TH %q %q %q \"Quorate\" \"Quorate\"\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n.nf\n",
		strings.ToUpper(name), section, BuildTime().Format("Jan 2006"), escape.Replace(name), escape.Replace(short))
	for line := range strings.Lines(strings.TrimSpace(rest)) {
		b.WriteString(`\&` + escape.Replace(line)) // a dot at the start of a line would be a request
	}
	b.WriteString("\n.fi\n")
	return os.WriteFile(filepath.Join(dir, name+"."+section), []byte(b.String()), 0o644)
}

// BuildTime is the build time that reproducible builds agree on:
// SOURCE_DATE_EPOCH, https://reproducible-builds.org/specs/source-date-epoch/.
func BuildTime() time.Time {
	var s int64
	_, _ = fmt.Sscan(os.Getenv("SOURCE_DATE_EPOCH"), &s) // without it, the epoch itself
	return time.Unix(s, 0).UTC()
}
