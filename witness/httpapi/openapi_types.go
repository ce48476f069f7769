package httpapi

import (
	"fmt"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// goDurationPattern matches the strings that time.ParseDuration accepts, and the empty string. The
// OpenAPI format "duration" does not fit, because it means ISO 8601.
const goDurationPattern = `^[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))*)$`

// schemaName returns the name of a Go type in the OpenAPI document. Types from some packages get a
// prefix, because their names would collide with those of other packages or be too vague.
func schemaName(t reflect.Type, hint string) string {
	name := huma.DefaultSchemaNamer(t, hint)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if strings.HasSuffix(t.PkgPath(), "/cluster/forecast") {
		return "Failure" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/service/whatif") {
		return "WhatIf" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/service/runbook") {
		return "Runbook" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/service/risk") {
		return "Risk" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/alert/baseline") {
		return "Baseline" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/recovery/drill") || strings.HasSuffix(t.PkgPath(), "/recovery/report") {
		return "Drill" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/witness/service") || strings.HasSuffix(t.PkgPath(), "/service/status") {
		return "Service" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/witness/change") {
		return "ChangeReview" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/alert") && name == "Policy" {
		return "Alert" + name
	}
	return name
}

// completeSchemas adds what the framework cannot derive from the registered Go types: the schema of
// the fencing evidence, long descriptions, enum values, and the units of times and durations. The
// enums (n.Words) and the units come from description.yaml. An open enum may gain values, so it is
// written as x-extensible-enum, which does not restrict the value.
func (n *annotations) completeSchemas(schemas object, known huma.Registry) {
	more := huma.NewMapRegistry("#/components/schemas/", huma.DefaultSchemaNamer)
	more.Schema(reflect.TypeFor[fencing.Evidence](), true, "")
	for name := range more.Map() { // Two types with the same name would be merged into one schema.
		id := "#/components/schemas/" + name
		if t, other := known.TypeFromRef(id), more.TypeFromRef(id); t != nil && t != other {
			panic(fmt.Sprintf("%v and %v have the same schema name in the OpenAPI document: see schemaName", t, other))
		}
	}
	mergePatch(schemas, toJSONObject(more))
	unusedDescriptions := maps.Clone(n.Descriptions)
	for name := range schemas {
		id := "#/components/schemas/" + name
		fields := objectAt(schemas, name, "properties")
		typ := known.TypeFromRef(id)
		if typ == nil {
			typ = more.TypeFromRef(id)
		}
		for _, f := range reflect.VisibleFields(typ) {
			key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if s, ok := fields[key].(object); ok {
				goName := qualifiedFieldName(typ, f)
				if description, ok := n.Descriptions[goName]; ok {
					s["description"] = description
					delete(unusedDescriptions, goName)
				}
				n.annotateField(s, name, key, f.Type)
				// A response omits such a field if it is empty, so it is never null.
				if options != "" && !n.requestSchemas[name] {
					removeNullType(s)
				}
			}
		}
	}
	if len(unusedDescriptions) > 0 {
		names := slices.Sorted(maps.Keys(unusedDescriptions))
		panic(fmt.Sprintf("description.yaml describes the unknown fields %v", names))
	}
	for _, w := range n.Words {
		for _, name := range w.Of {
			s := fieldAt(schemas, name)
			if w.Are != nil {
				s["enum"] = w.Are
			}
			if w.Open {
				s["x-extensible-enum"] = s["enum"]
				delete(s, "enum")
			}
		}
	}
}

// qualifiedFieldName returns the name of a visible field of the struct t as package.Struct.Field.
// For a promoted field, Struct is the embedded struct that declares the field.
func qualifiedFieldName(t reflect.Type, field reflect.StructField) string {
	if len(field.Index) > 1 {
		t = t.FieldByIndex(field.Index[:len(field.Index)-1]).Type
	}
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.String() + "." + field.Name
}

// annotateField adds the unit to the schema s of a field. The unit follows from the Go type for
// durations, and from description.yaml for other fields.
func (n *annotations) annotateField(s object, schema, name string, t reflect.Type) {
	switch t {
	case reflect.TypeFor[api.Duration]():
		setUnit(s, "seconds")
	case reflect.TypeFor[entry.Duration]():
		setUnit(s, "go-duration")
		s["pattern"] = goDurationPattern + `|^[0-9]+d$` // See entry.ParseDuration.
	default:
		n.annotateUnit(s, schema+"."+name, name)
	}
}

// annotateUnit sets the unit of the schema s to that of the first name that has one in
// description.yaml.
func (n *annotations) annotateUnit(s object, names ...string) {
	for _, name := range names {
		for unit, of := range n.Units {
			if slices.Contains(of, name) {
				setUnit(s, unit)
				return
			}
		}
	}
}

// setUnit records the unit of a time or duration in its schema. A number keeps the format that
// states its size, because code generators use 32 bits for any other format.
func setUnit(s object, unit string) {
	if unit == "go-duration" {
		s["format"], s["pattern"] = unit, goDurationPattern
		return
	}
	s["x-unit"] = unit
	if s["description"] == nil {
		s["description"] = unit
	}
}

// fieldAt returns the schema of a field that is named as "Schema.field". It panics if the field
// does not exist.
func fieldAt(schemas object, name string) object {
	schema, field, _ := strings.Cut(name, ".")
	s, ok := objectAt(schemas, schema, "properties")[field].(object)
	if !ok {
		panic(fmt.Sprintf("description.yaml refers to the unknown field %s", name))
	}
	return s
}

// removeNullType reduces a type such as ["array", "null"] to its first item.
func removeNullType(s object) {
	if types, ok := s["type"].([]any); ok {
		s["type"] = types[0]
	}
}

// reachableSchemas returns the names of all schemas that the operations refer to, directly or
// indirectly, under the key from. That key is "responses" or "requestBody".
func reachableSchemas(doc object, from string) map[string]bool {
	names := map[string]bool{}
	var follow func(object)
	follow = func(o object) {
		if to, _ := o["$ref"].(string); strings.Contains(to, "/schemas/") && !names[path.Base(to)] {
			names[path.Base(to)] = true
			walkObjects(objectAt(doc, "components", "schemas")[path.Base(to)], follow)
		}
	}
	walkObjects(doc, func(o object) { walkObjects(o[from], follow) })
	return names
}

// allowUnknownResponseFields permits additional properties in all response schemas, so that
// generated clients accept the fields of a later release. A witness still refuses unknown fields in
// requests.
func allowUnknownResponseFields(doc object) {
	for name := range reachableSchemas(doc, "responses") {
		delete(objectAt(doc, "components", "schemas", name), "additionalProperties")
	}
}

// downgradeToOpenAPI30 rewrites an OpenAPI 3.1 document for version 3.0. That version cannot
// describe client certificates, so the token becomes optional instead.
func downgradeToOpenAPI30(doc object) {
	delete(objectAt(doc, "components", "securitySchemes"), "certificate")
	objectAt(doc, "components", "securitySchemes", "token")["description"] = "A Quorate token (qt_…) or a token " +
		"from your identity provider. Not needed with a client certificate."
	walkObjects(doc, func(o object) {
		if ways, _ := o["security"].([]any); len(ways) > 0 {
			o["security"] = []any{ways[0], object{}}
		}
		if _, ok := o["type"].([]any); ok {
			removeNullType(o)
			o["nullable"] = true
		}
		if to, ok := o["$ref"]; ok && len(o) > 1 { // Version 3.0 ignores the siblings of a reference.
			o["allOf"] = []any{object{"$ref": to}}
			delete(o, "$ref")
		}
		delete(o, "contentMediaType")
	})
}
