// Package scenario plays scripts on the state machine: text at the beginning of a line is an input, indented text is
// what the state machine answers. The transcripts in witness/testdata are written in it, and the tests of a room use it
// to get to a state in few lines. It runs no shell and no Raft: for those there is witness/sim.
//
// Start at the table of inputs.
package scenario

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"quorate/test/lab/memlog"
	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/kv"
)

// Scenario is one run of a script. Between its lines a test may use the log directly.
type Scenario struct {
	*memlog.Log
	presence host.Presence // of whoever looks, but for the time
	saved    *cluster.Plan // what `decide hold` came to
	out      strings.Builder
	summary  string
	devices  map[string]qdevice // of corosync clusters
	conns    uint64
}

// New begins with an empty log and three witnesses that are alive.
func New(t testing.TB) *Scenario {
	all := []string{"w1", "w2", "w3"}
	sc := &Scenario{Log: memlog.Empty(t), presence: host.Presence{Voters: all, Alive: all}, devices: map[string]qdevice{}}
	sc.Freeze(time.UnixMilli(1_800_000_000_000))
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
		switch {
		case strings.HasPrefix(line, "    "):
			continue // an old answer
		case strings.TrimSpace(line) == "" || strings.HasPrefix(line, "#"):
			sc.out.WriteString(line + "\n")
			continue
		}
		sc.out.WriteString(line + "\n")
		var body []string
		for i+1 < len(lines) && strings.HasPrefix(lines[i+1], "|") {
			i++
			sc.out.WriteString(lines[i] + "\n")
			body = append(body, lines[i][1:])
		}
		args := split(line)
		do, ok := inputs[args[0]]
		if !ok {
			sc.T.Fatalf("line %d: there is no input %q", i+1, args[0])
		}
		do(sc, input{args: args[1:], body: strings.Join(body, "\n")})
	}
	return sc.out.String()
}

// split splits a line at spaces, except inside double quotes; \xff and the like
// stand for bytes.
func split(line string) []string {
	var out []string
	quoted, some, cur := false, false, ""
	for _, r := range line {
		switch {
		case r == '"':
			quoted, some = !quoted, true
		case r == ' ' && !quoted:
			if cur != "" || some {
				out = append(out, cur)
			}
			some, cur = false, ""
		default:
			cur += string(r)
		}
	}
	if cur != "" {
		out = append(out, cur)
	}
	for i, word := range out {
		if raw, err := strconv.Unquote(`"` + word + `"`); err == nil && strings.Contains(word, `\x`) {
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
	return sc.sayResult(sc.Do(memlog.Decoded(sc.T, cmd)))
}

func (sc *Scenario) sayResult(res witness.Result) witness.Result {
	if res.Err != nil {
		sc.say("error %s: %s", res.Err.Code, res.Err.Error())
	}
	if res.Txn != nil && !res.Txn.Succeeded {
		sc.say("compare failed")
	}
	for _, ev := range sc.Last {
		sc.say("%s %s: %s", strings.ToUpper(ev.Level), ev.Kind, ev.Text)
	}
	sc.sayState()
	return res
}

// sayState tells where the clusters stand, when that has changed.
func (sc *Scenario) sayState() {
	var b strings.Builder
	for name, c := range sc.State().Clusters() {
		fmt.Fprintf(&b, "= %s: holder %s, epoch %d", name, cmp.Or(c.Holder, "nobody"), c.Epoch)
		if g := c.Guard; g != nil {
			fmt.Fprintf(&b, ", guarded since %s", g.Since)
			if g.Action != "" {
				b.WriteString(", fence pending")
			}
			if g.Held != "" {
				b.WriteString(", held by " + g.Held)
			}
		}
		for _, m := range c.Spec.Members {
			if sc.State().Host(m.Host).Fenced {
				b.WriteString(", " + m.Host + " is fenced")
			}
		}
		b.WriteString("; keys:")
		prefix := c.Spec.Prefix()
		for _, key := range sc.keys() {
			if rest, ok := strings.CutPrefix(key, prefix); ok {
				b.WriteString(" " + rest)
			}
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

func (sc *Scenario) keys() []string {
	res, err := sc.State().KV.Range(kv.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	if err != nil {
		sc.T.Fatal(err)
	}
	var out []string
	for _, e := range res.KVs {
		out = append(out, string(e.Key))
	}
	return out
}
