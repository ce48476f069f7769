package httpapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/quorate/quorate/witness/api"
)

// Every string, list and map of a request has a size limit, which [API.findFormatErrors] checks
// before the operation runs. A field sets its own limit with the tag maxLength, maxItems or
// maxProperties. Every other field gets a default from this file, so a new field cannot be
// unbounded by mistake. Package manifest limits configuration files.
const (
	defaultTextBytes  = 500
	defaultItemBytes  = 128 // This limits a string in a list, and the key of a map.
	defaultItems      = 32  // This limits a list or a map in the body.
	defaultQueryItems = 5000
)

// textLimits has other defaults, by field name, for strings that cannot have a tag: the items of a
// list, and fields of types that responses use too.
var textLimits = map[string]int{"text": 4096, "logins": 300, "certificates": 300, "warnings": defaultTextBytes}

// checkTextLength returns an error if a string without a limit in its schema exceeds the default
// limit. location is the path of the string, such as body.override[3].
func checkTextLength(s *huma.Schema, location, text string) error {
	if s.MaxLength != nil || len(s.Enum) > 0 { // The framework checks these.
		return nil
	}
	field, _, inList := strings.Cut(location[strings.LastIndexByte(location, '.')+1:], "[")
	limit := defaultTextBytes
	if inList {
		limit = defaultItemBytes
	}
	return checkLength(text, cmp.Or(textLimits[field], limit))
}

// checkLength returns an error if text has more than limit bytes.
func checkLength(text string, limit int) error {
	if len(text) <= limit {
		return nil
	}
	return fmt.Errorf("the value has %d bytes, but the limit is %d", len(text), limit)
}

// checkItemCount returns an error if a list or a map has more than limit items. It returns nil if
// the field has its own limit in a tag, because the framework checks that.
func checkItemCount(tag *int, count, limit int) error {
	if tag != nil || count <= limit {
		return nil
	}
	return fmt.Errorf("there are %d items, but the limit is %d", count, limit)
}

// checkParameterSizes reports the path, query and header parameters that are too large.
func checkParameterSizes(op *huma.Operation, r *http.Request, add addErrorFunc) {
	for _, name := range []string{api.HeaderBy, api.HeaderReason, api.HeaderTicket} {
		add("header."+name, checkLength(r.Header.Get(name), defaultTextBytes))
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
			add(location, checkItemCount(schema.MaxItems, len(values), defaultQueryItems))
			schema = schema.Items
		}
		for _, value := range values {
			add(location, checkTextLength(schema, location, value))
		}
	}
}
