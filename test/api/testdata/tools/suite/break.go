package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
)

// strange values are put anywhere. Whether that breaks a request is for the validator to say.
var strange = []any{
	nil, true, false, -1.0, 0.5, 1e6, 1e30, "", "x", "OFF", "90", "1 s", "PT5S", "2026-13-01",
	strings.Repeat("x", 11000), []any{}, []any{nil}, []any{1.0}, map[string]any{},
}

// breakRest may break something beside the body.
func (m *maker) breakRest(r *request) {
	p := pick(m, m.op.Parameters).Value
	has := func(name string) bool { return m.op.Parameters.GetByInAndName("header", name) != nil }
	header := pick(m, []string{"If-Match", "If-None-Match", "Last-Event-ID", "Idempotency-Key"})
	switch how := m.IntN(12); {
	case how < 5:
		if text := plain(pick(m, strange)); text != "" && !fits(p.Schema.Value, text) {
			r.set(p, text)
			r.broken = "a wrong value of " + p.Name
		}
	case how == 5 && p.In == "query" && p.Required:
		r.query.Del(p.Name)
		r.broken = "no " + p.Name
	case how == 6 && (p.In == "query" || p.Name == header) && (p.Explode == nil || !*p.Explode): // that one is meant to repeat
		r.set(p, m.text(p), m.text(p))
		r.broken = "twice " + p.Name
	case how == 7 && p.In == "query":
		r.query.Set(strings.ToUpper(p.Name), m.text(p))
		r.broken = "a parameter in upper case"
	case how == 8 && m.oneIn(3):
		r.query.Set("dryrun", "1")
		r.broken = "an unknown parameter"
	case how == 9 && !has(header) && (r.method != http.MethodGet || header != "Idempotency-Key"): // a read may be repeated anyway
		r.header.Set(header, `"1"`)
		r.broken = "the header " + header
	case how == 10 && m.op.RequestBody == nil && m.oneIn(3):
		r.body, r.broken = `{"dry_run":true}`, "a body"
	case how == 11 && m.op.Responses.Value("415") != nil && m.oneIn(3):
		r.header.Set("Content-Type", "image/png")
		r.broken = "a body of another type"
	}
}

// breakBody may break a body of JSON, which the request has as text.
func (m *maker) breakBody(r *request, s *openapi3.Schema, body any) {
	switch m.IntN(12) {
	case 0:
		r.body, r.broken = r.body[:m.IntN(len(r.body))], "a body that ends early"
		if r.body == "" && !m.op.RequestBody.Value.Required {
			r.body = "{"
		}
	case 1:
		r.body, r.broken = r.body+pick(m, []string{"}", "{}", "x", ","}), "something after the body"
	case 2:
		if r.body != "{}" {
			r.body, r.broken = r.body[:len(r.body)-1]+","+r.body[1:], "every name twice"
		}
	default:
		changed, how := m.change(body, "body")
		// A configuration is read as YAML, as the description says: that takes a number for a text, and has defaults.
		lenient := strings.HasPrefix(r.path, "/v1/config") && how != upper && how != unknown && !strings.HasSuffix(how, "is string")
		if !lenient && s.VisitJSON(changed, openapi3.VisitAsRequest()) != nil {
			r.body, r.broken = string(must(json.Marshal(changed))), how
		}
	}
}

const upper, unknown = "a name in upper case", "an unknown name"

// change returns a value that is different in one place, and says how.
func (m *maker) change(v any, name string) (any, string) {
	how := ""
	if items, ok := v.([]any); ok && len(items) > 0 && !m.oneIn(3) {
		items = slices.Clone(items)
		items[0], how = m.change(items[0], name)
		return items, how
	}
	fields, ok := v.(map[string]any)
	if !ok || len(fields) == 0 || m.oneIn(10) {
		v = pick(m, strange)
		return v, fmt.Sprintf("%s is %T", name, v)
	}
	fields, name = maps.Clone(fields), pick(m, slices.Sorted(maps.Keys(fields)))
	switch m.IntN(6) {
	case 0:
		delete(fields, name)
		return fields, "no " + name
	case 1:
		fields[strings.ToUpper(name)] = fields[name]
		return fields, upper
	case 2:
		fields["colour"] = "red"
		return fields, unknown
	}
	fields[name], how = m.change(fields[name], name)
	return fields, how
}
