package httpapi

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/manifest"
)

// ConfigInput is a configuration file as the user wrote it.
type ConfigInput struct {
	File    string `query:"file" maxLength:"255" doc:"file name to show in error messages" default:"body"`
	RawBody []byte `contentType:"application/yaml" doc:"configuration in YAML or JSON. To keep a fence device's stored secret, write ******** as its value. This works only if you change no other setting of that device"`
}

// readManifest parses the request body. Errors are reported later, when the manifest is merged or
// validated.
func (in *ConfigInput) readManifest() *manifest.Manifest {
	return manifest.Read(manifest.Source{Name: in.File, Raw: in.RawBody})
}

// ChangeInput holds the parameters of every request that changes the configuration.
type ChangeInput struct {
	BaseVersion uint64   `query:"base" doc:"configuration version that the change is based on. If the current version differs, the change is rejected with a conflict error. If omitted, the change applies to the current version"`
	By          string   `query:"by" maxLength:"200" doc:"name of the operator who applies the change. If the caller is authenticated, the caller's own name is recorded"`
	Confirm     []string `query:"confirm" doc:"the clusters and other objects that this change is allowed to disrupt, as comma-separated names. The change is rejected if it would disrupt anything else (rule config.confirm)"`
	DryRun      bool     `query:"dry_run" doc:"validate and show the changes, but change nothing"`
	Emergency   bool     `query:"emergency" doc:"bypass change review: the change needs no ticket or approval, and change freezes do not apply. A reason is required, and a second user must review the change afterwards"`
	Precondition
}

type writeConfigInput struct {
	ConfigInput
	ChangeInput
}

type removeConfigInput struct {
	Name []string `query:"name" required:"true" doc:"comma-separated objects to remove, as KIND/NAME, such as cluster/demo"`
	ChangeInput
}

type validateInput struct {
	ConfigInput
	Replace bool `query:"replace" doc:"validate the file as a replacement for the entire configuration. By default, the file is validated as an update to the existing configuration"`
	Devices bool `query:"devices" doc:"also test the file's fence devices and health checks once, from this witness. A failed test counts as a validation error, unless the failure is temporary. Requires the permission to apply the configuration"`

	Receivers bool `query:"receivers" doc:"also test the alert receivers in the file, without sending a notification"`
}

// getConfig returns the configuration with its secrets masked, and its version in the ETag.
func (a *API) getConfig(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.ConfigBody, error) {
	setVersionETag(ctx, s.ConfigVersion)
	return adminapi.ConfigBody{Version: s.ConfigVersion, Config: s.Config.Redacted()}, nil
}

// patchConfig creates or updates the objects in the request body, and keeps all other objects.
func (a *API) patchConfig(ctx context.Context, in *writeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.changeConfig(ctx, &in.ChangeInput, in.readManifest().MergeInto)
}

// putConfig replaces the entire configuration with the request body.
func (a *API) putConfig(ctx context.Context, in *writeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.changeConfig(ctx, &in.ChangeInput, in.readManifest().Validate)
}

// deleteConfig removes the named objects from the configuration.
func (a *API) deleteConfig(ctx context.Context, in *removeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.changeConfig(ctx, &in.ChangeInput,
		func(current *witness.Config, checks manifest.Checks) (*witness.Config, api.ConfigErrors) {
			return manifest.RemoveObjects(current, in.Name, checks)
		})
}

// validateConfig checks a configuration without applying it, and returns either its errors, or its
// changes, disruptions and warnings.
//
// Any reader may call it, so callers who may not apply a configuration are restricted. Their files
// have a lower size limit and are validated one at a time. They cannot make the witness open a
// file, contact a device or compare a secret.
func (a *API) validateConfig(ctx context.Context, in *validateInput) (adminapi.ConfigCheckResponse, error) {
	s := a.backend.State()
	isAdmin := a.mayConfigure(ctx, s)
	limits := manifest.FullLimits
	if !isAdmin {
		limits = manifest.ReaderLimits
		if len(in.RawBody) > limits.MaxBytes {
			return adminapi.ConfigCheckResponse{}, errorf(entry.CodeForbidden,
				"the configuration was not validated, because it is too large (%d bytes). "+
					"Only an admin may validate more than %d bytes at once. Validate the files one by one",
				len(in.RawBody), limits.MaxBytes)
		}
		a.validateMu.Lock()
		defer a.validateMu.Unlock()
	}
	doc := manifest.ReadWithLimits(limits, manifest.Source{Name: in.File, Raw: in.RawBody})
	out := adminapi.ConfigCheckResponse{
		Meta:     a.metaOf(s),
		Errors:   api.ConfigErrors{},
		Changes:  []manifest.Change{},
		Losses:   []host.Loss{},
		Warnings: api.ConfigErrors{},
	}
	load, base := doc.MergeInto, s.Config
	if in.Replace {
		load, base = doc.Validate, &witness.Config{}
	}
	checks := a.configChecks(s)
	if !isAdmin {
		checks = withoutFiles(checks)
	}
	cfg, errs := load(s.Config, checks)
	if cfg == nil {
		out.Errors = append(out.Errors, errs...)
		return out, nil
	}
	// Seal the secrets only for an admin. An unsealed secret always differs from the stored one, so
	// a reader cannot use the list of changes to guess a password. Likewise, only an admin may make
	// the witness contact the addresses in the file.
	unsealed := cfg
	if isAdmin {
		if sealed, err := a.sealSecrets(ctx, cfg); err == nil {
			cfg = sealed
		}
	}
	if refused := witness.PreviewConfigure(s, cfg); refused != nil {
		out.Errors = append(out.Errors, api.ConfigError{File: in.File, Message: refused.Error()})
		return out, nil
	}
	var testWarnings api.ConfigErrors
	if in.Devices && isAdmin && a.opts.TestFenceDevices != nil {
		out.Errors, testWarnings, out.UncheckedDevices = a.testFenceDevices(ctx, doc, unsealed, base)
	} else if in.Devices && !isAdmin {
		testWarnings, out.UncheckedDevices = skipFenceDeviceTests(doc, in.File)
	}
	if in.Receivers && isAdmin && a.opts.Receivers != nil {
		errs, more, passed := a.probeReceivers(ctx, doc, unsealed, base)
		out.ReceiverTests = passed
		out.Errors, testWarnings = append(out.Errors, errs...), append(testWarnings, more...)
	}
	if in.Devices && isAdmin && a.opts.Checker != nil {
		errs, more := a.testHealthChecks(ctx, doc, unsealed, base)
		out.Errors, testWarnings = append(out.Errors, errs...), append(testWarnings, more...)
	}
	if len(out.Errors) > 0 {
		return out, nil
	}
	out.Valid = true
	out.Changes = append(out.Changes, manifest.Diff(s.Config, cfg)...)
	out.Losses = append(out.Losses, s.ConfigLosses(cfg)...)
	warningSources := []func(*witness.Config) []host.ValidationError{
		(*witness.Config).Warnings,
		func(c *witness.Config) []host.ValidationError { return s.UnsatisfiableApprovals(c) },
	}
	if a.opts.ZoneWarnings != nil {
		warningSources = append(warningSources, a.opts.ZoneWarnings)
	}
	out.Warnings = append(doc.Warnings(base, warningSources...), testWarnings...)
	return out, nil
}

