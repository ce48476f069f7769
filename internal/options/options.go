package options

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Errors collects the errors in the settings of one driver.
type Errors struct {
	Driver string // Driver is the prefix of each error message.
	list   []error
}

// Add records an error. The message should start with the name of the setting, and must not contain
// a secret.
func (f *Errors) Add(format string, args ...any) {
	f.list = append(f.list, fmt.Errorf(f.Driver+": "+format, args...))
}

// Err returns all recorded errors, one per line, or nil if there are none.
func (f *Errors) Err() error { return errors.Join(f.list...) }

// Parse stores each setting in its field, and records an error for each setting that is unknown or
// invalid.
func (f *Errors) Parse(settings map[string]string, fields Fields) {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if err := setField(fields[key], settings[key]); err != nil {
			f.Add("%s: %w", key, err)
		}
	}
}

// Fields maps the name of each setting of a driver to its destination: a *string, a *bool, a
// *time.Duration (which must be positive), or a func(string) error.
type Fields map[string]any

// setField parses value into a destination from [Fields]. For an unknown setting, field is nil.
func setField(field any, value string) (err error) {
	switch to := field.(type) {
	case *string:
		*to = value
	case *bool:
		if *to, err = strconv.ParseBool(value); err != nil {
			err = fmt.Errorf("the value must be true or false, not %q", value)
		}
	case *time.Duration:
		if *to, err = time.ParseDuration(value); err == nil && *to <= 0 {
			err = errors.New("must be positive")
		}
	case func(string) error:
		err = to(value)
	default:
		err = errors.New("no such setting")
	}
	return err
}

// ParseInto returns a destination for [Fields] that converts the value with parse and stores the
// result in *to.
func ParseInto[T any](to *T, parse func(string) (T, error)) func(string) error {
	return func(value string) (err error) {
		*to, err = parse(value)
		return err
	}
}

// SplitList splits a setting at commas and spaces.
func SplitList(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' })
}

// ParseInts parses a list of integers that are separated by commas or spaces.
func ParseInts(value string) ([]int, error) {
	var numbers []int
	for _, text := range SplitList(value) {
		n, err := strconv.Atoi(text)
		if err != nil {
			return nil, fmt.Errorf("%q is not a whole number", text)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}
