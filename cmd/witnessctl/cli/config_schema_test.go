package cli

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/docs/reference/schema"
	"github.com/quorate/quorate/test/must"
)

func TestConfigSchemaPrintsThePublishedSchema(t *testing.T) {
	printed := func(args ...string) (code int, out string) {
		var stdout, stderr bytes.Buffer
		code = Run(t.Context(), append([]string{"config", "schema"}, args...), &bytes.Buffer{}, &stdout, &stderr)
		return code, stdout.String()
	}
	for _, format := range schema.Formats {
		_, out := printed(format)
		must.Equal(t, out, string(must.ReadFile(t, "../../../docs/reference/schema/"+format+".schema.json")), format)
	}
	_, out := printed()
	must.Contain(t, out, `"title": "Quorate cluster configuration"`)
	if code, _ := printed("patroni"); code == ExitOK {
		t.Error("an unknown format was accepted")
	}
}
