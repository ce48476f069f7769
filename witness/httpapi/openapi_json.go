package httpapi

import (
	"encoding/json"
	"maps"
	"slices"
)

// object is a part of the document.
type object = map[string]any

// at returns the object at a path, which it makes if it is not there.
func at(o object, path ...string) object {
	for _, name := range path {
		if o[name] == nil {
			o[name] = object{}
		}
		o = o[name].(object)
	}
	return o
}

// copyOf returns the JSON of a value, which shares nothing with it.
func copyOf(v any) (out object) {
	raw, err := json.Marshal(v)
	sure(err)
	sure(json.Unmarshal(raw, &out))
	return out
}

// overlay is a merge patch, RFC 7396.
func overlay(o, patch object) {
	for name, v := range patch {
		if sub, ok := v.(object); ok {
			overlay(at(o, name), sub)
		} else if o[name] = v; v == nil {
			delete(o, name)
		}
	}
}

// walk visits every object in a value, the inner ones first.
func walk(v any, visit func(object)) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			walk(item, visit)
		}
	case object:
		walk(slices.Collect(maps.Values(v)), visit)
		visit(v)
	}
}
