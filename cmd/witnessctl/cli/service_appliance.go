//go:build appliance

package cli

import (
	"context"
	"errors"
)

// The first process of an appliance starts the witness.
func runsService(string) bool { return false }

func installService() error { return errors.ErrUnsupported }

func startService(context.Context) error { return errors.ErrUnsupported }
