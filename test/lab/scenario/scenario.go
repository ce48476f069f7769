// Package scenario plays scripts on the state machine: text at the beginning of a line is an input, indented text is
// what the state machine answers. The transcripts in witness/testdata are written in it, and the tests of a room use it
// to get to a state in few lines. It runs no shell and no Raft: for those there is witness/sim.
//
// Start at the table of inputs.
package scenario

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/kv"
)

// Scenario is one run of a script. Between its lines a test may use the log directly.
type Scenario struct {
	*memlog.Log
	presence host.Presence     // of whoever looks, but for the time
	saved    *cluster.Decision // what `decide hold` came to
	out      strings.Builder
	summary  string
	devices  map[string]qdevice // of corosync clusters
	conns    uint64
}

// New begins with an empty log and three witnesses that are alive.
func New(t testing.TB) *Scenario {
	all := []string{"w1", "w2", "w3"}
	sc := &Scenario{Log: memlog.NewEmpty(t), presence: host.Presence{Voters: all, Alive: all}, devices: map[string]qdevice{}}
	sc.FreezeClocks(time.UnixMilli(1_800_000_000_000))
	return sc
}

// Play is New and Run, for a test that goes on in Go.
func Play(t testing.TB, script string) *Scenario {
	sc := New(t)
	sc.Run(script)
	return sc
}

// Run carries out a script and returns it with fresh answers.
func (sc *Scenario) Run(script string) string {
	lines := strings.Split(strings.TrimRight(script, "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if strings.HasPrefix(line, "    ") {
			continue // an old answer
		}
		sc.out.WriteString(line + "\n")
		in := input{args: split(line)}
		if len(in.args) == 0 || line[0] == '#' {
			continue
		}
		do, ok := inputs[in.args[0]]
		if !ok {
			sc.T.Fatalf("line %d: there is no input %q", i+1, in.args[0])
		}
		for in.args = in.args[1:]; i+1 < len(lines) && strings.HasPrefix(lines[i+1], "|"); i++ {
			sc.out.WriteString(lines[i+1] + "\n")
			in.body += lines[i+1][1:] + "\n"
		}
		do(sc, in)
	}
	return sc.out.String()
}

// words are what lies between spaces, except inside double quotes.
var words = regexp.MustCompile(`(?:[^ "]|"[^"]*")+`)

// split returns the words of a line without their quotes; \xff and the like stand for bytes.
func split(line string) []string {
	out := words.FindAllString(line, -1)
	for i := range out {
		out[i] = strings.ReplaceAll(out[i], `"`, "")
		if raw, err := strconv.Unquote(`"` + out[i] + `"`); err == nil && strings.Contains(out[i], `\x`) {
			out[i] = raw
		}
	}
	return out
}

func (sc *Scenario) say(format string, args ...any) {
	fmt.Fprintf(&sc.out, "    "+format+"\n", args...)
}

// apply puts a command into the log, the way it travels in real life: encoded.
func (sc *Scenario) apply(cmd entry.Command) witness.Result {
	sc.T.Helper()
	return sc.sayResult(sc.Do(memlog.RoundTripCommand(sc.T, cmd)))
}

func (sc *Scenario) sayResult(res witness.Result) witness.Result {
	if res.Err != nil {
		sc.say("error %s: %s", res.Err.Code, res.Err.Error())
	}
	if res.Txn != nil && !res.Txn.Succeeded {
		sc.say("compare failed")
	}
	for _, ev := range sc.LastEvents {
		sc.say("%s %s: %s", strings.ToUpper(ev.Severity), ev.Kind, ev.Text())
	}
	sc.sayState()
	return res
}

// sayState tells where the clusters stand, when that has changed.
func (sc *Scenario) sayState() {
	var b strings.Builder
	for name, c := range sc.State().Clusters() {
		fmt.Fprintf(&b, "= %s: holder %s, epoch %d", name, cmp.Or(c.Primary, "nobody"), c.Epoch)
		if g := c.PendingFence; g != nil {
			fmt.Fprintf(&b, ", guarded since %s", g.Since)
			if g.Action != "" {
				b.WriteString(", fence pending")
			}
			if g.BlockedBy != "" {
				b.WriteString(", held by " + g.BlockedBy)
			}
		}
		for _, m := range c.Spec.Members {
			if sc.State().Host(m.Host).Fenced {
				b.WriteString(", " + m.Host + " is fenced")
			}
		}
		b.WriteString("; keys:")
		prefix := c.Spec.Prefix()
		below, _ := sc.State().KV.Range(kv.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))}) // only an old revision can fail
		for _, e := range below.KVs {
			b.WriteString(" " + string(e.Key[len(prefix):]))
		}
		b.WriteString("\n")
	}
	if b.String() != sc.summary {
		sc.summary = b.String()
		for _, line := range strings.Split(strings.TrimRight(sc.summary, "\n"), "\n") {
			sc.say("%s", line)
		}
	}
}
