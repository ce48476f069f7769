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

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// timePerMiB is the additional time that a small, busy witness gets to read and validate each MiB
// of a configuration.
const timePerMiB = 10 * time.Second

// changeOptions holds the flags of a command that changes the configuration.
type changeOptions struct {
	// confirmed names the objects, such as clusters, for which a disruptive change is confirmed.
	confirmed []string
	// baseVersion, if not 0, is the configuration version that must still be current.
	baseVersion uint64
	dryRun      bool
	// cmd is the running command, from which formatApplyCommand rebuilds the command line.
	cmd *cobra.Command
}

func (ch *changeOptions) addFlags(c *cobra.Command) {
	ch.cmd = c
	c.Flags().StringSliceVar(&ch.confirmed, "yes", nil,
		"confirm a disruptive change without a prompt. The value is the name of the affected cluster, DNS zone, DNS "+
			"pool or external DNS record")
	c.Flags().Uint64Var(&ch.baseVersion, "base-version", 0,
		"apply only if the configuration is still at the given version. Use the version that an earlier --dry-run "+
			"printed")
	c.Flags().BoolVar(&ch.dryRun, "dry-run", false, "show each change and its effect without applying it")
}

// formatApplyCommand returns a shell command that applies exactly what a dry run has shown. It
// repeats the current command line without --dry-run, confirms the disruptive changes, and adds
// --base-version. The command is therefore refused if the configuration changes in between.
func (ch *changeOptions) formatApplyCommand(plan *adminapi.ConfigApplyResponse) string {
	words := append(strings.Fields(ch.cmd.CommandPath()), ch.cmd.Flags().Args()...)
	ch.cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			switch {
			case f.Name == "dry-run" || f.Name == "yes" || f.Name == "base-version":
			case f.Value.Type() == "bool" && v == "true":
				words = append(words, "--"+f.Name)
			case f.Value.Type() == "bool": // A false flag is omitted.
			case f.Shorthand != "":
				words = append(words, "-"+f.Shorthand, v)
			default:
				words = append(words, "--"+f.Name, v)
			}
		}
	})
	// The losses are what the change would take away from running clusters and zones. Each affected
	// name must be confirmed.
	for _, name := range host.UnconfirmedLosses(plan.Losses, nil) {
		words = append(words, "--yes", name)
	}
	words = append(words, "--base-version", strconv.FormatUint(plan.Version, 10))
	return escape.Shell(words...)
}

const confirmHelp = `Disruptive changes need confirmation. A change is disruptive if it does any of these:

- The change removes a cluster that is in use, or a member that is connected to the
  witnesses.
- The change turns off fencing for a cluster that is in use, or leaves one of the cluster's hosts
  with fewer ways to be fenced (fencing levels).
- The change makes the name of a running Patroni cluster in Quorate differ from Patroni's
  "scope" setting. Patroni would then lose access to its etcd keys.
- The change removes or changes the DNS name of a cluster or pool that is in use.
- The change removes static DNS records.
- The change removes a DNS zone that has records or is signed with DNSSEC.
- The change removes an external record (a record at a DNS provider) that points to an address.

To confirm, type the name of each affected cluster, zone, pool or external record when
prompted. In a script, pass each name with --yes NAME.

A dry run (--dry-run) lists the changes and prints the command that you can run to apply
them. The printed command is refused if the configuration has changed since the dry run.

If change review is enabled, you may need to give a ticket number with --ticket. The change
may also have to wait for a second user's approval (exit code 3).
See "witnessctl change --help".
`

func (a *app) applyCommand() command {
	return command{
		use:     "apply -f FILE",
		changes: reasonOptional,
		flags:   a.applyConfig,
		short:   "Create or update configuration from YAML files",
		long: `Apply the configuration in the given files and directories. Each object in the files, such
as a host or a cluster, completely replaces the existing object of the same name. Objects
that are not in the files are kept, unless you pass --prune.

` + confirmHelp + `
All errors are reported at once, with file and line. If there is an error, nothing is
applied. You can edit and apply the output of "witnessctl config show", which masks
secrets with asterisks. To keep a device's stored secret, leave the asterisks in place. If
you change any other setting of that device, you must enter the secret again.

` + exitHelp,
		example: `  witnessctl apply -f quorate.yaml --by anna --reason 'new replica'
  witnessctl apply -f common.yaml -f clusters/ --dry-run
  witnessctl apply -f everything/ --prune --yes demo
  witnessctl apply -f quorate.yaml --ticket CHG-1042
  witnessctl apply -f quorate.yaml --emergency --reason 'the BMC was replaced'`,
	}
}

