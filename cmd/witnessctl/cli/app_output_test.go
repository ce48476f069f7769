package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape/escapetest"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/membership"
)

// Whoever asks for a power-off writes the reason. It must not be able to wipe the line
// that tells the second person what they agree to.
func TestNobodyCommandsTheTerminal(t *testing.T) {
	const reason = "tests\x1b[2K\rrequest 7 of anna: nothing of note\u009b2K\u202eoff"
	var out bytes.Buffer
	a := &app{out: &out, err: shown(&out), format: formatTable}
	must.NoError(t, a.print(nil, func(w io.Writer) { fmt.Fprintf(w, "db1\toff: %s\n", reason) }))
	must.NoError(t, a.printEvent(&api.Event{Text: reason}))
	a.exit(errors.New(reason))
	if strings.ContainsAny(out.String(), "\x1b\r\u009b\u202e") || strings.Count(out.String(), "tests") != 3 || !strings.HasPrefix(out.String(), "db1\toff") {
		t.Errorf("%q", out.String())
	}
}

// A database host writes the names and states of its members. It gets no line of its own in what people decide by.
func TestNobodyForgesALine(t *testing.T) {
	tr := newTrio(t)
	tr.mem.Put(tr.t, "members/x\nFORGED", `{"role":"replica\nFORGED","state":"running\\\nFORGED"}`, 2)
	tr.mem.Put(tr.t, "members/pg3", `{"role":"replica","state":"odd\nFORGED"}`, 3)
	seen := 0
	for _, command := range []string{"status", "events", "cluster list", "cluster show demo", "cluster explain demo", "switchover demo --to pg3 --by anna --reason r --dry-run"} {
		out := tr.command(command)
		if seen += strings.Count(out, "FORGED"); strings.Count(out, "FORGED") != strings.Count(out, `\nFORGED`) {
			t.Errorf("%s:\n%s", command, out)
		}
	}
	if seen < 3 || !strings.Contains(tr.command("cluster show demo -o json"), `"odd\nFORGED"`) {
		t.Errorf("shown %d times; or programs do not get it as it came", seen)
	}
}

// Whatever a member, a person or a program says, there are as many lines and columns as with a harmless word.
func TestHostileTextKeepsTheShape(t *testing.T) {
	shape := func(text string) (out []string) {
		tr, said := newTrio(t), escapetest.WithMarkers("", text)
		m, _ := json.Marshal(map[string]any{"role": said, "state": said, "tags": map[string]string{said: said}})
		tr.mem.Put(tr.t, "members/"+said, string(m), 2)
		tr.mem.Put(tr.t, "members/pg3", string(m), 3)
		tr.apply(membership.Certificate{Serial: "1", Kind: "principal", Name: said, By: said, NotAfter: 1 << 33})
		tr.apply(cluster.RequestCmd{Request: cluster.Request{Kind: cluster.RequestSwitchover, Cluster: "demo", To: "pg2", By: said, Reason: said}})
		tr.work()
		for _, command := range []string{"status", "status --watch --once", "events", "cluster show demo", "cluster explain demo", "cluster history demo", "cluster history demo --id last", "cert list", "access review"} {
			for _, format := range []string{formatTable, formatJSON, formatYAML} {
				page, columns := tr.command(command+" -o "+format), 0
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

// On a terminal nothing is wider than it, but commands, which must be copied whole;
// and nothing is lost by folding.
func TestPagesFit(t *testing.T) {
	tr := newTrio(t)
	tr.event("bmc silent")
	tr.event("pg1 dies")
	tr.work()
	for _, line := range []string{"status", "status --watch --once", "cluster list", "cluster show demo", "cluster explain demo", "cluster history demo", "cluster history demo --id last", "fence status", "fence history", "events --since 1", "doctor --config /nonexistent"} {
		t.Run(line, func(t *testing.T) {
			keys, tty := pty(t)

			plain := tr.command("--server $UP " + line)
			words := map[bool]string{}
			for _, cols := range []int{0, 80} {
				p := &page{cols: cols}
				p.WriteString(plain)
				words[cols == 0] = strings.Join(strings.Fields(strings.Join(p.lines(), " ")), " ")
			}
			if words[true] != words[false] {
				t.Errorf("folding loses words:\n%s\n%s", words[true], words[false])
			}
			if isTerminal(tty) {
				out := new(watcher)
				go func() { _, _ = io.Copy(out, keys) }()
				Run(t.Context(), append(strings.Fields(line), "--server", tr.urls["UP"]), tty, tty, out)
				_, _ = tty.WriteString("THE END\n")
				out.until(t, "THE END")
				for l := range strings.Lines(ansi.ReplaceAllString(out.String(), "")) {
					if l = strings.TrimRight(l, "\r\n"); utf8.RuneCountInString(l) > 80 && !prompted.MatchString(l) {
						t.Errorf("%d columns: %s", utf8.RuneCountInString(l), l)
					}
				}
			}
		})
	}
}

func TestColours(t *testing.T) {
	for _, c := range []struct {
		term, no string
		want     bool
	}{{"xterm", "", true}, {"xterm", "1", false}, {"dumb", "", false}, {"", "", false}} {
		t.Setenv("TERM", c.term)
		t.Setenv("NO_COLOR", c.no)
		if coloured() != c.want {
			t.Errorf("TERM=%q NO_COLOR=%q: colours %t", c.term, c.no, !c.want)
		}
	}
	for line, want := range map[string]string{
		"down: demo: nobody":            red + "down" + plainT + ": demo: nobody",
		"| demo | pg1 | protected |":    "| demo | pg1 | " + green + "protected" + plainT + " |",
		"      $ witnessctl fence on x": "      $ " + bold + "witnessctl fence on x" + plainT,
		"the network is down":           "the network is down",
	} {
		if got := paint(line); got != want {
			t.Errorf("%q is painted %q", line, got)
		}
	}
}

var ansi = regexp.MustCompile(`\x1b\[[0-9;?]*[a-zA-Z]`)
