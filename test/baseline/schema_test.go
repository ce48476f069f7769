package baseline

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestOnlyIncompatibleChangesRemoveLines(t *testing.T) {
	const before = `{"additionalProperties": false, "description": "Text.", "required": ["title"],
		"parameters": [{"name": "by"}],
		"properties": {"title": {"type": "string"}, "mode": {"default": "on", "enum": ["on", "off"]}}}`
	for _, change := range []struct {
		from, to     string
		isCompatible bool
	}{
		{`"Text."`, `"Other text."`, true},
		{`["on", "off"]`, `["auto", "off", "on"]`, true},
		{`"mode":`, `"extra": {}, "mode":`, true},
		{`[{"name"`, `[{"name": "extra"}, {"name"`, true},
		{`[{"name"`, `[{"name": "extra", "required": true}, {"name"`, false},
		{`"title":`, `"heading":`, false},
		{`"string"`, `"number"`, false},
		{`"default": "on"`, `"default": "off"`, false},
		{`["on", "off"]`, `["on"]`, false},
		{`["title"]`, `["title", "mode"]`, false},
	} {
		must.Contain(t, before, change.from)
		after := strings.Replace(before, change.from, change.to, 1)
		missing := subtractLines(DescribeSchema(t, "a", []byte(before)), DescribeSchema(t, "a", []byte(after)))
		must.Equal(t, len(missing) == 0, change.isCompatible, change, missing)
	}
}
