package manifest

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/zone"
)

// ObjectKinds returns the kinds of named objects in a configuration, such as "host".
func ObjectKinds() []string {
	var out []string
	t := reflect.TypeFor[witness.Config]()
	for i := range numFields(t) {
		if isNamedList(t.Field(i).Type) {
			out = append(out, Singular(yamlName(t.Field(i))))
		}
	}
	return out
}

// RemoveObjects returns a copy of current without the named objects. Each name has the form
// "kind/name". It returns nil and the errors instead if a name is malformed or unknown, or if the
// remaining configuration is invalid, for example because it refers to a removed object.
func RemoveObjects(current *witness.Config, names []string, checks Checks) (*witness.Config, api.ConfigErrors) {
	next := *current
	v := reflect.ValueOf(&next).Elem()
	var errs api.ConfigErrors
	for _, qualifiedName := range names {
		kind, name, _ := strings.Cut(qualifiedName, "/")
		if !slices.Contains(ObjectKinds(), kind) || name == "" {
			errs = append(errs, api.ConfigError{
				File: qualifiedName,
				Message: "the name must have the form KIND/NAME, with one of these kinds: " +
					strings.Join(ObjectKinds(), ", "),
			})
		} else if !removeObject(v, kind, name) {
			errs = append(errs, api.ConfigError{
				File:    qualifiedName,
				Message: fmt.Sprintf("there is no %s with this name", kind),
			})
		}
	}
	if len(errs) > 0 {
		return nil, errs
	}
	found := next.Validate(checks.Drivers)
	// The DNS checks require a configuration that is otherwise valid.
	if len(found) == 0 && checks.Zones != nil {
		found = checks.Zones(next.Indexed())
	}
	for _, f := range found {
		errs = append(errs, api.ConfigError{
			File:    "remaining configuration",
			Path:    f.Path,
			Message: f.Msg,
			Missing: f.Missing,
		})
	}
	if len(errs) > 0 {
		return nil, errs
	}
	return &next, nil
}

// removeObject removes the object with the given kind and name from the witness.Config cfg, and
// reports whether the object existed. It builds a new list, because the original configuration
// shares the old one.
func removeObject(cfg reflect.Value, kind, name string) bool {
	for i := range numFields(cfg.Type()) {
		list := cfg.Field(i)
		if !isNamedList(list.Type()) || Singular(yamlName(cfg.Type().Field(i))) != kind {
			continue
		}
		remaining := reflect.Zero(list.Type())
		found := false
		for j := range list.Len() {
			item := list.Index(j)
			hasName := item.FieldByName("Name").String() == name
			// A zone also matches another spelling of its name. nameOf returns the canonical one.
			if hasName || kind == "zone" && nameOf(item) == zone.CanonicalName(name) {
				found = true
			} else {
				remaining = reflect.Append(remaining, item)
			}
		}
		list.Set(remaining)
		return found
	}
	return false
}
