//go:build integration

package runbook

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/lab"
)

// printedCommand is one command of the runbook, with the heading of its section.
type printedCommand struct {
	section, line string
	hasRun        bool
}

// operator runs the commands of a Markdown runbook, and records which of them have run.
type operator struct {
	witnesses *lab.WitnessCluster

	mu       sync.Mutex
	commands []*printedCommand
}

// commandInText matches a command that a text suggests outside a code block.
var commandInText = regexp.MustCompile(`\b(witnessctl|patronictl|systemctl) `)

// newOperator extracts every line of every code block. It fails the test if the runbook has a
// command anywhere else, because that command would not be tested.
func newOperator(t *testing.T, witnesses *lab.WitnessCluster, markdown string) *operator {
	o := &operator{witnesses: witnesses}
	section, isInBlock := "", false
	for line := range strings.SplitSeq(markdown, "\n") {
		switch {
		case strings.HasPrefix(line, "```"):
			isInBlock = !isInBlock
		case isInBlock:
			o.commands = append(o.commands, &printedCommand{section: section, line: line})
		case strings.HasPrefix(line, "#"):
			section = strings.TrimLeft(line, "# ")
		// "The number that witnessctl printed" names the program, and is not a command.
		case commandInText.MatchString(strings.ReplaceAll(line, "that witnessctl printed", "")):
			t.Errorf("section %q has a command outside a code block: %s", section, line)
		}
	}
	return o
}

// invocation selects a command, and describes how the operator runs it.
type invocation struct {
	section string
	part    string // part must occur in exactly one command of the section.
	answer  string // answer is typed at the command's prompt. With an answer, the command gets a terminal.
	number  string // number replaces the placeholder EXECUTION or REQUEST.
	user    string // The default is anna.

	// host and patroniConfig are set for patronictl, which runs on a database host.
	host          *lab.Host
	patroniConfig string

	wantCode int
	wantText string
}

// run runs one command in a shell, and returns its output. It ends the test unless the exit code
// and the output are as expected.
func (o *operator) run(t *testing.T, in invocation) string {
	t.Helper()
	line := strings.NewReplacer("EXECUTION", in.number, "REQUEST", in.number).Replace(o.takeCommand(t, in))
	argv := []string{"sh", "-c", line}
	if in.answer != "" {
		argv = []string{"script", "--quiet", "--return", "--command", line, "/dev/null"}
	}
	host := o.witnesses.Client
	if in.host != nil { // Only this process sees the configuration at Debian's path.
		host = in.host
		const installConfig = `mount -t tmpfs etc /etc/patroni && cp "$0" /etc/patroni/config.yml && exec "$@"`
		argv = slices.Concat([]string{"unshare", "--mount", "sh", "-c", installConfig, in.patroniConfig}, argv)
	}
	if in.user == "" {
		in.user = "anna"
	}
	ctx, cancel := context.WithTimeout(t.Context(), lab.DefaultTimeout)
	defer cancel()
	out, err := host.Exec(ctx, lab.Command{Argv: argv, Stdin: in.answer + "\n", Combined: true, Env: []string{
		"PATH=" + filepath.Dir(o.witnesses.CtlPath) + ":/usr/sbin:/usr/bin:/sbin:/bin",
		"QUORATE_SERVER=" + o.witnesses.URLs(), "HOME=" + o.witnesses.Lab.DataDir(), "USER=" + in.user,
	}})
	t.Logf("[%s] $ %s\n%s", in.section, line, out)
	out = strings.Join(strings.Fields(out), " ") // On a terminal, lines are wrapped.
	if code := lab.ExitCode(err); code != in.wantCode || !strings.Contains(out, in.wantText) {
		t.Fatalf("%s: exit code %d, want %d and the text %q", line, code, in.wantCode, in.wantText)
	}
	return out
}

// takeCommand returns the command that an invocation selects, and marks it as run.
func (o *operator) takeCommand(t *testing.T, in invocation) string {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	matches := slices.DeleteFunc(slices.Clone(o.commands), func(c *printedCommand) bool {
		return c.section != in.section || !strings.Contains(c.line, in.part)
	})
	if len(matches) != 1 {
		t.Fatalf("section %q has %d commands with %q, want 1", in.section, len(matches), in.part)
	}
	matches[0].hasRun = true
	return matches[0].line
}

// checkAllCommandsHaveRun fails the test for each command that has not run in its own section.
func (o *operator) checkAllCommandsHaveRun(t *testing.T) {
	for _, c := range o.commands {
		if !c.hasRun {
			t.Errorf("the test did not run this command from section %q: %s", c.section, c.line)
		}
	}
	t.Logf("the runbook has %d commands", len(o.commands))
}

// findNumber returns the first number that follows a word, such as "request", in an output.
func findNumber(t *testing.T, word, output string) string {
	t.Helper()
	match := regexp.MustCompile(`(?i)` + word + ` (\d+)`).FindStringSubmatch(output)
	if match == nil {
		t.Fatalf("the output names no %s: %s", word, output)
	}
	return match[1]
}