// mayConfigure reports whether the caller may apply a configuration. Only such a caller may make
// the witness open a file or contact an address that the request names.
func (a *API) mayConfigure(ctx context.Context, s *witness.State) bool {
	decision := s.Authorize(callerOf(ctx).identity, access.PermissionConfigure, access.Target{})
	return decision.Allowed && !a.wasAdmittedTooEarly(ctx, s)
}

// withoutFiles returns checks that skip the settings that name a file on the witness.
func withoutFiles(checks manifest.Checks) manifest.Checks {
	checkSettings := checks.Settings
	checks.Settings = func(cfg *witness.Config) []host.ValidationError {
		stripped := cfg.WithSettings(func(_ string, settings map[string]string) map[string]string {
			return options.WithoutFiles(settings)
		})
		return checkSettings(&stripped)
	}
	return checks
}

// testFenceDevices contacts the fence devices that the manifest defines. cfg is the configuration
// that results from applying the manifest to base.
//
// A definitive failure, such as a refusal by the device itself, is an error. A device that does not
// respond to this witness at the moment is only a warning, as is anything else that deserves
// attention.
func (a *API) testFenceDevices(
	ctx context.Context, doc *manifest.Manifest, cfg, base *witness.Config,
) (errs, warnings api.ConfigErrors, unchecked []string) {
	names := make([]string, 0, len(doc.Config.Devices))
	for i := range doc.Config.Devices {
		names = append(names, doc.Config.Devices[i].Name)
	}
	found := a.opts.TestFenceDevices(ctx, cfg, names)
	node := a.backend.NodeInfo().Name
	// locate attaches the selected messages to each device's position in the manifest.
	locate := func(texts func(api.DeviceTest) []string) api.ConfigErrors {
		return doc.Warnings(base, func(view *witness.Config) (out []host.ValidationError) {
			for i := range view.Devices {
				name := view.Devices[i].Name
				for _, text := range texts(found[name]) {
					text = strings.ReplaceAll(text, "\n", " ") // Each message about a file is one line.
					msg := fmt.Sprintf("device %q: %s", name, strings.TrimPrefix(text, "permanent error: "))
					out = append(out, host.ValidationError{Path: fmt.Sprintf("devices[%d].settings", i), Msg: msg})
				}
			}
			return out
		})
	}
	errs = locate(func(t api.DeviceTest) []string {
		if t.Definitive {
			return t.Errors
		}
		return nil
	})
	warnings = locate(func(t api.DeviceTest) []string {
		texts := t.Warnings
		if !t.Definitive {
			for _, text := range t.Errors {
				texts = append(texts, "the test failed from witness "+node+": "+text)
			}
		}
		return texts
	})
	unchecked = slices.DeleteFunc(names, func(name string) bool {
		return found[name].Definitive || len(found[name].Errors) == 0
	})
	return errs, warnings, unchecked
}

// skipFenceDeviceTests returns the devices of a file whose test the caller may not request, and a
// warning that says so.
func skipFenceDeviceTests(doc *manifest.Manifest, file string) (warnings api.ConfigErrors, unchecked []string) {
	for i := range doc.Config.Devices {
		if d := &doc.Config.Devices[i]; !d.IsPassive() {
			unchecked = append(unchecked, d.Name)
		}
	}
	if len(unchecked) > 0 {
		warnings = append(warnings, api.ConfigError{
			File: file, Message: "the fence devices were not tested, because that requires the admin role",
		})
	}
	return warnings, unchecked
}
