package httpapi

import (
	"encoding/json"
	"maps"
	"slices"
)

// object is a JSON object in the OpenAPI document.
type object = map[string]any

// objectAt returns the nested object at a path of keys, and creates any missing objects on the way.
func objectAt(o object, path ...string) object {
	for _, name := range path {
		if o[name] == nil {
			o[name] = object{}
		}
		o = o[name].(object)
	}
	return o
}

// toJSONObject converts a value to its JSON object. The result shares no memory with the value.
func toJSONObject(v any) (out object) {
	raw, err := json.Marshal(v)
	panicOnError(err)
	panicOnError(json.Unmarshal(raw, &out))
	return out
}

// mergePatch applies a JSON merge patch (RFC 7396) to o. Objects are merged recursively, and a null
// removes a key.
func mergePatch(o, patch object) {
	for name, v := range patch {
		if sub, ok := v.(object); ok {
			mergePatch(objectAt(o, name), sub)
		} else if v == nil {
			delete(o, name)
		} else {
			o[name] = v
		}
	}
}

// walkObjects calls visit for every object in a JSON value, the inner objects first.
func walkObjects(v any, visit func(object)) {
	switch v := v.(type) {
	case []any:
		for _, item := range v {
			walkObjects(item, visit)
		}
	case object:
		walkObjects(slices.Collect(maps.Values(v)), visit)
		visit(v)
	}
}
