package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/membership"
)

// The requester of a power-off writes its reason. Control characters in the reason must not be able
// to erase the line that tells the approver what they approve.
func TestControlCharactersAreEscaped(t *testing.T) {
	const reason = "tests\x1b[2K\rrequest 7 of anna: nothing of note\u009b2K\u202eoff"
	var out bytes.Buffer
	a := &app{out: &out, err: newEscapingWriter(&out), format: formatTable}
	must.NoError(t, a.print(nil, func(w io.Writer) { fmt.Fprintf(w, "db1\toff: %s\n", reason) }))
	must.NoError(t, a.printEvent(&api.Event{Text: reason}))
	a.reportError(errors.New(reason))
	got := out.String()
	hasControls := strings.ContainsAny(got, "\x1b\r\u009b\u202e")
	if hasControls || strings.Count(got, "tests") != 3 || !strings.HasPrefix(got, "db1\toff") {
		t.Errorf("%q", out.String())
	}
}

// A database host controls the names and states of its members. A line break in them must not start
// a new line in the output on which operators base their decisions.
func TestMemberDataCannotForgeALine(t *testing.T) {
	fx := newFixture(t)
	fx.mem.Put(fx.t, "members/x\nFORGED", `{"role":"replica\nFORGED","state":"running\\\nFORGED"}`, 2)
	fx.mem.Put(fx.t, "members/pg3", `{"role":"replica","state":"odd\nFORGED"}`, 3)
	seen := 0
	for _, command := range []string{
		"status",
		"events",
		"cluster list",
		"cluster show demo",
		"cluster explain demo",
		"switchover demo --to pg3 --by anna --reason r --dry-run",
	} {
		out := fx.runCommand(command)
		if seen += strings.Count(out, "FORGED"); strings.Count(out, "FORGED") != strings.Count(out, `\nFORGED`) {
			t.Errorf("%s:\n%s", command, out)
		}
	}
	if seen < 3 || !strings.Contains(fx.runCommand("cluster show demo -o json"), `"odd\nFORGED"`) {
		t.Errorf("shown %d times; or programs do not get it as it came", seen)
	}
}

// Hostile text from a member, a user or a client must produce as many lines and columns as harmless
// text.
func TestHostileTextKeepsTheLayout(t *testing.T) {
	shape := func(text string) (out []string) {
		fx, said := newFixture(t), escapetest.WithMarkers("", text)
		m, _ := json.Marshal(map[string]any{"role": said, "state": said, "tags": map[string]string{said: said}})
		fx.mem.Put(fx.t, "members/"+said, string(m), 2)
		fx.mem.Put(fx.t, "members/pg3", string(m), 3)
		fx.applyCommand(membership.Certificate{Serial: "1", Kind: "principal", Name: said, By: said, NotAfter: 1 << 33})
		fx.applyCommand(cluster.RequestCmd{
			Request: cluster.Request{
				Kind:    cluster.RequestSwitchover,
				Cluster: "demo",
				To:      "pg2",
				By:      said,
				Reason:  said,
			},
		})
		fx.runUntilIdle()
		for _, command := range []string{
			"status", "status --watch --once", "events", "cluster show demo", "cluster explain demo",
			"cluster history demo", "cluster history demo --id last", "cert list", "access review",
		} {
			for _, format := range []string{formatTable, formatJSON, formatYAML} {
				page, columns := fx.runCommand(command+" -o "+format), 0
				if err := escapetest.Check(page); err != nil {
					t.Errorf("%s -o %s: %v", command, format, err)
				}
				for line := range strings.Lines(page) {
					if line[0] == '|' {
						columns += strings.Count(line, "|")
					}
				}
				lines := strings.Count(page, "\n")
				if format == formatTable { // A long message continues on lines that are marked as details.
					lines -= strings.Count(page, "\n"+detailMark)
				}
				out = append(out, fmt.Sprintln(command, format, lines, columns))
			}
		}
		return out
	}
	want := shape("harmless")
	for _, text := range escapetest.Corpus {
		if got := shape(text); !slices.Equal(got, want) {
			t.Errorf("%q:\n%s\nwant\n%s", text, got, want)
		}
	}
}

