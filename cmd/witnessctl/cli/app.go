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

// app is what all commands share.
type app struct {
	stdin   io.Reader
	answers *bufio.Reader // of stdin
	out     io.Writer
	err     io.Writer

	servers    []string
	format     string
	consistent bool

	identity           identityFlags
	client             *clientConfig
	tls                *tls.Config
	by, reason, ticket string           // as they were typed
	who                *api.Attribution // nil = the command changes nothing
}

const defaultServer = "http://127.0.0.1:8080"

func newRoot(a *app) *cobra.Command {
	root := &cobra.Command{
		Use:   "witnessctl",
		Short: "Manage Quorate witnesses, clusters and fencing",
		Long: `witnessctl is the command-line client of Quorate, a quorum witness and fencing service.

Every witness accepts every command. If --server lists several witnesses, witnessctl
uses the first one that is available. Without --server, the addresses and your credentials are read
from ~/.config/quorate/client.yaml, or from the file in QUORATE_CONFIG.
` + "`witnessctl init` and `witnessctl cert issue`" + ` create that file.

` + exitHelp,
		Example: `  export QUORATE_SERVER=https://10.0.1.11:8080,https://10.0.2.11:8080,https://10.0.3.11:8080
  witnessctl status
  witnessctl cluster explain demo`,
		Version:           version,
		SilenceUsage:      true,
		SilenceErrors:     true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			if err := a.identify(c.Flags().Changed("server")); err != nil {
				return err
			}
			a.signs(c)
			return a.check()
		},
	}
	server := cmp.Or(os.Getenv("QUORATE_SERVER"), defaultServer)
	flags := root.PersistentFlags()
	flags.StringSliceVar(&a.servers, "server", strings.Split(server, ","), "URLs of the witnesses, tried in order (environment: QUORATE_SERVER)")
	flags.StringVarP(&a.format, "output", "o", formatTable, "output format: table, json or yaml")
	flags.BoolVar(&a.consistent, "consistent", false, "read up-to-date data, which requires a quorum (by default, one witness answers from its own copy, which may lag)")
	a.identity.flags(flags)
	root.SetFlagErrorFunc(flagFault)
	for _, group := range commands(a) {
		root.AddGroup(&cobra.Group{ID: group.id, Title: group.title})
		for _, row := range group.commands {
			c := row.build(a, root.Use)
			c.GroupID = group.id
			root.AddCommand(c)
		}
	}
	root.SetHelpCommandGroupID(otherGroup)
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Short = "Show the help for a command"
	help.Example = "  witnessctl help fence off"
	_ = root.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{formatTable, formatJSON, formatYAML}, cobra.ShellCompDirectiveNoFileComp))
	return root
}

// check completes the global flags.
func (a *app) check() error {
	if !slices.Contains([]string{formatTable, formatJSON, formatYAML}, a.format) {
		return fmt.Errorf("--output must be table, json or yaml, not %q", a.format)
	}
	for i, s := range a.servers {
		s = strings.TrimRight(strings.TrimSpace(s), "/")
		if s != "" && !strings.Contains(s, "://") {
			if s = "http://" + s; a.identity.ca != "" {
				s = "https://" + strings.TrimPrefix(s, "http://")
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
		use: "completion bash|zsh|fish|powershell", args: cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs), flags: completion, short: "Print a shell completion script",
		example: "  source <(witnessctl completion bash)\n  witnessctl completion fish > ~/.config/fish/completions/witnessctl.fish",
	}
}

func completion(c *cobra.Command) action {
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

// readLine returns the next line of the input. There is one reader for all answers: it reads ahead.
func (a *app) readLine() (string, error) {
	if a.answers == nil {
		a.answers = bufio.NewReader(a.stdin)
	}
	return a.answers.ReadString('\n')
}

// line asks for one line; without a terminal it is the next of standard input.
func (a *app) line(question string, secret bool) (string, error) {
	fmt.Fprint(a.err, question)
	if f, ok := a.stdin.(*os.File); ok && secret && term.IsTerminal(int(f.Fd())) {
		raw, err := term.ReadPassword(int(f.Fd()))
		fmt.Fprintln(a.err)
		return string(raw), err
	}
	text, err := a.readLine()
	if text = strings.TrimRight(text, "\r\n"); text == "" && err != nil {
		return "", fmt.Errorf("cannot read an answer from standard input: %w", err)
	}
	return text, nil
}

// confirm asks a question on the terminal; anything but yes is no.
func (a *app) confirm(question string) bool {
	fmt.Fprintf(a.out, "%s [y/N] ", question)
	answer, _ := a.readLine()
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// say tells of progress where it does not get into the output.
func (a *app) say(format string, args ...any) { fmt.Fprintf(a.err, format+"\n", args...) }

// signs takes from the flags in whose name a command is. Whoever is known to the
// witnesses is named only if they say so: user and host of this machine add nothing.
func (a *app) signs(c *cobra.Command) {
	if c.Flags().Lookup("ticket") == nil {
		return
	}
	if known := a.identity.token != "" || a.identity.cert != ""; known && !c.Flags().Changed("by") {
		a.by = ""
	}
	line := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	a.who = &api.Attribution{By: line(a.by), Reason: line(a.reason), Ticket: line(a.ticket)}
}

// attribute puts it into a request. A command that cannot say in whose name it is would be
// a fault of ours, which a test finds; nobody's failover waits for that.
func (a *app) attribute(header http.Header) {
	if a.who == nil {
		return
	}
	for name, value := range map[string]string{api.HeaderBy: a.who.By, api.HeaderReason: a.who.Reason, api.HeaderTicket: a.who.Ticket} {
		if value != "" {
			header.Set(name, value)
		}
	}
}

// defaultBy returns user@host, or "" when neither is known.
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
