package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
	"github.com/tidwall/gjson"

	"github.com/quorate/quorate/witness/api"
)

// The framework, like net/http and encoding/json below it, takes the first or the last of two, folds case, and passes over
// what it cannot read. Here that could turn a dry run into a power-off, so all of it is refused.

// promising are the headers by which a sender believes itself safe from something. An operation that does not have one refuses it.
var promising = []string{api.HeaderIdempotencyKey, "X-Idempotency-Key", "If-Match", "If-None-Match", "If-Unmodified-Since", "Last-Event-ID", "X-HTTP-Method-Override", "Content-Encoding"}

// maxFaults is how many faults of a request's form are told.
const maxFaults = 20

// faults returns what is wrong with the form of a request, beside what the framework finds.
func (a *API) faults(op *huma.Operation, r *http.Request) (out []string) {
	add := func(where, what string) {
		if what != "" && len(out) < maxFaults {
			out = append(out, where+": "+what)
		}
	}
	has := func(in, name string) bool {
		return slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.In == in && p.Name == name })
	}
	repeats := func(name string) bool {
		return slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.Name == name && p.Explode != nil && *p.Explode })
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		add("query", err.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !has("query", name) {
			add("query."+name, "unknown query parameter")
		} else if why := notOnce(query[name]); why != "" && !repeats(name) {
			add("query."+name, why)
		}
	}
	checkParameterSizes(op, r, add)
	safe := op.Method == http.MethodGet
	for _, name := range promising {
		switch values := r.Header.Values(name); {
		case len(values) == 0, safe && name == api.HeaderIdempotencyKey: // a read may be repeated anyway
		case !has("header", name):
			add("header."+name, "this operation does not support this header. Send the request without the header")
		case notOnce(values) != "":
			add("header."+name, notOnce(values))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if name == api.HeaderBy || name == api.HeaderReason || name == api.HeaderTicket {
			if len(r.Header[name]) > 1 {
				add("header."+name, notOnce(r.Header[name]))
			}
		} else if strings.HasPrefix(name, "Quorate-") && !strings.EqualFold(name, HeaderCSRF) {
			add("header."+name, "unknown header")
		}
	}
	switch {
	case op.RequestBody == nil:
		if n, _ := r.Body.Read(make([]byte, 1)); n > 0 {
			add("body", "this operation accepts no request body")
		}
	case callerOf(r.Context()).op.maxBody == 0: // the others are files, with a reader of their own
		raw, _ := io.ReadAll(r.Body) // it is in memory
		r.Body = io.NopCloser(bytes.NewReader(raw))
		if json.Valid(raw) {
			a.inspect(gjson.ParseBytes(raw), op.RequestBody.Content["application/json"].Schema, "body", add)
		}
	}
	return out
}

func notOnce(values []string) string {
	switch {
	case len(values) > 1:
		return "the value is given more than once. Separate the items of a list with commas"
	case values[0] == "":
		return "the value is empty"
	}
	return ""
}

// inspect compares one value of valid JSON with its schema. It uses gjson, which reports repeated
// keys as json.Decoder.Token does, at a fraction of the cost. Every lease renewal is inspected.
func (a *API) inspect(value gjson.Result, s *huma.Schema, where string, add func(where, what string)) {
	if s != nil && s.Ref != "" {
		s = a.schemas.SchemaFromRef(s.Ref)
	}
	switch {
	case s == nil:
	case value.Type == gjson.String:
		add(where, textError(s, where, decodeString(value)))
	case value.Type == gjson.Null && !s.Nullable:
		add(where, "null is not allowed. Omit the field instead")
	case value.IsBool():
		word := "off"
		if value.Bool() {
			word = "on"
		}
		if slices.Contains(s.Enum, any(word)) {
			add(where, fmt.Sprintf("YAML 1.1 (as in Ansible) reads an unquoted %s as %s. Write %[1]q in quotes", word, value.Raw))
		}
	case value.IsArray():
		count := 0
		for _, item := range value.ForEach {
			a.inspect(item, s.Items, where+"["+strconv.Itoa(count)+"]", add)
			count++
		}
		add(where, countError(s.MaxItems, count, defaultItems))
	case value.IsObject():
		a.inspectObject(value, s, where, add)
	}
}

func (a *API) inspectObject(object gjson.Result, s *huma.Schema, where string, add func(where, what string)) {
	seen := map[string]bool{}
	values, isMap := s.AdditionalProperties.(*huma.Schema)
	for key, value := range object.ForEach {
		name := decodeString(key)
		field := s.Properties[name]
		if isMap {
			field = values
			add(where+" (a key)", lengthError(name, defaultItemBytes))
		}
		if seen[name] {
			add(where+"."+name, "the field is given more than once")
		} else if field == nil && s.Type == huma.TypeObject {
			add(where+"."+name, "unexpected property")
		}
		seen[name] = true
		a.inspect(value, field, where+"."+name, add)
	}
	if isMap {
		add(where, countError(s.MaxProperties, len(seen), defaultItems))
	}
}

// decodeString returns a string exactly as the handler will receive it from encoding/json.
func decodeString(value gjson.Result) string {
	if utf8.ValidString(value.Raw) && !strings.Contains(value.Raw, `\`) {
		return value.Str
	}
	var text string
	_ = json.Unmarshal([]byte(value.Raw), &text) // The body is known to be valid JSON.
	return text
}
