package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/httpapi"
)

// inputSchema is the part of a JSON Schema that says what shape an input has.
type inputSchema struct {
	Ref                  string `json:"$ref"`
	Type                 any
	Items                *inputSchema
	Properties           map[string]*inputSchema
	AdditionalProperties json.RawMessage
	MaxItems             int
}

// oversized maps the location of each string, list and map to a body in which that one is too
// large.
type oversized map[string]any

// tooLong is longer than any field may be, and short enough for the limit of a whole request.
var tooLong = strings.Repeat("x", 20000)

const tooMany = 300

// sizeError matches what follows the location in an error about a size or a fixed set of values.
const sizeError = `(: (the value has|there are) \d+ |: expected (array |object )?(length|with at most)|(\[0\])?: ` +
	`expected value to be one of)`

// oversizedBodies walks a schema, and returns one value for each string, list and map in it, in
// which only that part is too large. at is the location of the schema.
func oversizedBodies(t *testing.T, schemas map[string]*inputSchema, s *inputSchema, at string) oversized {
	if s.Ref != "" {
		s = schemas[path.Base(s.Ref)]
	}
	out, values := oversized{}, new(inputSchema)
	kind := fmt.Sprint(s.Type)
	switch {
	case strings.Contains(kind, "string"):
		out[at+":"] = tooLong
	case strings.Contains(kind, "array"):
		out[at+":"] = make([]int, max(tooMany, s.MaxItems+1))
		for location, item := range oversizedBodies(t, schemas, s.Items, at+"[0]") {
			out[location] = []any{item}
		}
	case strings.Contains(kind, "object") && json.Unmarshal(s.AdditionalProperties, values) == nil:
		many := map[string]int{}
		for i := range tooMany {
			many[fmt.Sprint(i)] = 0
		}
		out[at+":"] = many
		out[at+" (a key):"] = map[string]int{tooLong: 0}
		for location, value := range oversizedBodies(t, schemas, values, at+".k") {
			out[location] = map[string]any{"k": value}
		}
	case strings.Contains(kind, "object"):
		for name, field := range s.Properties {
			for location, value := range oversizedBodies(t, schemas, field, at+"."+name) {
				out[location] = map[string]any{name: value}
			}
		}
	case s.Type == nil:
		t.Errorf("%s has no type, so nothing limits its size", at)
	}
	return out
}

// Every string, list and map of every operation is refused for its size before anything is logged.
func TestEveryInputIsBounded(t *testing.T) {
	d, _ := newSecuredDemo(t)
	doc := expectJSON[struct {
		Components struct{ Schemas map[string]*inputSchema }
		Paths      map[string]map[string]struct {
			Parameters  []struct{ In, Name string }
			RequestBody struct {
				Content map[string]struct{ Schema *inputSchema }
			}
		}
	}](d, http.StatusOK, "GET", "/openapi.json", "", "Who", "admin")
	index, checked := d.mem.State().Index, 0
	pathParameter := regexp.MustCompile(`\{\w+\}`)
	for route, id := range d.documentedOperations() {
		// These are served without the framework, and put no input into the log.
		if !strings.HasPrefix(route[1], "/v1/") || strings.HasSuffix(id, "-provider") {
			continue
		}
		op := doc.Paths[route[1]][strings.ToLower(route[0])]
		refused := func(location, target, body string, header ...string) {
			t.Helper()
			checked++
			target = pathParameter.ReplaceAllString(target, "1")
			res, raw := d.doRequest(route[0], target, body, append(header, "Who", "admin")...)
			var problem httpapi.Problem
			_ = json.Unmarshal([]byte(raw), &problem) // A different kind of body fails the check below.
			size := regexp.MustCompile(regexp.QuoteMeta(strings.TrimSuffix(location, ":")) + sizeError)
			if res.StatusCode != http.StatusBadRequest || !size.MatchString(problem.Message) {
				t.Errorf("%s: %s is not refused for its size: %d %.300s", id, location, res.StatusCode, problem.Message)
			}
		}
		for _, p := range op.Parameters {
			switch location := p.In + "." + p.Name + ":"; p.In {
			case "path":
				refused(location, strings.Replace(route[1], "{"+p.Name+"}", tooLong, 1), "")
			case "query":
				refused(location, route[1]+"?"+p.Name+"="+tooLong, "")
			case "header":
				refused(location, route[1], "", p.Name, tooLong)
			}
		}
		for _, name := range []string{api.HeaderBy, api.HeaderReason, api.HeaderTicket} {
			refused("header."+name+":", route[1], "", name, tooLong)
		}
		// Configuration files are limited by package manifest, and an update never enters the log.
		isFile := strings.HasSuffix(id, "-config") || id == "put-update"
		if content, ok := op.RequestBody.Content["application/json"]; ok && !isFile {
			bodies := oversizedBodies(t, doc.Components.Schemas, content.Schema, "body")
			for _, location := range slices.Sorted(maps.Keys(bodies)) {
				refused(location, route[1], string(must.Get(json.Marshal(bodies[location]))(t)))
			}
		}
	}
	must.Equal(t, d.mem.State().Index, index)
	if checked < 500 {
		t.Errorf("only %d inputs were checked", checked)
	}
}
