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
	c.Flags().StringArrayVarP(files, "file", "f", nil, "a file, YAML or JSON, or a folder of them; several are taken together; - reads standard input")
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
func (a *app) declaration(files []string) (*manifest.Declared, error) {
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
		err = fmt.Errorf("%s has no file that ends in .yaml, .yml or .json", folder)
	}
	return found, err
}

// offline are the checks that need no witness.
func offline() manifest.Checks { return drivers.Checks(drivers.Offline) }

func (a *app) validateCommand() command {
	return command{
		use: "validate -f FILE", flags: a.validate, short: "Every fault of a configuration, with file and line",
		long: `validate reads files and prints all their faults as file:line: message: their form, the
settings of fence devices and DNS providers, records of zones. It needs no witness, and
takes the files for the whole configuration. With --online a witness looks as well:
whether it fits what is declared already and what runs there, and whether the fence
devices are what they are declared to be. It asks them and switches nothing: an outlet
that does not exist, another model or another machine is a fault, with what was found.
Receivers of alerts are tried as far as that tells nobody anything; "alert test" goes further.

Warnings tell what a single failure would take from the fencing of a host, and which DNS
records lead to a name that does not exist; they keep nothing from being applied.`,
		example: "  witnessctl validate -f quorate.yaml\n  witnessctl validate -f common.yaml -f clusters/ --online",
	}
}

func (a *app) validate(c *cobra.Command) action {
	var files []string
	var online bool
	fileFlag(c, &files)
	c.Flags().BoolVar(&online, "online", false, "let a witness check it too, with what is declared there, the fence devices, the receivers and the checks")
	return func(ctx context.Context, _ []string) error {
		d, err := a.declaration(files)
		if err != nil {
			return err
		}
		checked := adminapi.Checked{Valid: true, Faults: api.ConfigErrors{}, Changes: []manifest.Change{}, Losses: []host.Loss{}}
		left := "left to --online: whether it fits what is declared already and what runs there"
		if online {
			left = "the witnesses would take it"
			err = a.ask(ctx, d, &checked)
		} else {
			err = alone(d)
			checked.Warnings = d.Warnings(&witness.Config{}, (*witness.Config).Warnings, view.Warnings)
		}
		if err != nil {
			return err
		}
		return a.print(checked, func(w io.Writer) {
			fmt.Fprintf(w, "%s is valid; %s\n", strings.Join(each(files, shownName), ", "), left)
			for _, f := range checked.Warnings {
				fmt.Fprintf(w, "warning: %s\n", f)
			}
			for _, name := range host.Unconfirmed(checked.Losses, nil) {
				fmt.Fprintf(w, "warning: %s runs and loses something by it: see `witnessctl apply --dry-run`\n", name)
			}
		})
	}
}

// alone looks at files as the whole configuration.
func alone(d *manifest.Declared) error {
	_, faults := d.Check(nil, offline())
	if len(faults) == 0 {
		return nil
	}
	err := invalid(faults)
	if slices.ContainsFunc(faults, func(f api.ConfigError) bool { return f.Missing != "" }) {
		err.Explain = "what is not declared in these files may be in others, or on the witnesses already: name all files, or add --online"
	}
	return err
}

// devicesTime is longer than a witness needs to ask all devices, receivers and checks, or to give up on them.
const devicesTime = 40 * time.Second

// ask lets a witness look at files beside what is declared there.
func (a *app) ask(ctx context.Context, d *manifest.Declared, checked *adminapi.Checked) error {
	raw, err := rendered(d)
	if err != nil {
		return err
	}
	look := call{
		method: http.MethodPost, path: "/v1/config/validate", query: url.Values{"devices": {"true"}, "receivers": {"true"}}, body: raw, kind: "application/yaml",
		wait: devicesTime, again: true,
	}
	if err := a.send(ctx, look, checked); err != nil {
		return inFiles(err, d, raw)
	}
	checked.Faults, checked.Warnings = d.Relocate(checked.Faults, raw), d.Relocate(checked.Warnings, raw)
	if !checked.Valid {
		return &api.Error{Meta: checked.Meta, Code: api.CodeInvalid, Message: checked.Faults.Error(), Faults: checked.Faults}
	}
	return nil
}
