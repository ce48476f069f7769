package main

import (
	"context"
	"errors"

	"go.yaml.in/yaml/v3"

	"quorate/hw"
	"quorate/image/appliance"
	"quorate/witness"
	"quorate/witness/httpapi"
)

// openAppliance returns nil unless this witness is one.
func openAppliance() httpapi.Appliance {
	if !onAppliance() {
		return nil
	}
	return firstProcess{appliance.WitnessSocket}
}

// Settings implements httpapi.Appliance.
func (p firstProcess) Settings(ctx context.Context) (*hw.Settings, error) {
	return ask[hw.Settings](ctx, p, appliance.OrderSettings, "")
}

// Change implements httpapi.Appliance.
func (p firstProcess) Change(ctx context.Context, c hw.Change) (*hw.Trial, error) {
	raw, err := yaml.Marshal(c)
	if err != nil {
		return nil, err
	}
	return ask[hw.Trial](ctx, p, appliance.OrderChange, string(raw))
}

// Confirm implements httpapi.Appliance.
func (p firstProcess) Confirm(ctx context.Context, id string) (*hw.Trial, error) {
	return ask[hw.Trial](ctx, p, appliance.OrderConfirm, id)
}

func ask[T any](ctx context.Context, p firstProcess, order, text string) (out *T, err error) {
	if text, err = appliance.Ask(ctx, p.socket, order, text); err == nil {
		err = yaml.Unmarshal([]byte(text), &out)
	}
	return out, refusedBy("settings.check", err)
}

// refusedBy gives a refusal of the first process the rule under which the API tells it.
func refusedBy(rule string, err error) error {
	if errors.As(err, new(appliance.Refusal)) {
		return &witness.Error{Code: witness.CodeRefused, Rule: rule, Msg: appliance.Line(err)}
	}
	return err
}
