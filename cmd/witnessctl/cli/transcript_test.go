package cli

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// TestTranscripts replays each testdata/*.txt and compares the result with the file. A transcript
// has these kinds of lines:
//
//   - "## …" is a comment.
//   - "$ witnessctl …" is a command. $UP is a witness with a quorum, $ALONE is one without, and
//     $DOWN does not respond. "< TEXT" is the command's input.
//   - "@ …" triggers an event in the fixture (see triggerEvent).
//
// All other lines are the output of the command. Its error output is marked with "!", and a nonzero
// exit code follows. Regenerate the files with -update.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) < 5 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			golden.Equal(t, file, replayTranscript(t, string(must.ReadFile(t, file))))
		})
	}
}

var stateHashPattern = regexp.MustCompile(`(state |, state hash |"digest": "|digest: "?)[0-9a-f]{16}`)

// retryAdvice matches a deadline and a random idempotency key.
var retryAdvice = regexp.MustCompile(`before [\d :-]+ UTC(\.\n.* with --key) \w+`)

// secretPattern matches tokens and break-glass codes, which differ in each run.
var secretPattern = regexp.MustCompile(`(q[tg]_)([a-z2-7]{10})_[a-z2-7]{52}`)

// maskSecrets removes the secret part of tokens and codes, and replaces their IDs by stable names.
func (fx *fixture) maskSecrets(text string) string {
	for _, m := range secretPattern.FindAllStringSubmatch(text, -1) {
		fx.secretIDs = append(fx.secretIDs, m[2])
	}
	text = secretPattern.ReplaceAllString(text, "${1}${2}_…")
	for i, id := range fx.secretIDs {
		text = strings.ReplaceAll(text, id, fmt.Sprintf("secret%04d", i+1))
	}
	return text
}

// replayTranscript runs the commands and events of a transcript against a new fixture, and returns
// the resulting transcript.
func replayTranscript(t *testing.T, script string) string {
	fx := newFixture(t)
	var out strings.Builder
	for line := range strings.Lines(script) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(line, "## "):
			fmt.Fprintln(&out, line)
		case strings.HasPrefix(line, "@ "):
			fmt.Fprintln(&out, line)
			fx.triggerEvent(line[2:])
			fx.runUntilIdle()
		case strings.HasPrefix(line, "$ witnessctl"):
			if out.Len() > 0 && !strings.HasSuffix(out.String(), "\n\n") {
				fmt.Fprintln(&out)
			}
			fmt.Fprintln(&out, line)
			out.WriteString(fx.runCommandVerbatim(strings.TrimPrefix(line, "$ witnessctl")))
		}
	}
	return out.String()
}

// runCommand is like runCommandVerbatim, but joins wrapped lines, so that a test can search the
// output for a phrase.
func (fx *fixture) runCommand(line string) string {
	return usererror.Unwrap(wrappedErrorPattern.ReplaceAllString(fx.runCommandVerbatim(line), "\n$1"))
}

// wrappedErrorPattern matches the start of a continuation line in the error output of a transcript.
var wrappedErrorPattern = regexp.MustCompile(`\n! ( +\.\.\. )`)

// runCommandVerbatim runs one command line in transcript syntax, while the simulated leader reacts
// to changes. It returns the output in transcript form, with placeholders for the values that
// differ between runs.
func (fx *fixture) runCommandVerbatim(line string) string {
	line, input, _ := strings.Cut(line, " < ")
	args := splitWords(line)
	for i := range args {
		for name, url := range fx.urls {
			args[i] = strings.ReplaceAll(args[i], "$"+name, url)
		}
		for j, id := range fx.secretIDs {
			args[i] = strings.ReplaceAll(args[i], fmt.Sprintf("secret%04d", j+1), id)
		}
	}
	var stdout, stderr, out bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stop := fx.mem.RunOnChange(fx.runUntilIdle)
	code := Run(ctx, args, strings.NewReader(strings.ReplaceAll(input, `\n`, "\n")), &stdout, &stderr)
	stop()
	checkSummaryWidths(fx.t, args, stdout.String(), stderr.String())
	out.Write(stdout.Bytes())
	for line := range strings.Lines(stderr.String()) {
		out.WriteString("! " + line)
	}
	if code != 0 {
		fmt.Fprintf(&out, "[exit %d]\n", code)
	}
	text := fx.maskSecrets(stateHashPattern.ReplaceAllString(out.String(), "${1}…"))
	text = retryAdvice.ReplaceAllString(text, "before TIME${1} KEY")
	for name, url := range fx.urls {
		text = strings.ReplaceAll(text, url, "$"+name)
		text = strings.ReplaceAll(text, strings.TrimPrefix(url, "http://"), "$"+name)
	}
	return text
}

