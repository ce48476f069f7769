package httpapi_test

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/quorate/quorate/test/must"
)

type field struct {
	Type                any
	Description, Format string
	Enum                []any
	Open                []any  `json:"x-extensible-enum"`
	Unit                string `json:"x-unit"`
}

// schemaFields returns the fields of all schemas in the OpenAPI document, keyed by "Schema.field".
func schemaFields(t *testing.T) map[string]field {
	out := map[string]field{}
	for schema, s := range expectJSON[struct {
		Components struct {
			Schemas map[string]struct{ Properties map[string]field }
		}
	}](newDemo(t), http.StatusOK, "GET", "/openapi.json", "").Components.Schemas {
		for name, f := range s.Properties {
			out[schema+"."+name] = f
		}
	}
	return out
}

var constant = regexp.MustCompile(`(?m)^(?:\t|const )([A-Z]\w*) +(\w*) *= "([^"]*)"`)

// The enums in description.yaml must match the Go constants. A new constant thus has to be added
// there, where it is reviewed against the compatibility promise in docs/reference/http-api.md.
func TestEnumsMatchConstants(t *testing.T) {
	var notes struct {
		Words []struct {
			Go string
			Of []string
		}
	}
	must.NoError(t, yaml.Unmarshal(must.ReadFile(t, "description.yaml"), &notes))
	described := schemaFields(t)
	for _, w := range notes.Words {
		folder, pattern, ok := strings.Cut(w.Go, " ")
		if !ok {
			continue
		}
		var consts []string
		for _, file := range must.Get(filepath.Glob("../../" + folder + "/*.go"))(t) {
			for _, c := range constant.FindAllStringSubmatch(string(must.ReadFile(t, file)), -1) {
				if slices.ContainsFunc(c[1:3], regexp.MustCompile(pattern).MatchString) {
					consts = append(consts, c[3])
				}
			}
		}
		slices.Sort(consts)
		for _, name := range w.Of {
			var words []string
			for _, word := range append(described[name].Enum, described[name].Open...) {
				words = append(words, word.(string))
			}
			if slices.Sort(words); len(words) == 0 || !slices.Equal(words, consts) {
				t.Errorf("%s has %q, and the code has %q", name, words, consts)
			}
		}
	}
}

// A field whose description mentions a unit of time must also have a machine-readable unit or
// format.
func TestTimesHaveUnits(t *testing.T) {
	number, text := regexp.MustCompile(`(Unix milli|Unix |nano|milli|\b)seconds`), regexp.MustCompile(
		`(such as|default) \d+[smh]\b`,
	)
	for name, f := range schemaFields(t) {
		said := strings.ToLower(strings.ReplaceAll(number.FindString(f.Description), " ", "-"))
		isNumeric := f.Type == "integer" || f.Type == "number"
		if isNumeric && said != "" && f.Unit != said {
			t.Errorf("%s is %q, and has the unit %q", name, f.Description, f.Unit)
		}
		if f.Type == "string" && text.MatchString(f.Description) && f.Format != "go-duration" {
			t.Errorf("%s is %q, and has no format", name, f.Description)
		}
	}
}

// oapi-codegen 2.9.0 names several types after each operation. If a schema has one of these names,
// the generated client does not compile.
func TestSchemaNamesDifferFromGeneratedTypes(t *testing.T) {
	document := expectJSON[struct {
		Paths      map[string]map[string]struct{ OperationID string }
		Components struct{ Schemas map[string]any }
	}](newDemo(t), http.StatusOK, "GET", "/openapi.json", "")
	operationByType := map[string]string{}
	for _, operations := range document.Paths {
		for _, operation := range operations {
			prefix := strings.ToLower(strings.ReplaceAll(operation.OperationID, "-", ""))
			for _, suffix := range []string{"response", "params", "jsonrequestbody"} {
				operationByType[prefix+suffix] = operation.OperationID
			}
		}
	}
	for schema := range document.Components.Schemas {
		if operation, exists := operationByType[strings.ToLower(schema)]; exists {
			t.Errorf("rename the schema %s, because oapi-codegen uses that name for operation %s", schema, operation)
		}
	}
}
