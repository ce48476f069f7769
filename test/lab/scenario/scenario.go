// Package scenario runs test scripts against the state machine. A line that starts in the first
// column is an input, and the indented lines below it are the output of the state machine. The
// transcripts in witness/testdata use this format, and the tests of other packages use it to reach
// a state in a few lines. No adapter and no Raft node is involved: witness/sim covers those.
//
// The table inputHandlers in inputs.go lists all inputs.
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

// Scenario is one run of a script. Between scripts, a test may use the embedded log directly.
type Scenario struct {
	*memlog.Log
	// presence tells which witnesses are alive or impaired. View sets its time.
	presence         host.Presence
	deferredDecision *cluster.Decision // deferredDecision is the result of the last `decide hold`.
	out              strings.Builder
	// lastSummary is the summary of the clusters that was printed last.
	lastSummary string
	// qdevices holds the connections of corosync nodes, by "cluster/node ID".
	qdevices   map[string]qdeviceConn
	lastConnID uint64
}

// New returns a scenario with an empty log, a frozen clock, and three running witnesses.
func New(t testing.TB) *Scenario {
	all := []string{"w1", "w2", "w3"}
	sc := &Scenario{
		Log:      memlog.NewEmpty(t),
		presence: host.Presence{Voters: all, Alive: all},
		qdevices: map[string]qdeviceConn{},
	}
	sc.FreezeClocks(time.UnixMilli(1_800_000_000_000))
	return sc
}

// Play runs a script in a new scenario and returns the scenario, so that a test can continue in Go.
func Play(t testing.TB, script string) *Scenario {
	sc := New(t)
	sc.Run(script)
	return sc
}

// Run executes a script, and returns the scenario's transcript so far: the input lines, each
// followed by its current output. Output lines in the script are ignored, as are empty lines and
// lines that start with "#".
func (sc *Scenario) Run(script string) string {
	lines := strings.Split(strings.TrimRight(script, "\n"), "\n")
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if strings.HasPrefix(line, "    ") {
			continue // The line is output from an earlier run.
		}
		sc.out.WriteString(line + "\n")
		in := input{args: splitWords(line)}
		if len(in.args) == 0 || line[0] == '#' {
			continue
		}
		handle, ok := inputHandlers[in.args[0]]
		if !ok {
			sc.T.Fatalf("line %d: there is no input %q", i+1, in.args[0])
		}
		in.args = in.args[1:]
		for ; i+1 < len(lines) && strings.HasPrefix(lines[i+1], "|"); i++ {
			sc.out.WriteString(lines[i+1] + "\n")
			in.body += lines[i+1][1:] + "\n"
		}
		handle(sc, in)
	}
	return sc.out.String()
}

// wordPattern matches one word of a script line. Spaces separate words, except inside double
// quotes.
var wordPattern = regexp.MustCompile(`(?:[^ "]|"[^"]*")+`)

// splitWords returns the words of a line without their quotes. Escapes such as \xff are replaced by
// the byte.
func splitWords(line string) []string {
	out := wordPattern.FindAllString(line, -1)
	for i := range out {
		out[i] = strings.ReplaceAll(out[i], `"`, "")
		if raw, err := strconv.Unquote(`"` + out[i] + `"`); err == nil && strings.Contains(out[i], `\x`) {
			out[i] = raw
		}
	}
	return out
}

// printLine adds an indented line of output to the transcript.
func (sc *Scenario) printLine(format string, args ...any) {
	fmt.Fprintf(&sc.out, "    "+format+"\n", args...)
}

// apply applies a command and prints the result. The command is encoded and decoded first, as it is
// in the real Raft log.
func (sc *Scenario) apply(cmd entry.Command) witness.Result {
	sc.T.Helper()
	return sc.printResult(sc.Do(memlog.RoundTripCommand(sc.T, cmd)))
}

// printResult prints the error and the events of the last command, and any change to the clusters.
// It returns res.
func (sc *Scenario) printResult(res witness.Result) witness.Result {
	if res.Err != nil {
		sc.printLine("error %s: %s", res.Err.Code, res.Err.Error())
	}
	if res.Txn != nil && !res.Txn.Succeeded {
		sc.printLine("compare failed")
	}
	for _, ev := range sc.LastEvents {
		sc.printLine("%s %s: %s", strings.ToUpper(ev.Severity), ev.Kind, ev.Text())
	}
	sc.printStateIfChanged()
	return res
}

// printStateIfChanged prints one line for each cluster, with its primary, epoch, pending fencing,
// fenced hosts and keys. It prints nothing if the lines are the same as last time.
func (sc *Scenario) printStateIfChanged() {
	var b strings.Builder
	for name, c := range sc.State().Clusters() {
		fmt.Fprintf(&b, "= %s: holder %s, epoch %d", name, cmp.Or(c.Primary, "nobody"), c.Epoch)
		if fence := c.PendingFence; fence != nil {
			fmt.Fprintf(&b, ", guarded since %s", fence.Since)
			if fence.Action != "" {
				b.WriteString(", fence pending")
			}
			if fence.BlockedBy != "" {
				b.WriteString(", held by " + fence.BlockedBy)
			}
		}
		for _, m := range c.Spec.Members {
			if sc.State().Host(m.Host).Fenced {
				b.WriteString(", " + m.Host + " is fenced")
			}
		}
		b.WriteString("; keys:")
		prefix := c.Spec.Prefix()
		request := kv.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(kv.PrefixEnd(prefix))}
		keys, _ := sc.State().KV.Range(request) // Only a read at an old revision can fail.
		for _, e := range keys.KVs {
			b.WriteString(" " + string(e.Key[len(prefix):]))
		}
		b.WriteString("\n")
	}
	if b.String() != sc.lastSummary {
		sc.lastSummary = b.String()
		for _, line := range strings.Split(strings.TrimRight(sc.lastSummary, "\n"), "\n") {
			sc.printLine("%s", line)
		}
	}
}