// applyConfig defines the flags of `witnessctl apply` and returns its action, which reads the
// files, validates them and sends them to the witnesses. With --prune, the files replace the whole
// configuration.
func (a *app) applyConfig(c *cobra.Command) action {
	var files []string
	var options changeOptions
	var prune bool
	addFileFlag(c, &files)
	options.addFlags(c)
	a.addEmergencyFlag(c)
	c.Flags().BoolVar(&prune, "prune", false, "remove all configured objects that the files do not define")
	c.SuggestFor = []string{"diff"}
	return func(ctx context.Context, _ []string) error {
		source, err := a.readManifest(files)
		if err != nil {
			return err
		}
		raw, err := validateAndRender(source)
		if err != nil {
			return err
		}
		method := http.MethodPatch
		if prune {
			method = http.MethodPut
		}
		// Standard input cannot supply both the configuration and the answer to a prompt.
		canPrompt := !slices.Contains(files, stdinName)
		return a.changeConfig(ctx, apiCall{method: method, body: raw, contentType: "application/yaml"}, options,
			canPrompt, source)
	}
}

// changeConfig sends a configuration change to the witnesses and prints the result.
//
// The witnesses refuse a disruptive change until each affected cluster or zone is confirmed by
// name. If canPrompt is set, the function then shows the change, prompts for the names, and sends
// the change again. source, if not nil, maps errors to positions in the files.
func (a *app) changeConfig(
	ctx context.Context, request apiCall, options changeOptions, canPrompt bool, source *manifest.Manifest,
) error {
	request.path = "/v1/config"
	request.isRepeatable = true
	request.wait = api.ConfigOutcomeTimeout + time.Duration(len(request.body)>>20)*timePerMiB
	params := request.query
	send := func(dry bool) (*adminapi.ConfigApplyResponse, error) {
		q := buildQuery("by", a.by, "confirm", strings.Join(options.confirmed, ","))
		maps.Copy(q, params)
		a.markEmergency(q)
		if options.baseVersion != 0 {
			q.Set("base", strconv.FormatUint(options.baseVersion, 10))
		}
		if dry {
			q.Set("dry_run", "1")
		}
		request.query = q
		var result adminapi.ConfigApplyResponse
		err := a.send(ctx, request, &result)
		return &result, locateErrorsInFiles(err, source, request.body)
	}
	result, err := send(options.dryRun)
	changesShown := false
	var refused *api.Error
	needsConfirmation := errors.As(err, &refused) && refused.Rule == api.RuleConfigConfirm
	if needsConfirmation && canPrompt && a.format == formatTable {
		plan, planErr := send(true)
		if planErr != nil {
			return planErr
		}
		writeConfigChanges(newEscapingWriter(a.out), plan)
		changesShown = true
		for _, name := range host.UnconfirmedLosses(plan.Losses, options.confirmed) {
			if !a.confirmByName(name) {
				return fmt.Errorf("the change was not confirmed, so nothing was applied. "+
					"To confirm without a prompt, pass --yes %s", name)
			}
			options.confirmed = append(options.confirmed, name)
		}
		// Pinning the version ensures that only the change that was shown is applied.
		options.baseVersion = cmp.Or(options.baseVersion, plan.Version)
		result, err = send(false)
	}
	if err != nil {
		return err
	}
	if err := a.print(result, func(w io.Writer) { options.writeResult(w, result, changesShown) }); err != nil {
		return err
	}
	return pendingChangeError(result)
}

// writeResult prints the outcome of a configuration change or of its dry run. The list of applied
// changes is omitted if it has already been shown for confirmation.
func (ch *changeOptions) writeResult(w io.Writer, result *adminapi.ConfigApplyResponse, changesShown bool) {
	switch {
	case ch.dryRun:
		writeConfigChanges(w, result)
		writeRequirements(w, result.Requirements)
		fmt.Fprintf(w, "dry run: %s, nothing was applied\n", formatCount(len(result.Changes), "change"))
		if len(result.Changes) > 0 {
			fmt.Fprintf(w, "to apply exactly these changes, run:\n  %s\n", ch.formatApplyCommand(result))
		}
	case result.Applied, result.Pending != 0:
		if !changesShown {
			for _, c := range result.Changes {
				fmt.Fprintln(w, c)
			}
		}
		writeCommitOutcome(w, result)
	default:
		fmt.Fprintf(w, "no changes: the configuration is still at version %d\n", result.Version)
	}
}

// writeCommitOutcome prints whether a change was applied or waits for approval.
func writeCommitOutcome(w io.Writer, result *adminapi.ConfigApplyResponse) {
	count := formatCount(len(result.Changes), "change")
	if result.Pending != 0 {
		writeFreezes(w, result.Requirements)
		fmt.Fprintf(w, "submitted for approval: %s, change ID %d\n", count, result.Pending)
		return
	}
	fmt.Fprintf(w, "applied: %s, configuration version %d\n", count, result.Version)
	if result.Unreviewed != 0 {
		fmt.Fprintf(w, "a second user must review this emergency change:\n"+
			"  witnessctl change review %d --reason TEXT\n", result.Unreviewed)
	}
}

// confirmByName prompts the operator to type a name, and reports whether the answer matches.
func (a *app) confirmByName(name string) bool {
	fmt.Fprintf(a.out, "Type %s to continue: ", name)
	answer, _ := a.readLine()
	if strings.TrimSpace(answer) == name {
		return true
	}
	fmt.Fprintln(a.out)
	return false
}

