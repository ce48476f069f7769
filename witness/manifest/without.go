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

// ObjectKinds returns the words by which things of the configuration are named, such as "host".
func ObjectKinds() []string {
	var out []string
	t := reflect.TypeFor[witness.Config]()
	for i := range numFields(t) {
		if named(t.Field(i).Type) {
			out = append(out, Singular(yamlName(t.Field(i))))
		}
	}
	return out
}

// RemoveObjects returns a configuration without the things that are named, each as "kind/name", or every
// fault: a name that is not there, and what needs something that is to go.
func RemoveObjects(current *witness.Config, names []string, checks Checks) (*witness.Config, api.ConfigErrors) {
	next := *current
	v := reflect.ValueOf(&next).Elem()
	var faults api.ConfigErrors
	for _, whole := range names {
		kind, name, _ := strings.Cut(whole, "/")
		if !slices.Contains(ObjectKinds(), kind) || name == "" {
			faults = append(faults, api.ConfigError{File: whole, Message: "the name must have the form KIND/NAME, with one of these kinds: " + strings.Join(ObjectKinds(), ", ")})
		} else if !drop(v, kind, name) {
			faults = append(faults, api.ConfigError{File: whole, Message: fmt.Sprintf("there is no %s with this name", kind)})
		}
	}
	if len(faults) > 0 {
		return nil, faults
	}
	found := next.Validate(checks.Drivers)
	if len(found) == 0 && checks.Zones != nil {
		found = checks.Zones(next.Indexed())
	}
	for _, f := range found {
		faults = append(faults, api.ConfigError{File: "remaining configuration", Path: f.Path, Message: f.Msg, Missing: f.Missing})
	}
	if len(faults) > 0 {
		return nil, faults
	}
	return &next, nil
}

// drop takes one thing out of a list, which is replaced and not changed.
func drop(cfg reflect.Value, kind, name string) bool {
	for i := range numFields(cfg.Type()) {
		f := cfg.Field(i)
		if !named(f.Type()) || Singular(yamlName(cfg.Type().Field(i))) != kind {
			continue
		}
		left, found := reflect.Zero(f.Type()), false
		for j := range f.Len() {
			if item := f.Index(j); item.FieldByName("Name").String() == name || kind == "zone" && nameOf(item) == zone.CanonicalName(name) {
				found = true
			} else {
				left = reflect.Append(left, item)
			}
		}
		f.Set(left)
		return found
	}
	return false
}
