package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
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

// The huma framework, like net/http and encoding/json below it, picks one of two duplicate values,
// ignores case, and skips what it cannot parse. That could turn a dry run into a power-off, so this
// file refuses all such requests.

// safetyHeaders are the headers on which a client relies for some guarantee. An operation that does
// not support one of them refuses the request instead of ignoring the header.
var safetyHeaders = []string{
	api.HeaderIdempotencyKey, "X-Idempotency-Key", "If-Match", "If-None-Match", "If-Unmodified-Since", "Last-Event-ID",
	"X-HTTP-Method-Override", "Content-Encoding",
}

// maxFormatErrors is the maximum number of format errors that are reported for one request.
const maxFormatErrors = 20

// addErrorFunc records an error at a location in the request, such as body.host. It ignores a nil
// error.
type addErrorFunc func(location string, err error)

// findFormatErrors returns the errors in the form of a request that the framework does not detect:
// unknown, duplicate, empty or oversized parameters, headers and JSON fields. Each item has the
// form "location: message". A request with such errors is rejected, so that a misspelled parameter
// is not silently ignored.
func findFormatErrors(schemas huma.Registry, op *huma.Operation, r *http.Request) (out []string) {
	add := func(location string, err error) {
		if err != nil && len(out) < maxFormatErrors {
			out = append(out, location+": "+err.Error())
		}
	}
	checkQuery(op, r, add)
	checkParameterSizes(op, r, add)
	checkHeaders(op, r, add)
	switch {
	case op.RequestBody == nil:
		if n, _ := r.Body.Read(make([]byte, 1)); n > 0 {
			add("body", errors.New("this operation accepts no request body"))
		}
	case callerOf(r.Context()).op.maxBody == 0: // Other bodies are files, which have their own parsers.
		raw, _ := io.ReadAll(r.Body) // The body is already in memory.
		r.Body = io.NopCloser(bytes.NewReader(raw))
		if json.Valid(raw) {
			inspectValue(schemas, gjson.ParseBytes(raw), op.RequestBody.Content["application/json"].Schema, "body", add)
		}
	}
	return out
}

// checkQuery reports a malformed query, and its unknown, duplicate or empty parameters.
func checkQuery(op *huma.Operation, r *http.Request, add addErrorFunc) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	add("query", err)
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !hasParameter(op, "query", name) {
			add("query."+name, errors.New("unknown query parameter"))
		} else if err := checkSingleValue(query[name]); err != nil && !isRepeatable(op, name) {
			add("query."+name, err)
		}
	}
}

// checkHeaders reports safety headers that are unsupported, duplicate or empty, and Quorate headers
// that are unknown or duplicate.
func checkHeaders(op *huma.Operation, r *http.Request, add addErrorFunc) {
	for _, name := range safetyHeaders {
		switch values := r.Header.Values(name); {
		case len(values) == 0:
		case op.Method == http.MethodGet && name == api.HeaderIdempotencyKey: // A read is always safe to repeat.
		case !hasParameter(op, "header", name):
			add("header."+name,
				errors.New("this operation does not support this header. Send the request without the header"))
		default:
			add("header."+name, checkSingleValue(values))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if name == api.HeaderBy || name == api.HeaderReason || name == api.HeaderTicket {
			if len(r.Header[name]) > 1 {
				add("header."+name, checkSingleValue(r.Header[name]))
			}
		} else if strings.HasPrefix(name, "Quorate-") && !strings.EqualFold(name, HeaderCSRF) {
			add("header."+name, errors.New("unknown header"))
		}
	}
}

// hasParameter reports whether an operation defines a parameter. in is "query" or "header".
func hasParameter(op *huma.Operation, in, name string) bool {
	return slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool { return p.In == in && p.Name == name })
}

// isRepeatable reports whether a parameter is a list that is given by repeating the parameter.
func isRepeatable(op *huma.Operation, name string) bool {
	return slices.ContainsFunc(op.Parameters, func(p *huma.Param) bool {
		return p.Name == name && p.Explode != nil && *p.Explode
	})
}

// checkSingleValue returns an error if a parameter or header is given more than once, or is empty.
// values must have at least one item.
func checkSingleValue(values []string) error {
	switch {
	case len(values) > 1:
		return errors.New("the value is given more than once. Separate the items of a list with commas")
	case values[0] == "":
		return errors.New("the value is empty")
	}
	return nil
}

// inspectValue compares a valid JSON value with its schema, recursively. It reports oversized
// values, forbidden nulls, and booleans that were meant as "on" or "off".
//
// It uses gjson, which reports repeated keys as json.Decoder.Token does, at a fraction of the cost.
// That matters because every lease renewal is inspected.
func inspectValue(schemas huma.Registry, value gjson.Result, s *huma.Schema, where string, add addErrorFunc) {
	if s != nil && s.Ref != "" {
		s = schemas.SchemaFromRef(s.Ref)
	}
	switch {
	case s == nil:
	case value.Type == gjson.String:
		add(where, checkTextLength(s, where, decodeString(value)))
	case value.Type == gjson.Null && !s.Nullable:
		add(where, errors.New("null is not allowed. Omit the field instead"))
	case value.IsBool():
		word := "off"
		if value.Bool() {
			word = "on"
		}
		if slices.Contains(s.Enum, any(word)) {
			add(where, fmt.Errorf("YAML 1.1 (as in Ansible) reads an unquoted %s as %s. Write %[1]q in quotes",
				word, value.Raw))
		}
	case value.IsArray():
		count := 0
		for _, item := range value.ForEach {
			inspectValue(schemas, item, s.Items, where+"["+strconv.Itoa(count)+"]", add)
			count++
		}
		add(where, checkItemCount(s.MaxItems, count, defaultItems))
	case value.IsObject():
		inspectObject(schemas, value, s, where, add)
	}
}

// inspectObject reports duplicate and unknown fields of a JSON object, and inspects each value.
// Names must match exactly, including their case. For a map, it also limits the size and the
// number of the keys.
func inspectObject(schemas huma.Registry, object gjson.Result, s *huma.Schema, where string, add addErrorFunc) {
	seen := map[string]bool{}
	values, isMap := s.AdditionalProperties.(*huma.Schema)
	for key, value := range object.ForEach {
		name := decodeString(key)
		field := s.Properties[name]
		if isMap {
			field = values
			add(where+" (a key)", checkLength(name, defaultItemBytes))
		}
		if seen[name] {
			add(where+"."+name, errors.New("the field is given more than once"))
		} else if field == nil && s.Type == huma.TypeObject {
			add(where+"."+name, errors.New("unexpected property"))
		}
		seen[name] = true
		inspectValue(schemas, value, field, where+"."+name, add)
	}
	if isMap {
		add(where, checkItemCount(s.MaxProperties, len(seen), defaultItems))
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
