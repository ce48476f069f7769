package escape

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/escape/escapetest"
)

func TestShellReadsTheSameWords(t *testing.T) {
	words := []string{"", "plain-1.a_b", "it's", "$(id)", "`id`", "a b;c", "*", "~", "#", "{a,b}", `"\`, "é"}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+Shell(words...)).Output()
	if want := strings.Join(words, "\n") + "\n"; err != nil || string(out) != want {
		t.Errorf("the shell read %q (error: %v), want %q", out, err, want)
	}
}

func TestShellEscapesControlCharacters(t *testing.T) {
	if got, want := Shell("a\n'$(id)'\\"), `$'a\012\047$(id)\047\134'`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if line := Shell(escapetest.Corpus...); Line(line) != line {
		t.Errorf("the line has control characters: %q", line)
	}
}

func TestShellCommandSeparatesOperandsFromOptions(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{ShellCommand("ctl status", nil), "ctl status"},
		{ShellCommand("ctl on", []string{"db1"}, "--reason", "a b"), "ctl on db1 --reason 'a b'"},
		{ShellCommand("ctl on", []string{"--yes"}, "--reason", "a b"), "ctl on --reason 'a b' -- --yes"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
