package cli

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone/view"
)

const stdinName = "-"

// fileFlag is the -f of the commands that take a configuration.
func fileFlag(c *cobra.Command, files *[]string) {
	c.Flags().StringArrayVarP(files, "file", "f", nil, "YAML or JSON file, directory of such files, or - for standard input (can be repeated)")
	_ = c.MarkFlagRequired("file")
}

// readFile returns the content of a file and the name to show for it.
func (a *app) readFile(file string) (raw []byte, name string, err error) {
	if file == stdinName {
		raw, err = io.ReadAll(io.LimitReader(a.stdin, manifest.MaxBytes+1))
		return raw, "stdin", err
	}
	raw, err = os.ReadFile(file)
	return raw, file, err
}

// shownName is a file as people call it.
func shownName(file string) string {
	if file == stdinName {
		return "stdin"
	}
	return file
}

// declaration reads files and folders that are taken together.
func (a *app) declaration(files []string) (*manifest.Manifest, error) {
	var sources []manifest.Source
	for _, file := range files {
		found := []string{file}
		if info, err := os.Stat(file); file != stdinName && err == nil && info.IsDir() {
			if found, err = inFolder(file); err != nil {
				return nil, err
			}
		}
		for _, f := range found {
			raw, name, err := a.readFile(f)
			if err != nil {
				return nil, err
			}
			sources = append(sources, manifest.Source{Name: name, Raw: raw})
		}
	}
	return manifest.Read(sources...), nil
}

// inFolder returns the configuration files in a folder and those below it, in order.
func inFolder(folder string) ([]string, error) {
	var found []string
	err := filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		hidden := path != folder && strings.HasPrefix(d.Name(), ".")
		switch {
		case err != nil:
			return err
		case hidden && d.IsDir():
			return filepath.SkipDir
		case !hidden && !d.IsDir() && slices.Contains([]string{".yaml", ".yml", ".json"}, filepath.Ext(path)):
			found = append(found, path)
		}
		return nil
	})
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("the directory %s contains no .yaml, .yml or .json file", folder)
	}
	return found, err
}

// offline are the checks that need no witness.
func offline() manifest.Checks { return drivers.ManifestChecks(drivers.ValidateOffline) }

func (a *app) validateCommand() command {
	return command{
		use: "validate -f FILE", flags: a.validate, short: "Check configuration files for errors without applying them",
		long: `Check the syntax of configuration files, the settings of fence devices and DNS providers,
and the DNS records. All errors are printed as file:line: message. By default, no witness
is contacted, and the files must contain the whole configuration.

With --online, a witness also checks the files against the current configuration and the
running clusters. The witness queries the fence devices without powering anything on or
off. It reports an error if a configured PDU outlet does not exist, or if a device's model
or machine identity differs from the configuration. The witness also connects to the alert
receivers without sending a message. To send a test message, use "witnessctl alert test".

The command warns if a single failure would make it impossible to fence a host. It also
warns about DNS records that point to a nonexistent name. Warnings do not prevent an apply.`,
		example: "  witnessctl config validate -f quorate.yaml\n  witnessctl config validate -f common.yaml -f clusters/ --online",
	}
}

func (a *app) validate(c *cobra.Command) action {
	var files []string
	var online bool
	fileFlag(c, &files)
	c.Flags().BoolVar(&online, "online", false, "also check against the current configuration, and test fence devices, receivers and health checks")
	return func(ctx context.Context, _ []string) error {
		d, err := a.declaration(files)
		if err != nil {
			return err
		}
		checked := adminapi.ConfigCheckResponse{Valid: true, Errors: api.ConfigErrors{}, Changes: []manifest.Change{}, Losses: []host.Loss{}}
		left := "Use --online to also check it against the current configuration and the running clusters."
		if online {
			left = "The witnesses would accept this configuration."
			err = a.ask(ctx, d, &checked)
		} else {
			err = alone(d)
			checked.Warnings = d.Warnings(&witness.Config{}, (*witness.Config).Warnings, view.Warnings)
		}
		if err != nil {
			return err
		}
		return a.print(checked, func(w io.Writer) {
			fmt.Fprintf(w, "%s is valid. %s\n", strings.Join(each(files, shownName), ", "), left)
			for _, f := range checked.Warnings {
				fmt.Fprintf(w, "warning: %s\n", f)
			}
			for _, name := range host.UnconfirmedLosses(checked.Losses, nil) {
				fmt.Fprintf(w, "warning: this change is disruptive for %s, which is in use. To see the effects, run `witnessctl apply --dry-run`\n", name)
			}
		})
	}
}

// alone looks at files as the whole configuration.
func alone(d *manifest.Manifest) error {
	_, faults := d.Validate(nil, offline())
	if len(faults) == 0 {
		return nil
	}
	err := invalid(faults)
	if slices.ContainsFunc(faults, func(f api.ConfigError) bool { return f.Missing != "" }) {
		err.Explain = "The files refer to items that they do not define. If other files define these items, pass all files together. " +
			"If the items are already configured on the witnesses, add --online."
	}
	return err
}

// devicesTime is longer than a witness needs to ask all devices, receivers and checks, or to give up on them.
const devicesTime = 40 * time.Second

// ask lets a witness look at files beside what is declared there.
func (a *app) ask(ctx context.Context, d *manifest.Manifest, checked *adminapi.ConfigCheckResponse) error {
	raw, err := rendered(d)
	if err != nil {
		return err
	}
	look := call{
		method: http.MethodPost, path: "/v1/config/validate", query: url.Values{"devices": {"true"}, "receivers": {"true"}}, body: raw, kind: "application/yaml",
		wait: devicesTime, again: true, harmless: true,
	}
	if err := a.send(ctx, look, checked); err != nil {
		return inFiles(err, d, raw)
	}
	checked.Errors, checked.Warnings = d.LocateErrors(checked.Errors, raw), d.LocateErrors(checked.Warnings, raw)
	if !checked.Valid {
		return &api.Error{Meta: checked.Meta, Code: api.CodeInvalid, Message: checked.Errors.Error(), Errors: checked.Errors}
	}
	return nil
}