// splitWords splits a line at white space. Single quotes keep words together.
func splitWords(line string) []string {
	var out []string
	for i, part := range strings.Split(line, "'") {
		if i%2 == 1 {
			out = append(out, part)
		} else {
			out = append(out, strings.Fields(part)...)
		}
	}
	return out
}

// triggerEvent changes the fixture as the named transcript event describes.
func (fx *fixture) triggerEvent(what string) {
	fx.t.Helper()
	fx.mu.Lock()
	defer fx.mu.Unlock()
	switch what {
	case "power-on is manual":
		fx.mem.Configure(fx.t, func(c *witness.Config) { c.Clusters[0].PowerOn = cluster.PowerOnManual })
	case "bmc silent":
		fx.isBMCUnreachable = true
	case "bmc answers":
		fx.isBMCUnreachable = false
	case "leader asleep":
		fx.isLeaderPaused = true
	case "patroni disobeys":
		fx.patroniObeys = false
	case "pg1 dies":
		fx.applyCommand(cluster.LeaseExpire{IDs: []int64{1}, Term: 3})
	case "pg2 takes over":
		fx.mem.Promote(fx.t, "pg2", 2)
	case "a minute passes":
		fx.mem.Advance(time.Minute)
	case "w2 and w3 die":
		fx.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Alive, n.Witnesses[2].Alive = false, false })
	case "policy two-person":
		fx.mem.Configure(fx.t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	case "w1 loses bmc1":
		fx.applyCommand(host.Observe{
			Witness: "w2",
			Items:   []host.Observation{{Host: "db1", Kind: host.SignalFence, Device: "bmc1"}},
		})
		fx.applyCommand(host.Observe{
			Witness: "w1",
			Items: []host.Observation{
				{
					Host:   "db1",
					Kind:   host.SignalFence,
					Device: "bmc1",
					Down:   true,
					Detail: "401: the password was changed",
				},
			},
		})
	case "w2 loses bmc1":
		fx.applyCommand(host.Observe{
			Witness: "w2",
			Items: []host.Observation{
				{Host: "db1", Kind: host.SignalFence, Device: "bmc1", Down: true, Detail: "no route"},
			},
		})
	case "two hours pass":
		fx.mem.Advance(2 * time.Hour)
		for _, step := range fx.mem.State().DueZoneKeySteps(fx.mem.View().Now) {
			fx.applyCommand(step)
		}
	case "north falls", "north rises", "both fall":
		for _, w := range []string{"w1", "w2", "w3"} {
			fx.applyCommand(host.Observe{Witness: w, Items: []host.Observation{
				{
					Kind:   host.SignalCheck,
					Pool:   "web",
					Target: "north",
					Down:   what != "north rises",
					Detail: "connection refused",
				},
				{Kind: host.SignalCheck, Pool: "web", Target: "south", Down: what == "both fall", Detail: "answers"},
			}})
		}
	case "demo is told to be down":
		fx.mem.Configure(fx.t, func(cfg *witness.Config) {
			cfg.Receivers = []alert.Receiver{{Name: "pager", Driver: "ntfy"}, {Name: "mail", Driver: "email"}}
		})
		c := alert.NewCondition(alert.ClusterDown, "demo", "down: db1 could not be proven off")
		c.Cluster = "demo"
		c.Severity = alert.Critical
		c.IfIgnored = "it stays down"
		c.NextSteps = []api.Remedy{{Command: "witnessctl fence confirm-off db1"}}
		fx.applyCommand(alert.Revision{
			NotificationType: alert.NotificationRaised,
			Receivers:        []string{"pager", "mail"},
			Assessment: alert.Assessment{
				RootCause:  c.Subject,
				Severity:   c.Severity,
				Since:      fx.mem.State().Wall,
				Conditions: []alert.Condition{c},
				Clusters:   []string{"demo"},
			},
		})
		fx.applyCommand(alert.Delivered{Alert: fx.mem.State().Index, Notification: 1, Receiver: "pager", Via: "w1"})
		// An alert about a healthy cluster would be shown as cleared.
		fx.mem.Delete(fx.t, "members/pg3")
	case "w2 dies":
		fx.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Alive = false })
	default:
		fx.t.Fatalf("no such event: %q", what)
	}
}