// On a terminal, no line is wider than the terminal, except for commands, which must be copied
// whole. Wrapping loses no word.
func TestOutputFitsTheTerminal(t *testing.T) {
	fx := newFixture(t)
	fx.triggerEvent("bmc silent")
	fx.triggerEvent("pg1 dies")
	fx.runUntilIdle()
	for _, line := range []string{
		"status", "status --watch --once", "cluster list", "cluster show demo", "cluster explain demo",
		"cluster history demo", "cluster history demo --id last", "fence status", "fence history", "events --since 1",
		"doctor --config /nonexistent",
	} {
		t.Run(line, func(t *testing.T) {
			keys, tty := openPTY(t)

			plain := fx.runCommand("--server $UP " + line)
			words := map[bool]string{}
			for _, cols := range []int{0, 80} {
				p := &outputBuffer{cols: cols}
				p.WriteString(plain)
				text := usererror.Unwrap(strings.Join(p.renderLines(), "\n"))
				words[cols == 0] = strings.Join(strings.Fields(text), " ")
			}
			if words[true] != words[false] {
				t.Errorf("wrapping changed the words, want the same words in both outputs:\n%s\n%s",
					words[true], words[false])
			}
			if isTerminal(tty) {
				out := new(outputRecorder)
				go func() { _, _ = io.Copy(out, keys) }()
				Run(t.Context(), append(strings.Fields(line), "--server", fx.urls["UP"]), tty, tty, out)
				_, _ = tty.WriteString("THE END\n")
				out.waitFor(t, "THE END")
				for l := range strings.Lines(ansiEscapePattern.ReplaceAllString(out.String(), "")) {
					if l = strings.TrimRight(l, "\r\n"); utf8.RuneCountInString(l) > 80 &&
						!commandLinePattern.MatchString(l) {
						t.Errorf("%d columns: %s", utf8.RuneCountInString(l), l)
					}
				}
			}
		})
	}
}

func TestColors(t *testing.T) {
	for _, c := range []struct {
		term, no string
		want     bool
	}{{"xterm", "", true}, {"xterm", "1", false}, {"dumb", "", false}, {"", "", false}} {
		t.Setenv("TERM", c.term)
		t.Setenv("NO_COLOR", c.no)
		if isColorEnabled() != c.want {
			t.Errorf("TERM=%q NO_COLOR=%q: colours %t", c.term, c.no, !c.want)
		}
	}
	for line, want := range map[string]string{
		"down: demo: nobody":            red + "down" + resetStyle + ": demo: nobody",
		"| demo | pg1 | protected |":    "| demo | pg1 | " + green + "protected" + resetStyle + " |",
		"      $ witnessctl fence on x": "      $ " + bold + "witnessctl fence on x" + resetStyle,
		"the network is down":           "the network is down",
	} {
		if got := colorizeLine(line); got != want {
			t.Errorf("%q is painted %q", line, got)
		}
	}
}

var ansiEscapePattern = regexp.MustCompile(`\x1b\[[0-9;?]*[a-zA-Z]`)

func TestReadOnlyNoteShowsTheTimeWithoutQuorum(t *testing.T) {
	noContactYet := time.Duration(math.MaxInt64).Seconds()
	for age, want := range map[float64]string{42: "for 42s.", noContactYet: "for an unknown time."} {
		var out strings.Builder
		writeReadOnlyNote(&out, &api.Meta{Node: "w3", ReadOnly: true, Age: age})
		if !strings.Contains(out.String(), want) {
			t.Errorf("the note for an age of %v seconds does not contain %q: %s", age, want, out.String())
		}
	}
}
