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
	Driver string // stands before each fault
	list   []error
}

// Add notes a fault. Its text begins with the setting, and never repeats a secret.
func (f *Errors) Add(format string, args ...any) {
	f.list = append(f.list, fmt.Errorf(f.Driver+": "+format, args...))
}

// Err has one line a fault; nil if there is none.
func (f *Errors) Err() error { return errors.Join(f.list...) }

// Parse puts settings into their fields, and notes those that are unknown or cannot be read.
func (f *Errors) Parse(settings map[string]string, fields Fields) {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if err := set(fields[key], settings[key]); err != nil {
			f.Add("%s: %w", key, err)
		}
	}
}

// Fields says where each setting of a driver goes: to a *string, a *bool, a *time.Duration (which has to be
// positive), or a func(string) error.
type Fields map[string]any

func set(field any, value string) (err error) {
	switch to := field.(type) {
	case *string:
		*to = value
	case *bool:
		if *to, err = strconv.ParseBool(value); err != nil {
			err = fmt.Errorf("must be true or false, not %q", value)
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

// ParseInto is the field that parse reads.
func ParseInto[T any](to *T, parse func(string) (T, error)) func(string) error {
	return func(value string) (err error) {
		*to, err = parse(value)
		return err
	}
}

// SplitList splits a setting at commas and blanks.
func SplitList(value string) []string {
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || r == ' ' })
}

// ParseInts reads a [List] of whole numbers.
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