// writeConfigChanges prints each configuration change with its effect. It then lists what running
// clusters and zones would lose, such as fencing or DNS names, and the effect on the risks.
func writeConfigChanges(w io.Writer, plan *adminapi.ConfigApplyResponse) {
	for i, c := range plan.Changes {
		fmt.Fprintln(w, c)
		if i+1 == len(plan.Changes) || plan.Changes[i+1].Effect != c.Effect {
			fmt.Fprintf(w, "    %s\n", c.Effect)
		}
	}
	last := ""
	for _, l := range plan.Losses {
		if l.Name != last {
			writeLinesf(w, "! %s %s is in use: %s. If you apply this change:\n", l.Kind, l.Name, l.CurrentState)
			last = l.Name
		}
		fmt.Fprintf(w, "    - %s\n", l.Text)
	}
	writeRiskChange(w, plan.Risks)
}

// locateErrorsInFiles returns err. If err has configuration errors that a witness found in the
// document sent, it first maps them to the files and lines of source. source may be nil.
func locateErrorsInFiles(err error, source *manifest.Manifest, sent []byte) error {
	var apiErr *api.Error
	if source != nil && errors.As(err, &apiErr) && len(apiErr.Errors) > 0 {
		apiErr.Errors = source.LocateErrors(apiErr.Errors, sent)
		apiErr.Message = "nothing was applied: " + apiErr.Errors.Error()
	}
	return err
}

// validateAndRender runs the checks that do not depend on the rest of the configuration, and
// renders the files as one YAML document for a witness.
func validateAndRender(source *manifest.Manifest) ([]byte, error) {
	if errs := source.ValidateStandalone(offlineChecks()); len(errs) > 0 {
		return nil, invalidConfigError(errs)
	}
	return manifest.Render(source.Config)
}

// invalidConfigError wraps configuration errors in the API error that a witness would return for
// them.
func invalidConfigError(errs api.ConfigErrors) *api.Error {
	return &api.Error{Code: api.CodeInvalid, Message: errs.Error(), Errors: errs}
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
				use:     "remove KIND/NAME...",
				args:    cobra.MinimumNArgs(1),
				changes: reasonOptional,
				flags:   a.removeConfig,
				short:   "Remove hosts, clusters or other objects from the configuration by name",
				long: `Remove objects from the configuration. Name each object as KIND/NAME, where KIND is one of:
` + strings.Join(wrapText(strings.Join(manifest.ObjectKinds(), ", "), 90), "\n") + `.

If other objects refer to an object that you remove, you must remove them in the same command.

` + confirmHelp + "\n" + exitHelp,
				example: "  witnessctl config remove host/db4 device/bmc4\n" +
					"  witnessctl config remove zone/db.example.org --yes db.example.org",
			},
		},
	}
}

// printConfig runs `config show`, which prints the current configuration as YAML.
func (a *app) printConfig(ctx context.Context, _ []string) error {
	body, err := a.fetchConfig(ctx)
	if err != nil {
		return err
	}
	raw, err := manifest.Render(&body.Config)
	if err != nil {
		return err
	}
	return a.print(body, func(w io.Writer) {
		startDocument(w)
		fmt.Fprintf(w, "# version %d\n%s", body.Version, raw)
	})
}

// fetchConfig returns the current configuration and its version.
func (a *app) fetchConfig(ctx context.Context) (*adminapi.ConfigBody, error) {
	return fetchJSON[adminapi.ConfigBody](ctx, a, "/v1/config")
}

// patchConfig creates or replaces the objects in cfg, and returns the new configuration version.
// The witnesses refuse the change if the configuration is no longer at the version base. A change
// that waits for approval is an error, because the caller's next steps depend on the change.
func (a *app) patchConfig(
	ctx context.Context, cfg *witness.Config, base uint64, q url.Values,
) (version uint64, err error) {
	raw, err := manifest.Render(cfg)
	if err != nil {
		return 0, err
	}
	q.Set("base", strconv.FormatUint(base, 10))
	a.markEmergency(q)
	var done adminapi.ConfigApplyResponse
	err = a.send(ctx,
		apiCall{
			method:       http.MethodPatch,
			path:         "/v1/config",
			query:        q,
			body:         raw,
			contentType:  "application/yaml",
			isRepeatable: true,
		}, &done)
	if err == nil && done.Pending != 0 {
		err = fmt.Errorf("%w. After the approval, run this command again", pendingChangeError(&done))
	}
	return done.Version, err
}

// removeConfig defines the flags of `config remove` and returns its action.
func (a *app) removeConfig(c *cobra.Command) action {
	var options changeOptions
	options.addFlags(c)
	a.addEmergencyFlag(c)
	return func(ctx context.Context, args []string) error {
		return a.removeObjects(ctx, args, options)
	}
}

// removeObjects removes objects from the configuration. Each name has the form KIND/NAME.
func (a *app) removeObjects(ctx context.Context, names []string, options changeOptions) error {
	return a.changeConfig(ctx,
		apiCall{method: http.MethodDelete, query: url.Values{"name": {strings.Join(names, ",")}}}, options, true, nil)
}
