package httpapi

import (
	"cmp"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
)

// goDuration is what time.ParseDuration takes, or nothing. It is not the format "duration", which is that of ISO 8601.
const goDuration = `^[-+]?(0|(([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))*)$`

// schemaName is the name of the type, but for those of plans whose names other rooms have taken, or that say too little by themselves.
func schemaName(t reflect.Type, hint string) string {
	name := huma.DefaultSchemaNamer(t, hint)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if strings.HasSuffix(t.PkgPath(), "/cluster/forecast") {
		return "Failure" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/alert/baseline") {
		return "Baseline" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/recovery/drill") || strings.HasSuffix(t.PkgPath(), "/recovery/report") {
		return "Drill" + name
	}
	if strings.HasSuffix(t.PkgPath(), "/alert") && slices.Contains([]string{"Policy", "Window"}, name) {
		return "Alert" + name
	}
	return name
}

// types adds to the schemas what the framework does not see: the evidence, words, and what times count.
func (n *notes) types(schemas object, known huma.Registry) {
	more := huma.NewMapRegistry("#/components/schemas/", huma.DefaultSchemaNamer)
	more.Schema(reflect.TypeFor[fencing.Evidence](), true, "")
	for name := range more.Map() { // the two would be mixed into one
		if t, other := known.TypeFromRef("#/components/schemas/"+name), more.TypeFromRef("#/components/schemas/"+name); t != nil && t != other {
			panic(fmt.Sprintf("%v and %v have the same schema name in the OpenAPI document: see schemaName", t, other))
		}
	}
	overlay(schemas, copyOf(more))
	for name := range schemas {
		id := "#/components/schemas/" + name
		fields := at(schemas, name, "properties")
		for _, f := range reflect.VisibleFields(cmp.Or(known.TypeFromRef(id), more.TypeFromRef(id))) {
			key, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if s, ok := fields[key].(object); ok {
				n.field(s, name, key, f.Type)
				if options != "" && !n.asked[name] { // what is empty is left out
					notNull(s)
				}
			}
		}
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

func (n *notes) field(s object, schema, name string, t reflect.Type) {
	switch t {
	case reflect.TypeFor[api.Duration]():
		counts(s, "seconds")
	case reflect.TypeFor[entry.Duration]():
		counts(s, "go-duration")
	default:
		n.unit(s, schema+"."+name, name)
	}
}

// unit goes by the first of the names that has one.
func (n *notes) unit(s object, names ...string) {
	for _, name := range names {
		for unit, of := range n.Units {
			if slices.Contains(of, name) {
				counts(s, unit)
				return
			}
		}
	}
}

// counts says what a time is. A number keeps the format of its size: with any other, generators take 32 bits for it.
func counts(s object, unit string) {
	if unit == "go-duration" {
		s["format"], s["pattern"] = unit, goDuration
		return
	}
	s["x-unit"] = unit
	if s["description"] == nil {
		s["description"] = unit
	}
}

// fieldAt returns the schema of Schema.field.
func fieldAt(schemas object, name string) object {
	schema, field, _ := strings.Cut(name, ".")
	s, ok := at(schemas, schema, "properties")[field].(object)
	if !ok {
		panic(fmt.Sprintf("description.yaml refers to the unknown field %s", name))
	}
	return s
}

func notNull(s object) {
	if types, ok := s["type"].([]any); ok {
		s["type"] = types[0]
	}
}

// reached returns the names of the schemas that the "responses" or the "requestBody" of any operation lead to.
func reached(doc object, from string) map[string]bool {
	names := map[string]bool{}
	var follow func(object)
	follow = func(o object) {
		if to, _ := o["$ref"].(string); strings.Contains(to, "/schemas/") && !names[path.Base(to)] {
			names[path.Base(to)] = true
			walk(at(doc, "components", "schemas")[path.Base(to)], follow)
		}
	}
	walk(doc, func(o object) { walk(o[from], follow) })
	return names
}

// letAnswersGrow keeps clients from refusing a field of the next release. A witness refuses unknown names in requests anyway.
func letAnswersGrow(doc object) {
	for name := range reached(doc, "responses") {
		delete(at(doc, "components", "schemas", name), "additionalProperties")
	}
}

// downgrade says the same in the words of OpenAPI 3.0, which has none for client certificates: there a token is optional instead.
func downgrade(doc object) {
	delete(at(doc, "components", "securitySchemes"), "certificate")
	at(doc, "components", "securitySchemes", "token")["description"] = "A Quorate token (qt_…) or a token from your identity provider. Not needed with a client certificate."
	walk(doc, func(o object) {
		if ways, _ := o["security"].([]any); len(ways) > 0 {
			o["security"] = []any{ways[0], object{}}
		}
		if _, ok := o["type"].([]any); ok {
			notNull(o)
			o["nullable"] = true
		}
		if to, ok := o["$ref"]; ok && len(o) > 1 { // what stands beside a reference would not count
			o["allOf"] = []any{object{"$ref": to}}
			delete(o, "$ref")
		}
		delete(o, "contentMediaType")
	})
}
