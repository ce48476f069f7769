package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/user"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/quorate/quorate/witness/api"
)

// app holds the state that all commands share: the standard streams, the global flags and the
// client's credentials.
type app struct {
	stdin       io.Reader
	stdinReader *bufio.Reader // stdinReader buffers stdin for all prompts.
	out         io.Writer
	err         io.Writer
	log         io.Writer // log is the error output for log records, which are not wrapped.

	servers    []string
	format     string
	consistent bool

	identity           identityFlags
	client             *clientConfig
	tls                *tls.Config
	by, reason, ticket string           // These fields hold the flags as they were typed.
	emergency          bool             // emergency is the flag --emergency.
	attribution        *api.Attribution // attribution is nil for a command that changes nothing.
}

const defaultServer = "http://127.0.0.1:8080"

// newRoot builds the command tree of witnessctl with its global flags.
func newRoot(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "witnessctl",
		Short: "Manage Quorate witnesses, clusters and fencing",
		Long: `witnessctl is the command-line client of Quorate, a quorum witness and fencing service.

Every witness accepts every command. If --server lists several witnesses, witnessctl
uses the first one that is available. Without --server, the addresses and your credentials are read
from ~/.config/quorate/client.yaml, or from the file in QUORATE_CONFIG.
` + "`witnessctl init` and `witnessctl cert issue`" + ` create that file.

` + powerExitHelp,
		Example: `  export QUORATE_SERVER=https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080
  witnessctl status
  witnessctl cluster explain demo`,
		Version:           version,
		SilenceUsage:      true,
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			if err := a.loadIdentity(c.Flags().Changed("server")); err != nil {
				return err
			}
			a.recordAttribution(c)
			return a.checkGlobalFlags()
		},
	}
	server := cmp.Or(os.Getenv("QUORATE_SERVER"), defaultServer)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.servers, "server", strings.Split(server, ","),
		"URLs of the witnesses, tried in order (environment: QUORATE_SERVER)")
	flags.StringVarP(&a.format, "output", "o", formatTable, "output format: table, json or yaml")
	flags.BoolVar(&a.consistent, "consistent", false, "return only up-to-date data, and fail if the witnesses have "+
		"no quorum")
	a.identity.addFlags(flags)
	root.SetFlagErrorFunc(addFlagHelpHint)
	for _, group := range commandGroups(a) {
		root.AddGroup(&cobra.Group{ID: group.id, Title: group.title})
		for _, def := range group.commands {
			c := def.buildCobraCommand(a, root.Use)
			c.GroupID = group.id
			root.AddCommand(c)
		}
	}
	root.SetHelpCommandGroupID(otherGroup)
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Short = "Show the help for a command"
	help.Example = "  witnessctl help fence off"
	_ = root.RegisterFlagCompletionFunc("output",
		cobra.FixedCompletions([]string{formatTable, formatJSON, formatYAML}, cobra.ShellCompDirectiveNoFileComp))
	return root
}

// checkGlobalFlags validates --output and normalizes the addresses in --server. An address without
// a scheme gets https:// if a CA is configured, and http:// otherwise.
func (a *app) checkGlobalFlags() error {
	if !slices.Contains([]string{formatTable, formatJSON, formatYAML}, a.format) {
		return fmt.Errorf("--output must be table, json or yaml, not %q", a.format)
	}
	for i, s := range a.servers {
		s = strings.TrimRight(strings.TrimSpace(s), "/")
		if s != "" && !strings.Contains(s, "://") {
			if a.identity.ca != "" {
				s = "https://" + s
			} else {
				s = "http://" + s
			}
		}
		a.servers[i] = s
	}
	a.servers = slices.DeleteFunc(a.servers, func(s string) bool { return s == "" })
	if len(a.servers) == 0 {
		return errors.New("no witness address is configured. Set --server or QUORATE_SERVER")
	}
	return nil
}

func completionCommand() command {
	return command{
		use:   "completion bash|zsh|fish|powershell",
		args:  cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		flags: printCompletion,
		short: "Print a shell completion script",
		example: "  source <(witnessctl completion bash)\n" +
			"  witnessctl completion fish > ~/.config/fish/completions/witnessctl.fish",
	}
}

