package usererror

import (
	"errors"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestWrap(t *testing.T) {
	expand := strings.NewReplacer("HALF", strings.Repeat("x", Width/2), "LONG", strings.Repeat("x", Width)).Replace
	for name, want := range map[string]string{
		"a line that fits":      "LONG",
		"a single word":         "LONGLONG",
		"between words":         "HALF is not\n  ... HALF",
		"after a sentence":      "HALF is down.\n  ... It is old, and HALF",
		"after a clause":        "HALF is down at the moment,\n  ... and HALF",
		"before a command":      "HALF needs\n  ... `witnessctl fence on HALF`",
		"a long command":        "run\n  ... `witnessctl fence on LONG`\n  ... now",
		"a single backquote":    "HALF ` a\n  ... HALF",
		"a labeled field":       "fence       HALF\n            ... HALF",
		"the space of a prompt": "Fence\n  ... LONG? ",
	} {
		want = expand(want)
		if got := Wrap(Unwrap(want)); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestWrapSummariesKeepsDetailsAndTables(t *testing.T) {
	long := strings.Repeat("word ", 30)
	text := "Run this command:\n  witnessctl " + long + "\n| " + long + "|\n"
	if got := WrapSummaries(text); got != text {
		t.Errorf("got\n%s\nwant\n%s", got, text)
	}
}

func TestPrintStartsNoLineWithAPrompt(t *testing.T) {
	long := strings.Repeat("x", Width)
	for _, message := range []string{"db1 is down. db1$ reboot", "db1 says: $ reboot " + long, long + " db1$ reboot"} {
		var printed strings.Builder
		Print(&printed, "witnessctl", errors.New(message))
		if slices.ContainsFunc(strings.Split(printed.String(), "\n"), promptPattern.MatchString) {
			t.Errorf("a line looks like a command:\n%s", &printed)
		}
	}
}

func TestBreakEndsWithoutRoom(t *testing.T) {
	for _, text := range []string{"", " ", "ü", "ü  ü ", "` ü ü", "\xff \xff. ü"} {
		for width := -1; width < 6; width++ {
			if got := strings.Join(Break(text, width, Width), "\n  "); Unwrap(got) != text {
				t.Errorf("Break(%q, %d) returned %q", text, width, got)
			}
		}
	}
}

const testCommand = "`witnessctl fence confirm-off db1 --reason TEXT`"

// randomMessage returns one line with long names, punctuation, quotes and commands.
func randomMessage(r *rand.Rand) string {
	words := []string{
		"db1", "cannot", "be", "fenced:", "down.", "It", "failed,", "because", "(see", "below)", `"a`, `b"`, "Zürich",
		"payments-ledger-postgresql-replica-03.fra2.prod.example.com", "Last error:", testCommand,
		strings.Repeat("ü", Width+1),
	}
	message := make([]string, 1+r.IntN(40))
	for i := range message {
		message[i] = words[r.IntN(len(words))]
	}
	return strings.Join(message, " ")
}

func TestFirstLineFitsAndNothingIsLost(t *testing.T) {
	marks := regexp.MustCompile(`\n +(- |\.\.\. )?`)
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		message := "witnessctl: " + randomMessage(r)
		var printed strings.Builder
		Print(&printed, "witnessctl", errors.New(strings.TrimPrefix(message, "witnessctl: ")))
		for name, got := range map[string]string{
			"Print": printed.String(), "Fold": Fold(message), "Wrap": Wrap(message),
		} {
			if first, _, _ := strings.Cut(got, "\n"); !fitsWidth(first, 0) {
				t.Fatalf("%s: the first line is too long:\n%s", name, got)
			}
			if !slices.Equal(strings.Fields(marks.ReplaceAllString(got, " ")), strings.Fields(message)) {
				t.Fatalf("%s changed the words of %q:\n%s", name, message, got)
			}
			if strings.Count(got, testCommand) != strings.Count(message, testCommand) && name == "Wrap" {
				t.Fatalf("%s broke a command:\n%s", name, got)
			}
		}
		if got := Unwrap(Wrap(message)); got != message {
			t.Fatalf("Unwrap returned %q, want %q", got, message)
		}
	}
}
