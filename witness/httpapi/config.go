package httpapi

import (
	"context"
	"fmt"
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

// ConfigInput is a configuration as somebody wrote it.
type ConfigInput struct {
	File    string `query:"file" maxLength:"255" doc:"file name to show in error messages" default:"body"`
	RawBody []byte `contentType:"application/yaml" doc:"configuration in YAML or JSON. A secret given as ******** keeps its stored value if the other settings of its device are unchanged"`
}

func (in *ConfigInput) declared() *manifest.Manifest {
	return manifest.Read(manifest.Source{Name: in.File, Raw: in.RawBody})
}

// ChangeInput says how a configuration is changed.
type ChangeInput struct {
	BaseVersion uint64   `query:"base" doc:"configuration version that the change is based on. If the current version differs, the response is a conflict. If omitted, the change applies to the current version"`
	By          string   `query:"by" maxLength:"200" doc:"name of the operator who applies the change. An authenticated user is recorded under their own name"`
	Confirm     []string `query:"confirm" doc:"comma-separated names of the running services that you allow the change to disrupt. If the change would disrupt another service, it is rejected with rule config.confirm, and the response lists the effects"`
	DryRun      bool     `query:"dry_run" doc:"validate and show the changes, but change nothing"`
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
	Replace bool `query:"replace" doc:"validate the file as a replacement for the entire configuration, as with PUT"`
	Devices bool `query:"devices" doc:"also test the fence devices and run the health checks in the file once, from this witness. A permanent failure is an error. Requires the permission to apply the configuration"`

	Receivers bool `query:"receivers" doc:"also test the alert receivers in the file, without sending a notification"`
}

func (a *API) getConfig(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.ConfigBody, error) {
	version(ctx, s.ConfigVersion)
	return adminapi.ConfigBody{Version: s.ConfigVersion, Config: s.Config.Redacted()}, nil
}

func (a *API) patchConfig(ctx context.Context, in *writeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.change(ctx, &in.ChangeInput, in.declared().MergeInto)
}

func (a *API) putConfig(ctx context.Context, in *writeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.change(ctx, &in.ChangeInput, in.declared().Validate)
}

func (a *API) deleteConfig(ctx context.Context, in *removeConfigInput) (adminapi.ConfigApplyResponse, error) {
	return a.change(ctx, &in.ChangeInput, func(current *witness.Config, checks manifest.Checks) (*witness.Config, api.ConfigErrors) {
		return manifest.RemoveObjects(current, in.Name, checks)
	})
}

func (a *API) validate(ctx context.Context, in *validateInput) (adminapi.ConfigCheckResponse, error) {
	s := a.b.State()
	may, limits := a.mayConfigure(ctx, s), manifest.FullLimits
	if !may {
		limits = manifest.ReaderLimits
		if len(in.RawBody) > limits.MaxBytes {
			return adminapi.ConfigCheckResponse{}, errorf(entry.CodeForbidden, "nothing was checked, because the configuration has %d bytes. "+
				"Only an admin may validate more than %d bytes at once. Validate the files one by one", len(in.RawBody), limits.MaxBytes)
		}
		a.validating.Lock()
		defer a.validating.Unlock()
	}
	d := manifest.ReadWithLimits(limits, manifest.Source{Name: in.File, Raw: in.RawBody})
	out := adminapi.ConfigCheckResponse{Meta: a.meta(s), Errors: api.ConfigErrors{}, Changes: []manifest.Change{}, Losses: []host.Loss{}, Warnings: api.ConfigErrors{}}
	load, beside := d.MergeInto, s.Config
	if in.Replace {
		load, beside = d.Validate, &witness.Config{}
	}
	checks := a.checks(s)
	if !may {
		checks = withoutFiles(checks)
	}
	cfg, faults := load(s.Config, checks)
	if cfg == nil {
		out.Errors = append(out.Errors, faults...)
		return out, nil
	}
	// Unsealed, every secret looks like another one: a reader must not find out
	// by this way which one is right. Nor must they make a witness talk to what they name.
	open := cfg
	if may {
		if sealed, err := a.seal(ctx, cfg); err == nil {
			cfg = sealed
		}
	}
	if refused := witness.PreviewConfigure(s, cfg); refused != nil {
		out.Errors = append(out.Errors, api.ConfigError{File: in.File, Message: refused.Error()})
		return out, nil
	}
	var doubts api.ConfigErrors
	if in.Devices && may && a.opts.TestFenceDevices != nil {
		out.Errors, doubts = a.askDevices(ctx, d, open, beside)
	}
	if in.Receivers && may && a.opts.Receivers != nil {
		faults, more := a.askReceivers(ctx, d, open, beside)
		out.Errors, doubts = append(out.Errors, faults...), append(doubts, more...)
	}
	if in.Devices && may && a.opts.Checker != nil {
		faults, more := a.tryChecks(ctx, d, open, beside)
		out.Errors, doubts = append(out.Errors, faults...), append(doubts, more...)
	}
	if len(out.Errors) > 0 {
		return out, nil
	}
	out.Valid = true
	out.Changes = append(out.Changes, manifest.Diff(s.Config, cfg)...)
	out.Losses = append(out.Losses, s.ConfigLosses(cfg)...)
	find := []func(*witness.Config) []host.ValidationError{(*witness.Config).Warnings, func(c *witness.Config) []host.ValidationError { return s.UnsatisfiableApprovals(c) }}
	if a.opts.ZoneWarnings != nil {
		find = append(find, a.opts.ZoneWarnings)
	}
	out.Warnings = append(d.Warnings(beside, find...), doubts...)
	return out, nil
}

// mayConfigure reports whether the caller may apply a configuration. Only such a caller may make
// the witness open a file or contact an address that the request names.
func (a *API) mayConfigure(ctx context.Context, s *witness.State) bool {
	return s.Authorize(callerOf(ctx).who, access.PermissionConfigure, access.Target{}).Allowed && !a.tooEarly(ctx, s)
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

// askDevices looks at the fence devices that are declared as they really are. What a device itself refuses, or is, is a
// fault; that it does not answer here and now is a warning, and so is all that deserves attention.
func (a *API) askDevices(ctx context.Context, d *manifest.Manifest, cfg, beside *witness.Config) (faults, warnings api.ConfigErrors) {
	names := make([]string, 0, len(d.Config.Devices))
	for i := range d.Config.Devices {
		names = append(names, d.Config.Devices[i].Name)
	}
	found := a.opts.TestFenceDevices(ctx, cfg, names)
	node := a.b.NodeInfo().Name
	tell := func(texts func(api.DeviceTest) []string) api.ConfigErrors {
		return d.Warnings(beside, func(view *witness.Config) (out []host.ValidationError) {
			for i := range view.Devices {
				name := view.Devices[i].Name
				for _, text := range texts(found[name]) {
					out = append(out, host.ValidationError{Path: fmt.Sprintf("devices[%d].settings", i), Msg: fmt.Sprintf("device %q: %s", name, strings.TrimPrefix(text, "permanent error: "))})
				}
			}
			return out
		})
	}
	faults = tell(func(t api.DeviceTest) []string {
		if t.Definitive {
			return t.Errors
		}
		return nil
	})
	warnings = tell(func(t api.DeviceTest) []string {
		texts := t.Warnings
		if !t.Definitive {
			for _, text := range t.Errors {
				texts = append(texts, "the test failed from witness "+node+": "+text)
			}
		}
		return texts
	})
	return faults, warnings
}
