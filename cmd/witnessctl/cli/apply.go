package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"quorate/witness"
	"quorate/witness/httpapi"
	"quorate/witness/manifest"
)

// timePerMiB is what a small and busy witness is given to read and check a configuration.
const timePerMiB = 10 * time.Second

// change says how a configuration is changed, and in whose name.
type change struct {
	by, reason string
	yes        []string
	base       uint64
	dry        bool
	given      *cobra.Command // the command itself
}

func (ch *change) flags(c *cobra.Command) {
	ch.given = c
	c.Flags().StringVar(&ch.by, "by", defaultBy(), "who applies it, for the record")
	c.Flags().StringVar(&ch.reason, "reason", "", "why, for the record")
	c.Flags().StringSliceVar(&ch.yes, "yes", nil, "names of what runs and loses something by it: instead of being asked")
	c.Flags().Uint64Var(&ch.base, "base", 0, "the version that this is based on, or that the plan showed; refuse if another one holds")
	c.Flags().BoolVar(&ch.dry, "dry-run", false, "show the plan: each change and what it means; change nothing")
}

// carriedOut is the command that does what a dry run has shown, and nothing else: another
// version of the configuration in between is refused.
func (ch *change) carriedOut(plan *httpapi.Applied) string {
	words := append(strings.Fields(ch.given.CommandPath()), ch.given.Flags().Args()...)
	ch.given.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			switch {
			case f.Name == "dry-run" || f.Name == "yes" || f.Name == "base":
			case f.Value.Type() == "bool" && v == "true":
				words = append(words, "--"+f.Name)
			case f.Value.Type() == "bool": // false, as if it was not given
			case f.Shorthand != "":
				words = append(words, "-"+f.Shorthand, v)
			default:
				words = append(words, "--"+f.Name, v)
			}
		}
	})
	for _, name := range witness.Unconfirmed(plan.Losses, nil) {
		words = append(words, "--yes", name)
	}
	words = append(words, "--base", strconv.FormatUint(plan.Version, 10))
	for i, w := range words {
		if w == "" || strings.ContainsAny(w, " \t\n'\"$`\\;&|<>()*?[]#~!{}") {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

const confirmHelp = `What would take the vote, the protection or the names from something that runs now
is shown first, and you are asked for its name; without a terminal --yes NAME says it.
--dry-run prints the command that does what it has shown, and nothing else.
`

func applyCommand(a *app) *cobra.Command {
	var files []string
	var ch change
	var prune bool
	c := &cobra.Command{
		Use: "apply -f FILE", Short: "Declare what stands in files; everything else stays", Args: cobra.NoArgs,
		SuggestFor: []string{"diff"},
		Long: `apply declares what stands in files and folders. What has the name of something that
is declared already takes its place as a whole; what no file names stays as it is. With
--prune the files are the whole configuration, and what they do not name is taken away.

` + confirmHelp + `
All faults are reported at once, with file and line, and then nothing is applied. A
masked secret (********) of an unchanged device keeps its value, so what config prints
can be edited and applied.

` + exitHelp,
		Example: `  witnessctl apply -f quorate.yaml --by anna --reason 'new replica'
  witnessctl apply -f common.yaml -f clusters/ --dry-run
  witnessctl apply -f everything/ --prune --yes demo`,
		RunE: func(c *cobra.Command, _ []string) error {
			d, err := a.declaration(files)
			if err != nil {
				return err
			}
			if faults := d.Own(offline()); len(faults) > 0 {
				return invalid(faults)
			}
			raw, err := manifest.Render(d.Config)
			if err != nil {
				return err
			}
			method := http.MethodPatch
			if prune {
				method = http.MethodPut
			}
			return a.change(c.Context(), call{method: method, body: raw, kind: "application/yaml"}, ch, !slices.Contains(files, stdinName), d)
		},
	}
	fileFlag(c, &files)
	ch.flags(c)
	c.Flags().BoolVar(&prune, "prune", false, "take away what the files do not name")
	return c
}

// change asks for a change of the configuration, and for the names of what loses by it. ask says
// whether somebody can be asked; d has the places of what was sent, if it came from files.
func (a *app) change(ctx context.Context, c call, ch change, ask bool, d *manifest.Declared) error {
	c.path, c.again = "/v1/config", true
	c.wait = httpapi.OutcomeTime + time.Duration(len(c.body)>>20)*timePerMiB
	names := c.query
	var send func(dry bool) (*httpapi.Applied, error)
	send = func(dry bool) (*httpapi.Applied, error) {
		q := url.Values{"by": {ch.by}}
		for k, v := range names {
			q[k] = v
		}
		if len(ch.yes) > 0 {
			q.Set("confirm", strings.Join(ch.yes, ","))
		}
		if ch.base != 0 {
			q.Set("base", strconv.FormatUint(ch.base, 10))
		}
		if dry {
			q.Set("dry_run", "1")
		}
		c.query = q
		var done httpapi.Applied
		err := a.send(ctx, c, &done)
		var unknown *httpapi.Error
		if c.method == http.MethodPatch && d != nil && errors.As(err, &unknown) && unknown.Code == witness.CodeNotFound {
			if c.body, ch.base, err = a.whole(ctx, d, ch.base); err != nil {
				return nil, err
			}
			c.method = http.MethodPut
			return send(dry)
		}
		return &done, inFiles(err, d, c.body)
	}
	done, err := send(ch.dry)
	told := false
	var refused *httpapi.Error
	if errors.As(err, &refused) && refused.Rule == witness.RuleConfirm && ask && a.format == formatTable {
		plan, perr := send(true)
		if perr != nil {
			return perr
		}
		writePlan(shown(a.out), plan)
		told = true
		for _, name := range witness.Unconfirmed(plan.Losses, ch.yes) {
			if !a.askFor(name) {
				return fmt.Errorf("nothing is applied: say --yes %s where nobody can be asked", name)
			}
			ch.yes = append(ch.yes, name)
		}
		ch.base = cmp.Or(ch.base, plan.Version) // what was shown is what is done
		done, err = send(false)
	}
	if err != nil {
		return err
	}
	return a.print(done, func(w io.Writer) {
		switch {
		case ch.dry:
			writePlan(w, done)
			fmt.Fprintf(w, "dry run: %s, nothing is applied\n", count(len(done.Changes), "change"))
			if len(done.Changes) > 0 {
				fmt.Fprintf(w, "to apply just this:\n  %s\n", ch.carriedOut(done))
			}
		case done.Applied:
			for _, c := range done.Changes {
				if !told {
					fmt.Fprintln(w, c)
				}
			}
			fmt.Fprintf(w, "applied: %s, configuration version %d\n", count(len(done.Changes), "change"), done.Version)
		default:
			fmt.Fprintf(w, "no differences: configuration version %d stays\n", done.Version)
		}
	})
}

// whole returns the whole configuration with what is declared in its place, and the version that it
// is based on: witnesses of version 0.1.0, which are among others during an upgrade, take nothing less.
func (a *app) whole(ctx context.Context, d *manifest.Declared, base uint64) ([]byte, uint64, error) {
	now, err := a.config(ctx)
	if err != nil {
		return nil, 0, err
	}
	all, faults := d.Over(&now.Config, offline())
	if len(faults) > 0 {
		return nil, 0, invalid(faults)
	}
	raw, err := manifest.Render(all)
	return raw, cmp.Or(base, now.Version), err
}

// askFor asks somebody to type a name. There is one reader for all answers: it reads ahead.
func (a *app) askFor(name string) bool {
	fmt.Fprintf(a.out, "type %s to go on: ", name)
	if a.answers == nil {
		a.answers = bufio.NewReader(a.stdin)
	}
	answer, _ := a.answers.ReadString('\n')
	if strings.TrimSpace(answer) == name {
		return true
	}
	fmt.Fprintln(a.out)
	return false
}

// writePlan shows each change with what it means, and what runs and loses something by it.
func writePlan(w io.Writer, plan *httpapi.Applied) {
	for i, c := range plan.Changes {
		fmt.Fprintln(w, c)
		if i+1 == len(plan.Changes) || plan.Changes[i+1].Means != c.Means {
			fmt.Fprintf(w, "    %s\n", c.Means)
		}
	}
	last := ""
	for _, l := range plan.Losses {
		if l.Name != last {
			fmt.Fprintf(w, "! %s %s runs: %s. It loses\n", l.Kind, l.Name, l.Now)
			last = l.Name
		}
		fmt.Fprintf(w, "    %-11s %s\n", l.What, l.Text)
	}
}

// inFiles gives faults that a witness found in what it was sent their places in the files.
func inFiles(err error, d *manifest.Declared, sent []byte) error {
	var api *httpapi.Error
	if d != nil && errors.As(err, &api) && len(api.Faults) > 0 {
		api.Faults = d.Relocate(api.Faults, sent)
		api.Message = "nothing is applied: " + api.Faults.Error()
	}
	return err
}

func invalid(faults manifest.Faults) error {
	return &httpapi.Error{Code: witness.CodeInvalid, Message: faults.Error(), Faults: faults}
}

func configCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "config", Short: "Print the configuration as YAML, secrets masked", Args: cobra.NoArgs,
		Example: "  witnessctl config > quorate.yaml\n  witnessctl config -o json",
		RunE: func(c *cobra.Command, _ []string) error {
			body, err := a.config(c.Context())
			if err != nil {
				return err
			}
			raw, err := manifest.Render(&body.Config)
			if err != nil {
				return err
			}
			return a.print(body, func(w io.Writer) {
				fmt.Fprintf(w, "# version %d\n%s", body.Version, raw)
			})
		},
	}
	c.AddCommand(configRemoveCommand(a))
	return c
}

// configBody is the configuration that holds.
type configBody struct {
	httpapi.Meta
	Version uint64         `json:"version"`
	Config  witness.Config `json:"config"`
}

func (a *app) config(ctx context.Context) (*configBody, error) {
	var body configBody
	err := a.get(ctx, "/v1/config", nil, &body)
	return &body, err
}
