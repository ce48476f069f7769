// Package appliance is how a witness that is an appliance speaks to the first process of its machine: it hands over
// settings and updates, learns when a version is kept, and gets news of both into the log.
//
// It changes nothing itself, and could not: the first process checks and decides. Start at [InitClient].
package appliance

import (
	"context"
	"errors"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/image/settings"
	"github.com/quorate/quorate/witness/entry"
)

// InitClient is the machine, by the socket of its first process.
type InitClient struct{ Socket string }

// Settings implements httpapi.Appliance.
func (p InitClient) Settings(ctx context.Context) (*hw.Settings, error) {
	return ask[hw.Settings](ctx, p, settings.RequestSettings, "")
}

// ChangeSettings implements httpapi.Appliance.
func (p InitClient) ChangeSettings(ctx context.Context, c hw.SettingsChange) (*hw.Trial, error) {
	raw, err := yaml.Marshal(c)
	if err != nil {
		return nil, err
	}
	return ask[hw.Trial](ctx, p, settings.RequestChange, string(raw))
}

// ConfirmSettings implements httpapi.Appliance.
func (p InitClient) ConfirmSettings(ctx context.Context, id string) (*hw.Trial, error) {
	return ask[hw.Trial](ctx, p, settings.RequestConfirm, id)
}

func ask[T any](ctx context.Context, p InitClient, order, text string) (out *T, err error) {
	if text, err = settings.SendRequest(ctx, p.Socket, order, text); err == nil {
		err = yaml.Unmarshal([]byte(text), &out)
	}
	return out, refusedBy("settings.check", err)
}

// refusedBy gives a refusal of the first process the rule under which the API tells it.
func refusedBy(rule string, err error) error {
	if errors.As(err, new(settings.RejectedError)) {
		return &entry.Error{Code: entry.CodeRefused, Rule: rule, Msg: settings.FormatError(err)}
	}
	return err
}

// State implements setup.Machine.
func (p InitClient) State(ctx context.Context) (*settings.SetupState, error) {
	return ask[settings.SetupState](ctx, p, settings.RequestState, "")
}

// ShowOnConsoles implements setup.Machine.
func (p InitClient) ShowOnConsoles(ctx context.Context, text string) error {
	_, err := settings.SendRequest(ctx, p.Socket, settings.RequestShow, text)
	return err
}

// Apply implements setup.Machine.
func (p InitClient) Apply(ctx context.Context, s *settings.Settings) error {
	raw, err := yaml.Marshal(s)
	if err != nil {
		return err
	}
	_, err = settings.SendRequest(ctx, p.Socket, settings.RequestApply, string(raw))
	return err
}
