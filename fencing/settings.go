package fencing

import (
	"errors"

	"github.com/quorate/quorate/internal/options"
)

// Open is how every driver reads its settings: into the fields, which point into config, of which build then makes the
// device. The error has the faults of both steps.
func Open[C any, D Device](driver string, settings map[string]string, config *C, build func(C) (D, error), fields options.Fields) (Device, error) {
	faults := options.Errors{Driver: driver}
	faults.Parse(settings, fields)
	device, err := build(*config)
	if err = errors.Join(faults.Err(), err); err != nil {
		return nil, err
	}
	return device, nil
}
