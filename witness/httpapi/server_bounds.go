package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness/api"
)

// Every string, list and map of a request has a size limit, which [API.faults] checks before the
// operation runs. A field sets its own limit with the tag maxLength, maxItems or maxProperties.
// Every other field gets a default from this file, so a new field cannot be unbounded by mistake.
// Package manifest limits configuration files.
const (
	defaultTextBytes  = 500
	defaultItemBytes  = 128 // of a string in a list, and of the key of a map
	defaultItems      = 32  // of a list or a map in the body
	defaultQueryItems = 5000
)

// textLimits has other defaults, by field name, for strings that cannot have a tag: the items of a
// list, and fields of types that responses use too.
var textLimits = map[string]int{"text": 4096, "logins": 300, "certificates": 300, "warnings": defaultTextBytes}

// textError returns why a string is too long, or "". location is its path, such as body.override[3].
func textError(s *huma.Schema, location, text string) string {
	if s.MaxLength != nil || len(s.Enum) > 0 { // The framework checks these.
		return ""
	}
	field, _, inList := strings.Cut(location[strings.LastIndexByte(location, '.')+1:], "[")
	limit := defaultTextBytes
	if inList {
		limit = defaultItemBytes
	}
	return lengthError(text, cmp.Or(textLimits[field], limit))
}

func lengthError(text string, limit int) string {
	if len(text) <= limit {
		return ""
	}
	return fmt.Sprintf("the value has %d bytes, but the limit is %d", len(text), limit)
}

// countError returns why a list or a map has too many items, or "". The framework checks the limit
// of a tag.
func countError(tag *int, count, limit int) string {
	if tag != nil || count <= limit {
		return ""
	}
	return fmt.Sprintf("there are %d items, but the limit is %d", count, limit)
}

// checkParameterSizes reports the path, query and header parameters that are too large.
func checkParameterSizes(op *huma.Operation, r *http.Request, add func(where, what string)) {
	for _, name := range []string{api.HeaderBy, api.HeaderReason, api.HeaderTicket} {
		add("header."+name, lengthError(r.Header.Get(name), defaultTextBytes))
	}
	query := r.URL.Query()
	for _, p := range op.Parameters {
		var values []string
		switch p.In {
		case "path":
			values = []string{r.PathValue(p.Name)}
		case "query":
			values = query[p.Name]
		case "header":
			values = r.Header.Values(p.Name)
		}
		location, schema := p.In+"."+p.Name, p.Schema
		if schema.Type == huma.TypeArray {
			values = strings.Split(strings.Join(values, ","), ",")
			add(location, countError(schema.MaxItems, len(values), defaultQueryItems))
			schema = schema.Items
		}
		for _, value := range values {
			add(location, textError(schema, location, value))
		}
	}
}
