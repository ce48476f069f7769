package usererror

import (
	"strings"
	"testing"
)

func TestFold(t *testing.T) {
	expand := strings.NewReplacer("LONG", strings.Repeat("x", Width)).Replace
	for _, want := range []string{
		"A short line. It is unchanged.\n",
		"\ndemo is down.\n  - LONG.\n  - $ reboot\nThe next line.\n",
		"dry run: the request would be rejected:\n  - LONG",
		"warning: demo.yaml:9: db1 cannot be fenced,\n  - because LONG",
		"advice partial:\n  - db1 is primary, but LONG",
		"app.a.test. CNAME has no target.\n  - LONG",
		"demo is down.\n  - Last error: LONG. Check the BMC.",
		"run the following command now\n  ... `a: b. LONG`",
	} {
		if got := Fold(expand(strings.ReplaceAll(Unwrap(want), "\n"+DetailMark, " "))); got != expand(want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if got, want := Fold(expand("  It failed. LONG")), expand("  It failed.\n    - LONG"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