// printCompletion returns the action of `completion`, which prints the completion script for a
// shell.
func printCompletion(c *cobra.Command) action {
	c.ValidArgs = []string{"bash", "zsh", "fish", "powershell"}
	return func(_ context.Context, args []string) error {
		root, w := c.Root(), c.OutOrStdout()
		switch args[0] {
		case "bash":
			return root.GenBashCompletionV2(w, true)
		case "zsh":
			return root.GenZshCompletion(w)
		case "fish":
			return root.GenFishCompletion(w, true)
		}
		return root.GenPowerShellCompletionWithDesc(w)
	}
}

// readLine returns the next line of standard input. All prompts share one buffered reader, because
// a second reader would miss the input that the first one has read ahead.
func (a *app) readLine() (string, error) {
	if a.stdinReader == nil {
		a.stdinReader = bufio.NewReader(a.stdin)
	}
	return a.stdinReader.ReadString('\n')
}

// promptLine prints a question on the error output and returns the next line of standard input
// without its line ending. On a terminal, a secret answer is not echoed.
func (a *app) promptLine(question string, secret bool) (string, error) {
	fmt.Fprint(a.err, question)
	if f, ok := a.stdin.(*os.File); ok && secret && term.IsTerminal(int(f.Fd())) {
		raw, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(a.err)
		return string(raw), err
	}
	text, err := a.readLine()
	if secret {
		fmt.Fprintln(a.err) // Piped input is not echoed, so the line of the prompt is still open.
	}
	if text = strings.TrimRight(text, "\r\n"); text == "" && err != nil {
		return "", fmt.Errorf("cannot read your answer to the prompt from standard input: %w", err)
	}
	return text, nil
}

// confirmYesNo asks a yes-or-no question. Any answer other than "y" or "yes" means no.
func (a *app) confirmYesNo(question string) bool {
	fmt.Fprintf(newEscapingWriter(a.out), "%s [y/N] ", question)
	answer, _ := a.readLine()
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// printProgress prints a progress message on the error output, so that it does not mix with the
// result.
func (a *app) printProgress(format string, args ...any) { fmt.Fprintf(a.err, format+"\n", args...) }

// recordAttribution stores who runs the command c and why, for the audit log. It does nothing for a
// command that changes nothing, which has no --ticket flag.
//
// A caller with a token or a certificate is already known to the witnesses. The default of --by
// (user@host) adds nothing then, so --by is sent only if it was given explicitly.
func (a *app) recordAttribution(c *cobra.Command) {
	if c.Flags().Lookup("ticket") == nil {
		return
	}
	if hasCredentials := a.identity.token != "" || a.identity.cert != ""; hasCredentials && !c.Flags().Changed("by") {
		a.by = ""
	}
	collapseSpaces := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	a.attribution = &api.Attribution{
		By:     collapseSpaces(a.by),
		Reason: collapseSpaces(a.reason),
		Ticket: collapseSpaces(a.ticket),
	}
}

// setAttributionHeaders adds the author, the reason and the ticket of the command to the headers of
// a request.
//
// A missing attribution is not an error here. It would be a bug in witnessctl that a test detects,
// and it must not delay a failover.
func (a *app) setAttributionHeaders(header http.Header) {
	if a.attribution == nil {
		return
	}
	for name, value := range map[string]string{
		api.HeaderBy:     a.attribution.By,
		api.HeaderReason: a.attribution.Reason,
		api.HeaderTicket: a.attribution.Ticket,
	} {
		if value != "" {
			header.Set(name, value)
		}
	}
}

// defaultBy returns the default of --by, which is user@host. It returns only the user if the host
// name is unknown, and "" if the user is unknown. Unless --by is given, requests carry this value
// as the operator's name for the audit log. It does not replace the authenticated principal.
func defaultBy() string {
	name := os.Getenv("USER")
	if name == "" {
		if u, err := user.Current(); err == nil {
			name = u.Username
		}
	}
	host, err := os.Hostname()
	if name == "" || err != nil {
		return name
	}
	return name + "@" + host
}
