package baseline

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// proseKeywords are the keywords of JSON Schema and OpenAPI that only document an interface.
var proseKeywords = []string{"$comment", "description", "example", "examples", "info", "summary", "tags", "title"}

// DescribeSchema returns one line for each statement of a JSON Schema or an OpenAPI document, without
// its prose. A new optional field, operation or enum value only adds lines.
func DescribeSchema(t testing.TB, name string, document []byte) []string {
	t.Helper()
	var root any
	must.NoError(t, json.Unmarshal(document, &root))
	return describeValue(name, root)
}

func describeValue(path string, value any) (lines []string) {
	switch value := value.(type) {
	case map[string]any:
		return describeObject(path, value)
	case []any:
		for _, element := range value {
			lines = append(lines, describeValue(path+identifyElement(element), element)...)
		}
		return lines
	}
	return []string{fmt.Sprintf("%s = %#v", path, value)}
}

func describeObject(path string, object map[string]any) (lines []string) {
	for keyword, value := range object {
		if fields, ok := value.(map[string]any); ok && keyword == "properties" {
			for name, field := range fields {
				lines = append(lines, describeValue(path+"."+name, field)...)
			}
		} else if !slices.Contains(proseKeywords, keyword) {
			lines = append(lines, describeValue(path+" "+keyword, value)...)
		}
	}
	// Only input rejects unknown fields. Another required field or parameter would reject input that
	// was valid, so their number is recorded too.
	if object["additionalProperties"] == false {
		required, _ := object["required"].([]any)
		lines = append(lines, fmt.Sprintf("%s requires %d fields", path, len(required)))
	}
	if parameters, ok := object["parameters"].([]any); ok {
		isOptional := func(parameter any) bool { return parameter.(map[string]any)["required"] != true }
		required := slices.DeleteFunc(slices.Clone(parameters), isOptional)
		lines = append(lines, fmt.Sprintf("%s requires %d parameters", path, len(required)))
	}
	if len(lines) == 0 {
		return []string{path}
	}
	return lines
}

// identifyElement returns the name of a parameter, or the condition of a conditional schema. Unlike
// the position in its list, this stays the same when elements are added.
func identifyElement(element any) string {
	object, _ := element.(map[string]any)
	if condition, ok := object["if"].(map[string]any); ok {
		lines := describeValue("if", condition["properties"])
		slices.Sort(lines)
		return "[" + strings.Join(lines, ", ") + "]"
	}
	if name, ok := object["name"].(string); ok {
		return "[" + name + "]"
	}
	return ""
}
