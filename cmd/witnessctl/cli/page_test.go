package cli

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// On a terminal nothing is wider than it, but commands, which must be copied whole;
// and nothing is lost by folding.
func TestPagesFit(t *testing.T) {
	tr := newTrio(t)
	tr.event([]string{"bmc", "silent"})
	tr.event([]string{"pg1", "dies"})
	tr.work()
	for _, line := range []string{"status", "cluster list", "cluster show demo", "cluster explain demo", "cluster history demo", "cluster history demo --run last", "fence status", "fence history", "events --since 1", "doctor --config /nonexistent"} {
		t.Run(line, func(t *testing.T) {
			keys, tty := pty(t)
			_ = keys
			plain := tr.command("--server $UP " + line)
			words := map[bool]string{}
			for _, cols := range []int{0, 80} {
				var shown []string
				p := &page{cols: cols}
				for l := range strings.Lines(plain) {
					p.WriteString(l)
				}
				shown = p.lines()
				words[cols == 0] = strings.Join(strings.Fields(strings.Join(shown, " ")), " ")
			}
			if words[true] != words[false] {
				t.Errorf("folding loses words:\n%s\n%s", words[true], words[false])
			}
			if isTerminal(tty) {
				out := newWatcher()
				go copyAll(out, keys)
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

func copyAll(to io.Writer, from io.Reader) { _, _ = io.Copy(to, from) }
