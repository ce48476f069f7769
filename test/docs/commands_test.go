package docs

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/test/must"
)

func newTestCommand() *cobra.Command {
	root := &cobra.Command{Use: "ctl"}
	root.PersistentFlags().StringP("output", "o", "", "")
	status := &cobra.Command{Use: "status", Args: cobra.NoArgs}
	status.Flags().Bool("watch", false, "")
	off := &cobra.Command{Use: "off", Args: cobra.ExactArgs(1)}
	off.Flags().String("reason", "", "the reason (required)")
	fence := &cobra.Command{Use: "fence", Args: cobra.NoArgs}
	fence.AddCommand(off, &cobra.Command{Use: "on"})
	adopt := &cobra.Command{Use: "adopt"}
	file := adopt.Flags().String("file", "", "")
	adopt.Args = func(c *cobra.Command, args []string) error {
		if *file != "" {
			return cobra.NoArgs(c, args)
		}
		return cobra.ExactArgs(1)(c, args)
	}
	root.AddCommand(status, fence, adopt)
	return root
}

func shellBlock(commands string) string { return "```sh\n" + commands + "\n```\n" }

func TestCommandLinesInPages(t *testing.T) {
	for page, want := range map[string]string{
		"Run `ctl -o json status --watch`, `ctl fence off` or `ctl COMMAND --any`.": "",
		"| `ctl fence on\\|off HOST` | `systemctl restart ctl other` |":             "",
		shellBlock("ctl fence off db1 --reason 'not --a flag' 2>&1 | grep -c x"):    "",
		shellBlock("apt install ctl other\nctl status # or --this"):                 "",
		shellBlock("ssh w1 'ctl status' && echo 'ok'"):                              "",
		shellBlock("ctl adopt --file f\nctl adopt url"):                             "",
		"```text\nctl is running.\n```":                                             "",

		"Run `ctl member list`.":                     "no subcommand member",
		"Run `ctl fence on|of`.":                     "no subcommand of",
		"Run `sudo ctl status -w`.":                  "no flag -w",
		"```text\n  w1$ ctl fence reset db1\n```":    "no subcommand reset",
		shellBlock("ctl status \\\n  --word=down"):   "no flag --word",
		shellBlock("X=$(A=b bin/ctl watch)"):         "no subcommand watch",
		shellBlock("podman exec w1 ctl status --no"): "no flag --no",
		shellBlock("ctl fence off --reason test"):    "accepts 1 arg",
		shellBlock("ctl adopt"):                      "accepts 1 arg",
		shellBlock("ctl fence off db1"):              "--reason is missing",
	} {
		lines := pageCommandLines("ctl", Text{"page.md", 1, page})
		expectProblem(t, page, checkCommandLines(newTestCommand(), lines), want)
	}
}

func TestCommandLinesInMessages(t *testing.T) {
	for expression, want := range map[string]string{
		`"ctl is not installed. Run ctl status, then --wait"`: "",
		`"ctl fence " + action + " --any"`:                    "",
		`"ctl status {{if .w}} --watch{{end}}"`:               "",
		`"other --dir /var/lib/ctl --any"`:                    "",
		`1 // ctl member list`:                                "",

		`"See ctl member list."`:                "no subcommand member",
		"\"Run `ctl on`\"":                      "no subcommand on",
		`"ctl fence off " + host + " --anyway"`: "no flag --anyway",
		`"/usr/bin/ctl --any"`:                  "no flag --any",
		`"a" + f("ctl watch")`:                  "no subcommand watch",
	} {
		var lines []commandLine
		for _, message := range Messages(t, repositoryOf("cmd/a.go", "package a\nvar _ = "+expression)) {
			must.Equal(t, message.Line, 2)
			lines = append(lines, findCommandLines("ctl", message, inSentence)...)
		}
		expectProblem(t, expression, checkCommandLines(newTestCommand(), lines), want)
	}
}
