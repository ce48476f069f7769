package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
)

type request struct {
	method, path, body string
	query              url.Values
	header             http.Header
	broken             string // how, if it is
}

func (r *request) target() string { return r.path + "?" + r.query.Encode() }

// maker makes one request.
type maker struct {
	*rand.Rand
	*suite
	op *operation
}

func pick[T any](m *maker, of []T) T { return of[m.IntN(len(of))] }

func (m *maker) oneIn(n int) bool { return m.IntN(n) == 0 }

// request returns a valid one, or two times in five one with one thing broken.
func (m *maker) request() *request {
	r := &request{method: m.op.method, path: m.op.path, query: url.Values{}, header: http.Header{}}
	sparse := 2 + m.IntN(8)
	for _, p := range m.op.Parameters {
		if p := p.Value; p.Required || m.oneIn(sparse) {
			if text := m.text(p); p.In == "path" {
				r.header.Set(":"+p.Name, text) // until it is sure not to be broken
			} else if text != "" {
				r.set(p, text)
			}
		}
	}
	var body any
	var schema *openapi3.Schema
	if b := m.op.RequestBody; b != nil {
		kind := pick(m, slices.Sorted(maps.Keys(b.Value.Content)))
		r.header.Set("Content-Type", kind)
		if r.body = m.value(&openapi3.Schema{Type: &openapi3.Types{"string"}}, "file", 0).(string) + " "; kind == "application/json" {
			schema = b.Value.Content[kind].Schema.Value
			body = m.value(schema, "", sparse)
		}
	}
	m.spare(r, body)
	if schema != nil {
		r.body = string(must(json.Marshal(body)))
	}
	for wanted := m.IntN(5) < 2 && strings.HasPrefix(r.path, "/v1"); wanted && r.broken == ""; {
		if schema != nil && m.oneIn(2) {
			m.breakBody(r, schema, body)
		} else {
			m.breakRest(r)
		}
	}
	for name, text := range r.header {
		if name[0] == ':' {
			r.path = strings.Replace(r.path, "{"+name[1:]+"}", url.PathEscape(text[0]), 1)
			delete(r.header, name)
		}
	}
	return r
}

func (r *request) set(p *openapi3.Parameter, texts ...string) {
	switch p.In {
	case "query":
		r.query[p.Name] = texts
	case "header":
		r.header[http.CanonicalHeaderKey(p.Name)] = texts
	default:
		r.header[":"+p.Name] = texts
	}
}

// spare keeps the run going: nothing waits for long, the witnesses stay who they are, and the same one leads.
func (m *maker) spare(r *request, body any) {
	if r.query.Has("index") && !r.query.Has("wait") {
		r.query.Set("wait", "5ms")
	}
	if fields, ok := body.(map[string]any); m.op.OperationID == "move-leader" {
		fields["to"] = "nobody"
	} else if strings.HasPrefix(m.op.path, "/v1/witnesses") && ok {
		fields["dry_run"] = true
	} else if m.op.OperationID == "remove-witness" {
		r.query.Set("dry_run", "true")
	}
}

// text returns a valid value of a parameter, as far as HTTP can carry it there; "" if none is known that has its pattern.
func (m *maker) text(p *openapi3.Parameter) string {
	for range 100 {
		text := plain(m.value(p.Schema.Value, p.Name, 2))
		if p.In == "header" {
			text = strings.TrimSpace(strings.Map(func(r rune) rune { return max(r, ' ') }, text))
		}
		if strings.Trim(text, "./") != "" && fits(p.Schema.Value, text) {
			return text
		}
	}
	return ""
}

func plain(v any) string {
	switch v := v.(type) {
	case float64:
		return string(must(json.Marshal(v)))
	case []any:
		var items []string
		for _, item := range v {
			items = append(items, plain(item))
		}
		return strings.Join(items, ",")
	}
	return fmt.Sprint(v)
}

var (
	texts = []string{
		"", "a", "test", "x1", "off", "0", "-1", " ", "a b", "a,b", "a/b", "../..", "%", "%00", "\x00",
		"a\nb: c", "\x1b[2J", `"`, `\`, "<b>", "{{.}}", "*", "[", "ü", "日本", "\u202e", "𝔘",
		"10.0.0.1", "::1", "10.0.0.1:7400", "a.b.", "null", strings.Repeat("a", 64), strings.Repeat("a.", 200), strings.Repeat("x", 3000),
	}
	numbers   = []float64{0, 1, 2, 3, 10, 50, 1000, 65536, -1, -100, math.MaxInt32, 1 << 53, -1 << 53, 1<<63 - 1024}
	durations = []string{"0", "0s", "1ns", "1ms", "5ms", ".02s", "1µs", "-1s", "24h", "8760h", "2562047h", "9999999h"} // none that a request would wait for
)

// value returns a value of a schema: mostly one that is known under its name. One in sparse optional fields is there.
func (m *maker) value(s *openapi3.Schema, name string, sparse int) any {
	if len(s.AllOf) == 1 {
		s = s.AllOf[0].Value
	}
	m.mu.Lock()
	known := m.Known[m.op.OperationID+"."+name]
	if known == nil {
		known = m.Known[name]
	}
	m.mu.Unlock()
	if len(known) > 0 && !m.oneIn(8) {
		v := pick(m, known)
		if s.Type.Is("string") {
			v = plain(v)
		}
		if s.VisitJSON(v) == nil {
			return v
		}
	}
	switch {
	case len(s.Enum) > 0:
		return pick(m, s.Enum)
	case s.Format == "go-duration":
		return pick(m, durations)
	case s.Format == "date-time":
		return pick(m, []time.Time{
			{}, time.Unix(0, 0).UTC(), time.Now(), time.Now().Add(-time.Second),
			time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC),
		}).Format(time.RFC3339Nano)
	case s.Type.Is("string"):
		text := []rune(pick(m, texts))
		text = append(text, []rune(strings.Repeat("a", max(0, int(s.MinLength)-len(text))))...)
		return string(text[:min(len(text), int(*cmp.Or(s.MaxLength, new(uint64(len(text))))))])
	case s.Type.Is("boolean"):
		return m.oneIn(2)
	case s.Type.Is("array"):
		items := []any{}
		for range max(int(s.MinItems), pick(m, []int{0, 1, 1, 1, 2, 3})) {
			items = append(items, m.value(s.Items.Value, name, sparse))
		}
		return items
	case s.Type.Is("object"):
		fields := map[string]any{}
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			if slices.Contains(s.Required, name) || m.oneIn(sparse) {
				fields[name] = m.value(s.Properties[name].Value, name, sparse)
			}
		}
		if each := s.AdditionalProperties.Schema; each != nil {
			fields[pick(m, texts)] = m.value(each.Value, "", sparse)
		}
		return fields
	}
	n := min(max(pick(m, numbers), *cmp.Or(s.Min, new(math.Inf(-1)))), *cmp.Or(s.Max, new(math.Inf(1))))
	if s.Format == "int32" {
		n = float64(int32(min(n, math.MaxInt32)))
	}
	return n
}
