// Package appliance connects a witness on an appliance to the init process of its machine. It
// passes settings and updates to init, learns when a version is confirmed, and records the events
// of both in the Raft log.
//
// The package changes nothing on the machine, and lacks the privileges to do so. The init process
// checks and decides. Start reading at [InitClient].
package appliance

import (
	"context"
	"errors"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/witness/entry"
)

// InitClient sends requests to the appliance's init process through its Unix socket.
type InitClient struct{ Socket string }

// Settings returns the settings of the appliance. It implements httpapi.Appliance.
func (p InitClient) Settings(ctx context.Context) (*hw.Settings, error) {
	return requestYAML[hw.Settings](ctx, p, settings.RequestSettings, "")
}

// ChangeSettings asks init to apply a settings change on trial, and returns that trial. It
// implements httpapi.Appliance.
func (p InitClient) ChangeSettings(ctx context.Context, c hw.SettingsChange) (*hw.Trial, error) {
	raw, err := yaml.Marshal(c)
	if err != nil {
		return nil, err
	}
	return requestYAML[hw.Trial](ctx, p, settings.RequestChange, string(raw))
}

// ConfirmSettings asks init to keep the settings of the trial with the given ID. It implements
// httpapi.Appliance.
func (p InitClient) ConfirmSettings(ctx context.Context, id string) (*hw.Trial, error) {
	return requestYAML[hw.Trial](ctx, p, settings.RequestConfirm, id)
}

// requestYAML sends a request with the payload text to init, and decodes the YAML response. If init
// rejects the request, the error has the rule "settings.check".
func requestYAML[T any](ctx context.Context, client InitClient, request, text string) (out *T, err error) {
	if text, err = settings.SendRequest(ctx, client.Socket, request, text); err == nil {
		err = yaml.Unmarshal([]byte(text), &out)
	}
	return out, wrapRejection("settings.check", err)
}

// wrapRejection converts a rejection by init to an API refusal with the given rule. It returns any
// other error, and nil, unchanged.
func wrapRejection(rule string, err error) error {
	if errors.As(err, new(settings.RejectedError)) {
		return &entry.Error{Code: entry.CodeRefused, Rule: rule, Msg: settings.FormatError(err)}
	}
	return err
}

// State returns the state of the appliance's initial setup. It implements setup.Machine.
func (p InitClient) State(ctx context.Context) (*settings.SetupState, error) {
	return requestYAML[settings.SetupState](ctx, p, settings.RequestState, "")
}

// ShowOnConsoles asks init to display text on the machine's consoles. It implements setup.Machine.
func (p InitClient) ShowOnConsoles(ctx context.Context, text string) error {
	_, err := settings.SendRequest(ctx, p.Socket, settings.RequestShow, text)
	return err
}

// Apply asks init to apply the settings from the initial setup. It implements setup.Machine.
func (p InitClient) Apply(ctx context.Context, s *settings.Settings) error {
	raw, err := yaml.Marshal(s)
	if err != nil {
		return err
	}
	_, err = settings.SendRequest(ctx, p.Socket, settings.RequestApply, string(raw))
	return err
}
