package fencing

import (
	"errors"

	"github.com/quorate/quorate/internal/options"
)

// Open creates a device from a driver's settings. It parses the settings into fields, which must
// point into config, and then calls build with that config. It calls build even if parsing failed,
// so that the returned error lists the problems of both steps.
func Open[C any, D Device](
	driver string, settings map[string]string, config *C, build func(C) (D, error), fields options.Fields,
) (Device, error) {
	parseErrors := options.Errors{Driver: driver}
	parseErrors.Parse(settings, fields)
	device, err := build(*config)
	if err = errors.Join(parseErrors.Err(), err); err != nil {
		return nil, err
	}
	return device, nil
}
