package fakeproxmox

import (
	"encoding/json"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestAppendJSONMatchesStandardLibrary(t *testing.T) {
	for _, value := range []any{
		nil, -1, int64(2), 0.5, "", "plain text", `"`, `\`, "<", ">", "&", "\n", "\u2028", "\xff",
		object(nil),
		object{},
		[]object(nil),
		[]object{},
		object{"b": 1, "a\n": nil, "c": []object{{"d": object{"e": "f"}}, nil, {}}},
	} {
		must.Equal(t, string(appendJSON(nil, value)), string(must.Get(json.Marshal(value))(t)))
	}
}
