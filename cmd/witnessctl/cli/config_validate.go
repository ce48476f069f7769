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

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/host/drivers"
	"github.com/quorate/quorate/witness/manifest"
	"github.com/quorate/quorate/witness/zone/view"
)

// stdinName is the file name that stands for standard input.
const stdinName = "-"

// addFileFlag defines the required -f flag of the commands that read configuration files.
func addFileFlag(c *cobra.Command, files *[]string) {
	c.Flags().StringArrayVarP(files, "file", "f", nil,
		"YAML or JSON file, directory of such files, or - for standard input (can be repeated)")
	_ = c.MarkFlagRequired("file")
}

// readFile returns the content of a file, and the name to show for it in messages. The file "-" is
// standard input.
func (a *app) readFile(file string) (raw []byte, name string, err error) {
	if file == stdinName {
		raw, err = io.ReadAll(io.LimitReader(a.stdin, manifest.MaxBytes+1))
		return raw, "stdin", err
	}
	raw, err = os.ReadFile(file)
	return raw, file, err
}

// displayFileName returns the name of a file for messages, which is "stdin" for standard input.
func displayFileName(file string) string {
	if file == stdinName {
		return "stdin"
	}
	return file
}

// readManifest reads the given files, and the configuration files in the given directories, as one
// configuration.
func (a *app) readManifest(files []string) (*manifest.Manifest, error) {
	var sources []manifest.Source
	for _, file := range files {
		found := []string{file}
		if info, err := os.Stat(file); file != stdinName && err == nil && info.IsDir() {
			if found, err = listConfigFiles(file); err != nil {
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

// listConfigFiles returns the YAML and JSON files in a directory and its subdirectories, in lexical
// order. It skips hidden files and directories, and returns an error if it finds no file.
func listConfigFiles(dir string) ([]string, error) {
	var found []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		hidden := path != dir && strings.HasPrefix(d.Name(), ".")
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
		err = fmt.Errorf("the directory %s contains no .yaml, .yml or .json file", dir)
	}
	return found, err
}

// offlineChecks returns the checks of a configuration that need no witness.
func offlineChecks() manifest.Checks { return drivers.ManifestChecks(drivers.ValidateOffline) }

func (a *app) validateCommand() command {
	return command{
		use:   "validate -f FILE",
		flags: a.validateConfig,
		short: "Check configuration files for errors without applying them",
		long: `Check the syntax of configuration files, the settings of fence devices and DNS providers,
and the DNS records. All errors are printed as file:line: message. By default, no witness
is contacted, so the files must contain the whole configuration.

With --online, a witness also checks the files against the current configuration and the
running clusters. The witness queries the fence devices without powering anything on or
off. It reports an error if a configured PDU outlet does not exist, or if a device's model
or identity (such as its serial number) differs from the configuration. The witness also
connects to the alert receivers without sending a message. To send a test message, use
"witnessctl alert test".

The command warns if a single failure would make it impossible to fence a host. It also
warns about DNS records that point to a nonexistent name. You can apply a configuration that
has warnings.`,
		example: "  witnessctl config validate -f quorate.yaml\n" +
			"  witnessctl config validate -f common.yaml -f clusters/ --online",
	}
}

// validateConfig defines the flags of `config validate` and returns its action, which checks
// configuration files locally, or with --online on a witness.
func (a *app) validateConfig(c *cobra.Command) action {
	var files []string
	var online bool
	addFileFlag(c, &files)
	c.Flags().BoolVar(&online, "online", false,
		"also check the files against the configuration on the witnesses. "+
			"This also tests fence devices, alert receivers and health checks")
	return func(ctx context.Context, _ []string) error {
		source, err := a.readManifest(files)
		if err != nil {
			return err
		}
		checked := adminapi.ConfigCheckResponse{
			Valid:   true,
			Errors:  api.ConfigErrors{},
			Changes: []manifest.Change{},
			Losses:  []host.Loss{},
		}
		if online {
			err = a.validateOnline(ctx, source, &checked)
		} else {
			err = validateOffline(source)
			checked.Warnings = source.Warnings(&witness.Config{}, (*witness.Config).Warnings, view.Warnings)
		}
		if err != nil {
			return err
		}
		return a.print(checked, func(w io.Writer) {
			subject := "The combined configuration"
			if len(files) == 1 {
				subject = displayFileName(files[0])
			}
			writeLinesf(w, "%s %s\n", subject, summarizeValidation(&checked, online))
			if online {
				writeLine(w, summarizeReceiverTests(checked.ReceiverTests))
			}
			for _, f := range checked.Warnings {
				writeLinesf(w, "warning: %s\n", f)
			}
			for _, name := range host.UnconfirmedLosses(checked.Losses, nil) {
				writeLinesf(w, "warning: this change is disruptive for %s, which is in use. "+
					"To see the effects, run `witnessctl apply --dry-run`\n", name)
			}
		})
	}
}

// summarizeValidation returns the result for a valid configuration, without the subject of its first
// sentence, such as the name of the file.
func summarizeValidation(checked *adminapi.ConfigCheckResponse, online bool) string {
	switch unchecked := checked.UncheckedDevices; {
	case !online:
		return "is valid. " +
			"Use --online to also check the files against the current configuration and the running clusters."
	case len(unchecked) > 0:
		return fmt.Sprintf("is valid, but %s could not be checked (%s). "+
			"The witnesses would accept this configuration, but fencing may not work.",
			formatCount(len(unchecked), "fence device"), textutil.JoinFirst(unchecked, maxUntestedListed))
	case len(checked.Warnings) > 0:
		return "is valid. The witnesses would accept this configuration despite the warnings below."
	}
	return "is valid. The witnesses would accept this configuration."
}

// summarizeReceiverTests says how many alert receivers have passed the connection test.
func summarizeReceiverTests(results map[string]bool) string {
	if len(results) == 0 {
		return "No alert receiver was tested. Receivers are tested only if these files define them and you have the " +
			"admin role."
	}
	passed := 0
	for _, hasPassed := range results {
		if hasPassed {
			passed++
		}
	}
	return fmt.Sprintf("%d of %s passed the connection test. No message was sent.",
		passed, formatCount(len(results), "alert receiver"))
}

// validateOffline validates the files as a complete configuration, without contacting a witness.
func validateOffline(source *manifest.Manifest) error {
	_, errs := source.Validate(nil, offlineChecks())
	if len(errs) == 0 {
		return nil
	}
	err := invalidConfigError(errs)
	if slices.ContainsFunc(errs, func(f api.ConfigError) bool { return f.Missing != "" }) {
		err.Explain = "Only the given files were checked. If another file defines the missing object, pass that file " +
			"too. If the object is already configured on the witnesses, add --online."
	}
	return err
}

// onlineValidationTimeout is longer than a witness needs to query all fence devices, receivers and
// health checks, or to give up on them.
const onlineValidationTimeout = 40 * time.Second

// validateOnline has a witness validate the files against the current configuration, the fence
// devices and the alert receivers. It stores the result in checked, with errors and warnings mapped
// to positions in the files.
func (a *app) validateOnline(
	ctx context.Context, source *manifest.Manifest, checked *adminapi.ConfigCheckResponse,
) error {
	raw, err := validateAndRender(source)
	if err != nil {
		return err
	}
	if err := a.send(ctx, onlineValidationCall(raw), checked); err != nil {
		return locateErrorsInFiles(err, source, raw)
	}
	checked.Errors = source.LocateErrors(checked.Errors, raw)
	checked.Warnings = source.LocateErrors(checked.Warnings, raw)
	if !checked.Valid {
		return &api.Error{
			Meta:    checked.Meta,
			Code:    api.CodeInvalid,
			Message: checked.Errors.Error(),
			Errors:  checked.Errors,
		}
	}
	return nil
}

// onlineValidationCall returns the call with which a witness validates a configuration, and tests
// its fence devices and alert receivers.
func onlineValidationCall(config []byte) apiCall {
	return apiCall{
		method:       http.MethodPost,
		path:         "/v1/config/validate",
		query:        url.Values{"devices": {"true"}, "receivers": {"true"}},
		body:         config,
		contentType:  "application/yaml",
		wait:         onlineValidationTimeout,
		isRepeatable: true,
		isHarmless:   true,
	}
}
