package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// timePerMiB is what a small and busy witness is given to read and check a configuration.
const timePerMiB = 10 * time.Second

// change says how a configuration is changed.
type change struct {
	yes   []string
	base  uint64
	dry   bool
	given *cobra.Command // the command itself
}

func (ch *change) flags(c *cobra.Command) {
	ch.given = c
	c.Flags().StringSliceVar(&ch.yes, "yes", nil, "confirm a disruptive change by naming each affected cluster or DNS zone")
	c.Flags().Uint64Var(&ch.base, "base-version", 0, "apply only if the configuration is still at this version, as printed by --dry-run")
	c.Flags().BoolVar(&ch.dry, "dry-run", false, "show each change and its effect, and change nothing")
}

// carriedOut is the command that does what a dry run has shown, and nothing else: another
// version of the configuration in between is refused.
func (ch *change) carriedOut(plan *adminapi.ConfigApplyResponse) string {
	words := append(strings.Fields(ch.given.CommandPath()), ch.given.Flags().Args()...)
	ch.given.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			switch {
			case f.Name == "dry-run" || f.Name == "yes" || f.Name == "base-version":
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
	for _, name := range host.UnconfirmedLosses(plan.Losses, nil) {
		words = append(words, "--yes", name)
	}
	words = append(words, "--base-version", strconv.FormatUint(plan.Version, 10))
	for i, w := range words {
		if w == "" || strings.ContainsAny(w, " \t\n'\"$`\\;&|<>()*?[]#~!{}") {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}

const confirmHelp = `Disruptive changes need confirmation. A change is disruptive if it removes the quorum
device vote, split-brain protection, fencing or DNS names of a running cluster or DNS
zone. To confirm such a change, type the name of the cluster or zone when prompted. In a
script, pass that name with --yes NAME.

A dry run (--dry-run) lists the changes and prints a command that applies them. That
command is refused if the configuration has changed since the dry run.
`

func (a *app) applyCommand() command {
	return command{
		use: "apply -f FILE", changes: recorded, flags: a.apply, short: "Create or update configuration from YAML files",
		long: `Apply the configuration in the given files and directories. Each item in the files, such
as a host or a cluster, completely replaces the existing item of the same name. Items that
are not in the files are kept, unless you pass --prune.

` + confirmHelp + `
All errors are reported at once, with file and line. If there is an error, nothing is
applied. You can edit and apply the output of "witnessctl config show". That output shows
each secret as asterisks. If you leave the asterisks in a device's entry, the stored secret
is kept, provided that the rest of the entry is unchanged.

` + exitHelp,
		example: `  witnessctl apply -f quorate.yaml --by anna --reason 'new replica'
  witnessctl apply -f common.yaml -f clusters/ --dry-run
  witnessctl apply -f everything/ --prune --yes demo`,
	}
}

func (a *app) apply(c *cobra.Command) action {
	var files []string
	var ch change
	var prune bool
	fileFlag(c, &files)
	ch.flags(c)
	c.Flags().BoolVar(&prune, "prune", false, "remove all items that are not in the files")
	c.SuggestFor = []string{"diff"}
	return func(ctx context.Context, _ []string) error {
		d, err := a.declaration(files)
		if err != nil {
			return err
		}
		raw, err := rendered(d)
		if err != nil {
			return err
		}
		method := http.MethodPatch
		if prune {
			method = http.MethodPut
		}
		return a.change(ctx, call{method: method, body: raw, kind: "application/yaml"}, ch, !slices.Contains(files, stdinName), d)
	}
}

// change asks for a change of the configuration, and for the names of what loses by it. ask says
// whether somebody can be asked; d has the places of what was sent, if it came from files.
func (a *app) change(ctx context.Context, c call, ch change, ask bool, d *manifest.Manifest) error {
	c.path, c.again = "/v1/config", true
	c.wait = api.ConfigOutcomeTimeout + time.Duration(len(c.body)>>20)*timePerMiB
	names := c.query
	send := func(dry bool) (*adminapi.ConfigApplyResponse, error) {
		q := query("by", a.by, "confirm", strings.Join(ch.yes, ","))
		maps.Copy(q, names)
		if ch.base != 0 {
			q.Set("base", strconv.FormatUint(ch.base, 10))
		}
		if dry {
			q.Set("dry_run", "1")
		}
		c.query = q
		var done adminapi.ConfigApplyResponse
		err := a.send(ctx, c, &done)
		return &done, inFiles(err, d, c.body)
	}
	done, err := send(ch.dry)
	told := false
	var refused *api.Error
	if errors.As(err, &refused) && refused.Rule == api.RuleConfigConfirm && ask && a.format == formatTable {
		plan, perr := send(true)
		if perr != nil {
			return perr
		}
		writePlan(shown(a.out), plan)
		told = true
		for _, name := range host.UnconfirmedLosses(plan.Losses, ch.yes) {
			if !a.askFor(name) {
				return fmt.Errorf("the change was not confirmed, so nothing was applied. To confirm without a prompt, pass --yes %s", name)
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
			fmt.Fprintf(w, "dry run: %s, nothing was applied\n", count(len(done.Changes), "change"))
			if len(done.Changes) > 0 {
				fmt.Fprintf(w, "to apply exactly these changes, run:\n  %s\n", ch.carriedOut(done))
			}
		case done.Applied:
			for _, c := range done.Changes {
				if !told {
					fmt.Fprintln(w, c)
				}
			}
			fmt.Fprintf(w, "applied: %s, configuration version %d\n", count(len(done.Changes), "change"), done.Version)
		default:
			fmt.Fprintf(w, "no changes: the configuration is still at version %d\n", done.Version)
		}
	})
}

// askFor asks somebody to type a name.
func (a *app) askFor(name string) bool {
	fmt.Fprintf(a.out, "Type %s to continue: ", name)
	answer, _ := a.readLine()
	if strings.TrimSpace(answer) == name {
		return true
	}
	fmt.Fprintln(a.out)
	return false
}

// writePlan shows each change with what it means, and what runs and loses something by it.
func writePlan(w io.Writer, plan *adminapi.ConfigApplyResponse) {
	for i, c := range plan.Changes {
		fmt.Fprintln(w, c)
		if i+1 == len(plan.Changes) || plan.Changes[i+1].Effect != c.Effect {
			fmt.Fprintf(w, "    %s\n", c.Effect)
		}
	}
	last := ""
	for _, l := range plan.Losses {
		if l.Name != last {
			fmt.Fprintf(w, "! %s %s is in use: %s. With this change, it would lose:\n", l.Kind, l.Name, l.CurrentState)
			last = l.Name
		}
		fmt.Fprintf(w, "    %-11s %s\n", l.What, l.Text)
	}
}

// inFiles gives faults that a witness found in what it was sent their places in the files.
func inFiles(err error, d *manifest.Manifest, sent []byte) error {
	var apiErr *api.Error
	if d != nil && errors.As(err, &apiErr) && len(apiErr.Errors) > 0 {
		apiErr.Errors = d.LocateErrors(apiErr.Errors, sent)
		apiErr.Message = "nothing was applied: " + apiErr.Errors.Error()
	}
	return err
}

// rendered is what files declare, as a witness takes it.
func rendered(d *manifest.Manifest) ([]byte, error) {
	if faults := d.ValidateStandalone(offline()); len(faults) > 0 {
		return nil, invalid(faults)
	}
	return manifest.Render(d.Config)
}

func invalid(faults api.ConfigErrors) *api.Error {
	return &api.Error{Code: api.CodeInvalid, Message: faults.Error(), Errors: faults}
}

func (a *app) configCommand() command {
	return command{
		use: "config", short: "Show, validate and remove configuration",
		example: "  witnessctl config show\n  witnessctl config validate -f quorate.yaml",
		sub: []command{
			{
				use: "show", run: a.printConfig, short: "Print the current configuration as YAML, with secrets masked",
				example: "  witnessctl config show > quorate.yaml\n  witnessctl config show -o json",
			},
			a.validateCommand(),
			schemaCommand(),
			{
				use: "remove KIND/NAME...", args: cobra.MinimumNArgs(1), changes: recorded, flags: a.removeConfig, short: "Remove items from the configuration by name",
				long: `Remove items from the configuration. Name each item as KIND/NAME, where KIND is one of:
` + strings.Join(manifest.ObjectKinds(), ", ") + `.
If other items refer to an item, you must remove them in the same command.

` + confirmHelp + "\n" + exitHelp,
				example: "  witnessctl config remove host/db4 device/bmc4\n  witnessctl config remove zone/db.example.org --yes db.example.org",
			},
		},
	}
}

func (a *app) printConfig(ctx context.Context, _ []string) error {
	body, err := a.config(ctx)
	if err != nil {
		return err
	}
	raw, err := manifest.Render(&body.Config)
	if err != nil {
		return err
	}
	return a.print(body, func(w io.Writer) { fmt.Fprintf(w, "# version %d\n%s", body.Version, raw) })
}

func (a *app) config(ctx context.Context) (*adminapi.ConfigBody, error) {
	return fetch[adminapi.ConfigBody](ctx, a, "/v1/config")
}

// patch declares some things, unless the configuration has changed since the version base.
func (a *app) patch(ctx context.Context, cfg *witness.Config, base uint64, q url.Values) (version uint64, err error) {
	raw, err := manifest.Render(cfg)
	if err != nil {
		return 0, err
	}
	q.Set("base", strconv.FormatUint(base, 10))
	var done adminapi.ConfigApplyResponse
	err = a.send(ctx, call{method: http.MethodPatch, path: "/v1/config", query: q, body: raw, kind: "application/yaml", again: true}, &done)
	return done.Version, err
}

func (a *app) removeConfig(c *cobra.Command) action {
	var ch change
	ch.flags(c)
	return func(ctx context.Context, args []string) error {
		return a.remove(ctx, args, ch)
	}
}

func (a *app) remove(ctx context.Context, names []string, ch change) error {
	return a.change(ctx, call{method: http.MethodDelete, query: url.Values{"name": {strings.Join(names, ",")}}}, ch, true, nil)
}
