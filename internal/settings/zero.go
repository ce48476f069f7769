// Package settings has the checks that all YAML configuration files share.
package settings

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// ZeroError describes a number that is set to 0 although its field uses 0 for "not set".
func ZeroError(key, value string) error {
	return fmt.Errorf("%s cannot be %s. Set a positive value, or remove the key to use the default", key, value)
}

// AllowsZero reports whether a field can hold a 0 that was written on purpose. That is true for a
// pointer, and for a field with the tag zero:"ok", whose default is 0.
func AllowsZero(f reflect.StructField) bool {
	isNumber := f.Type.Kind() >= reflect.Int && f.Type.Kind() <= reflect.Float64
	return !isNumber || f.Tag.Get("zero") == "ok"
}

// CheckZeros returns an error for each 0 in a YAML document that the target would replace with its
// default. It ignores syntax errors and unknown keys, which the decoder reports.
func CheckZeros(document []byte, target any) error {
	var root yaml.Node
	if yaml.Unmarshal(document, &root) != nil || len(root.Content) == 0 {
		return nil
	}
	return errors.Join(findZeros(root.Content[0], reflect.TypeOf(target))...)
}

// findZeros walks a YAML node together with the Go type into which it is decoded, and returns an
// error for each 0 that would be mistaken for an unset field.
func findZeros(n *yaml.Node, t reflect.Type) (errs []error) {
	switch {
	case t.Kind() == reflect.Pointer:
		return findZeros(n, t.Elem())
	case t.Kind() == reflect.Slice && n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			errs = append(errs, findZeros(item, t.Elem())...)
		}
	case t.Kind() == reflect.Struct && n.Kind == yaml.MappingNode:
		for field := range t.Fields() {
			errs = append(errs, findFieldZeros(n, field)...)
		}
	}
	return errs
}

// findFieldZeros is like findZeros for one struct field. It looks up the field's key in mapping, or
// searches the mapping itself if the field is inline.
func findFieldZeros(mapping *yaml.Node, field reflect.StructField) []error {
	name, options, _ := strings.Cut(field.Tag.Get("yaml"), ",")
	if strings.Contains(options, "inline") {
		return findZeros(mapping, field.Type)
	}
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key, value := mapping.Content[i], mapping.Content[i+1]
		if key.Value != name {
			continue
		}
		// ParseDuration also accepts a plain 0.
		if d, err := time.ParseDuration(value.Value); err == nil && d == 0 && !AllowsZero(field) {
			return []error{fmt.Errorf("line %d: %w", value.Line, ZeroError(name, value.Value))}
		}
		return findZeros(value, field.Type)
	}
	return nil
}
