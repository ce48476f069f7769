package cli

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/cluster"
)

// indentedSummaryPattern matches the summary lines that start with a space: an event, an entry of a
// timeline or of an alert's history, and the progress of a step.
var indentedSummaryPattern = regexp.MustCompile(
	`^ +(\d+  )?\d{4}-\d\d-\d\d |^ +\+\d+\.\d{3} s |^  \S+ +(done|failed|waits|skipped): `)

// documentCommands are the commands that print a document for other programs, which is not wrapped.
var documentCommands = []string{
	"config show", "plan show", "dns show", "dns export", "dns key ds", "service runbook", "explain",
}

// promptPattern matches the end of a prompt. A piped answer is not echoed, so the next output
// follows the prompt on the same line.
var promptPattern = regexp.MustCompile(`\[y/N\] |USER@ADDRESS( \(.*?\))?: `)

// printsDocument reports whether the standard output of a command line is meant for programs.
func printsDocument(args []string) bool {
	line := strings.Join(args, " ")
	if regexp.MustCompile(`(-o|--output|--format)[ =](json|yaml|csv|html)|--markdown`).MatchString(line) {
		return true
	}
	c, _, err := newRoot(&app{}).Find(args)
	return err == nil && slices.Contains(documentCommands, strings.TrimPrefix(c.CommandPath(), ProgramName+" "))
}

// checkSummaryWidths fails if a summary line or a table cell in the output of a command is too long.
// It runs for every command of every transcript.
func checkSummaryWidths(t testing.TB, args []string, stdout, stderr string) {
	t.Helper()
	if printsDocument(args) {
		stdout = ""
	}
	for _, line := range strings.Split(promptPattern.ReplaceAllString(stdout+"\n"+stderr, "$0\n"), "\n") {
		summaries := []string{line}
		switch {
		case strings.HasPrefix(line, "# "): // A dry run of `cluster adopt` prints YAML with comments.
			continue
		case strings.HasPrefix(line, "| "):
			summaries = strings.Split(line, "|")
		case strings.HasPrefix(line, " ") && !indentedSummaryPattern.MatchString(line):
			continue
		}
		for _, summary := range summaries {
			if summary != line {
				summary = strings.TrimSpace(summary)
			}
			if n := utf8.RuneCountInString(summary); n > usererror.Width && strings.Contains(summary, " ") {
				// An early failure would stop the fixture, and later commands would then time out.
				t.Cleanup(func() {
					t.Errorf("%s %s: a summary has %d characters, and the limit is %d:\n%s",
						ProgramName, strings.Join(args, " "), n, usererror.Width, summary)
				})
			}
		}
	}
}

func TestSummariesFitWithLongNames(t *testing.T) {
	const (
		member = "payments-ledger-postgresql-replica-03.fra2.prod.example.com"
		user   = "alexandra.featherstonehaugh@database-reliability.example.com"
		reason = "moving the primary before the storage firmware upgrade of rack 14 in Frankfurt tonight"
		text   = member + " has not reported its replication position to any witness since the last switchover"
	)
	fx := newFixture(t)
	fx.mem.Put(fx.t, "members/"+member, `{"role":"replica","state":"running"}`, 2)
	fx.applyCommand(cluster.RequestCmd{
		Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "demo", To: "pg2", By: user, Reason: reason},
	})
	fx.runUntilIdle()
	c := alert.NewCondition(alert.ClusterDown, "demo", text)
	c.Severity = alert.Critical
	fx.applyCommand(alert.Revision{
		NotificationType: alert.NotificationRaised,
		Assessment: alert.Assessment{
			RootCause: c.Subject, Severity: c.Severity, Since: fx.mem.State().Wall, Conditions: []alert.Condition{c},
		},
	})
	// runCommand checks the widths. The expected text shows that wrapping has lost nothing.
	for line, want := range map[string]string{
		"status":                         "demo",
		"doctor --config /nonexistent":   "found in",
		"events":                         reason,
		"alert list":                     text,
		"cluster show demo":              member,
		"cluster explain demo":           "deciding rule",
		"cluster history demo --id last": reason,
		"cluster show " + member:         member,
	} {
		must.Contain(t, fx.runCommand("--server $UP "+line), want)
	}
}

func TestWrappedTextDoesNotLookLikeACommand(t *testing.T) {
	const cols = 80
	for _, line := range wrapLine(strings.Repeat("x", cols)+" db1$ reboot", cols) {
		if commandLinePattern.MatchString(line) {
			t.Errorf("a continuation looks like a command: %q", line)
		}
	}
}

func TestRunbookOfAnAlertKindIsNotWrapped(t *testing.T) {
	fx := newFixture(t)
	kind := alert.KindOf(alert.ClusterDown)
	must.Contain(t, fx.runCommandVerbatim("explain "+kind.ID), "- Impact: "+kind.Impact, kind.LikelyCauses)
}

func TestHelpSummariesFit(t *testing.T) {
	walkCommands(newRoot(&app{}), func(c *cobra.Command) {
		firstLine, _, _ := strings.Cut(c.Long, "\n")
		listed := "  " + c.Name() + strings.Repeat(" ", max(c.NamePadding()-len(c.Name()), 0)) + " " + c.Short
		for _, line := range []string{firstLine, listed} {
			if n := utf8.RuneCountInString(line); n > usererror.Width {
				t.Errorf("%s: a help summary has %d characters:\n%s", c.CommandPath(), n, line)
			}
		}
	})
}
