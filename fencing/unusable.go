package fencing

import (
	"context"
	"fmt"
)

// NewUnusableDevice returns a placeholder for a device that could not be opened. Every call except
// Name and Close returns err wrapped in [ErrPermanent]. An error in one device's settings thus
// fails only its own level, and the host's other levels are still tried.
func NewUnusableDevice(name string, err error) Device {
	return unusableDevice{name: name, err: fmt.Errorf("%w: %w", ErrPermanent, err)}
}

// unusableDevice is the placeholder that [NewUnusableDevice] returns.
type unusableDevice struct {
	name string
	err  error
}

var _ Device = unusableDevice{}

func (u unusableDevice) Name() string                          { return u.name }
func (u unusableDevice) Read(context.Context) (Reading, error) { return Reading{}, u.err }
func (u unusableDevice) Off(context.Context) error             { return u.err }
func (u unusableDevice) On(context.Context) error              { return u.err }
func (u unusableDevice) Close(context.Context) error           { return nil }

func (u unusableDevice) Check(context.Context) (Readiness, error) {
	return Readiness{Errors: []string{errorText(u.err)}}, u.err
}
