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
	"unicode/utf8"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/alert"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// TestTranscripts runs testdata/*.txt again and compares. In them
//
//	## …           is a comment
//	$ witnessctl … is a command; $UP, $ALONE and $DOWN have a
//	               quorum, have none, or do not answer; < TEXT is its input
//	@ …            makes something happen to the witnesses; see event below
//
// and all other lines are what the command printed, errors after "!", and its
// exit code unless that is 0. Regenerate with -update.
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) < 5 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			golden.Equal(t, file, replay(t, string(must.ReadFile(t, file))))
		})
	}
}

var volatile = regexp.MustCompile(`(state |, state hash |"digest": "|digest: "?)[0-9a-f]{16}`)

// retryAdvice matches a deadline and a random idempotency key.
var retryAdvice = regexp.MustCompile(`before [\d :-]+ UTC(\.\n.* with --key) \w+`)

// minted matches tokens and codes, which are other ones each time.
var minted = regexp.MustCompile(`(q[tg]_)([a-z2-7]{10})_[a-z2-7]{52}`)

// hide replaces secrets, and the ids that were seen in them, by names.
func (tr *trio) hide(text string) string {
	for _, m := range minted.FindAllStringSubmatch(text, -1) {
		tr.ids = append(tr.ids, m[2])
	}
	text = minted.ReplaceAllString(text, "${1}${2}_…")
	for i, id := range tr.ids {
		text = strings.ReplaceAll(text, id, fmt.Sprintf("secret%04d", i+1))
	}
	return text
}

func replay(t *testing.T, script string) string {
	tr := newTrio(t)
	var out strings.Builder
	for line := range strings.Lines(script) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(line, "## "):
			fmt.Fprintln(&out, line)
		case strings.HasPrefix(line, "@ "):
			fmt.Fprintln(&out, line)
			tr.event(line[2:])
			tr.work()
		case strings.HasPrefix(line, "$ witnessctl"):
			if out.Len() > 0 && !strings.HasSuffix(out.String(), "\n\n") {
				fmt.Fprintln(&out)
			}
			fmt.Fprintln(&out, line)
			out.WriteString(tr.command(strings.TrimPrefix(line, "$ witnessctl")))
		}
	}
	return out.String()
}

func (tr *trio) command(line string) string {
	line, input, _ := strings.Cut(line, " < ")
	args := splitWords(line)
	for i := range args {
		for name, url := range tr.urls {
			args[i] = strings.ReplaceAll(args[i], "$"+name, url)
		}
		for j, id := range tr.ids {
			args[i] = strings.ReplaceAll(args[i], fmt.Sprintf("secret%04d", j+1), id)
		}
	}
	var stdout, stderr, out bytes.Buffer
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	stop := tr.mem.RunOnChange(tr.work)
	code := Run(ctx, args, strings.NewReader(strings.ReplaceAll(input, `\n`, "\n")), &stdout, &stderr)
	stop()
	checkFirstLines(tr.t, args, stdout.String(), stderr.String())
	out.Write(stdout.Bytes())
	for line := range strings.Lines(stderr.String()) {
		out.WriteString("! " + line)
	}
	if code != 0 {
		fmt.Fprintf(&out, "[exit %d]\n", code)
	}
	text := tr.hide(volatile.ReplaceAllString(out.String(), "${1}…"))
	text = retryAdvice.ReplaceAllString(text, "before TIME${1} KEY")
	for name, url := range tr.urls {
		text = strings.ReplaceAll(text, url, "$"+name)
		text = strings.ReplaceAll(text, strings.TrimPrefix(url, "http://"), "$"+name)
	}
	return text
}

// checkFirstLines fails if the first line of an error, or of the output of `witnessctl status`, is too long.
// An error starts with the name of the program, and can come after a warning or a progress message.
func checkFirstLines(t testing.TB, args []string, stdout, stderr string) {
	t.Helper()
	const limit = 100
	var firstLines []string
	for _, line := range strings.Split(stderr, "\n") {
		if strings.HasPrefix(line, ProgramName+": ") {
			firstLines = append(firstLines, line)
		}
	}
	if c, _, err := newRoot(&app{}).Find(args); err == nil && c.CommandPath() == ProgramName+" status" {
		line, _, _ := strings.Cut(stdout, "\n")
		firstLines = append(firstLines, line)
	}
	for _, line := range firstLines {
		if n := utf8.RuneCountInString(line); n > limit {
			t.Errorf("%s %s: the first line has %d characters, and the limit is %d:\n%s",
				ProgramName, strings.Join(args, " "), n, limit, line)
		}
	}
}

// splitWords splits a line at blanks; single quotes hold words together.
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

// event makes something happen.
func (tr *trio) event(what string) {
	tr.t.Helper()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	switch what {
	case "power-on is manual":
		tr.mem.Configure(tr.t, func(c *witness.Config) { c.Clusters[0].PowerOn = cluster.PowerOnManual })
	case "bmc silent":
		tr.silent = true
	case "bmc answers":
		tr.silent = false
	case "leader asleep":
		tr.asleep = true
	case "patroni disobeys":
		tr.patroni = false
	case "pg1 dies":
		tr.apply(cluster.LeaseExpire{IDs: []int64{1}, Term: 3})
	case "pg2 takes over":
		tr.mem.Promote(tr.t, "pg2", 2)
	case "a minute passes":
		tr.mem.Advance(time.Minute)
	case "w2 and w3 die":
		tr.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Alive, n.Witnesses[2].Alive = false, false })
	case "policy two-person":
		tr.mem.Configure(tr.t, func(cfg *witness.Config) { cfg.Clusters[0].Approval = cluster.ApprovalTwoPerson })
	case "w1 loses bmc1":
		tr.apply(host.Observe{Witness: "w2", Items: []host.Observation{{Host: "db1", Kind: host.SignalFence, Device: "bmc1"}}})
		tr.apply(host.Observe{Witness: "w1", Items: []host.Observation{{Host: "db1", Kind: host.SignalFence, Device: "bmc1", Down: true, Detail: "401: the password was changed"}}})
	case "w2 loses bmc1":
		tr.apply(host.Observe{Witness: "w2", Items: []host.Observation{{Host: "db1", Kind: host.SignalFence, Device: "bmc1", Down: true, Detail: "no route"}}})
	case "two hours pass":
		tr.mem.Advance(2 * time.Hour)
		for _, step := range tr.mem.State().DueZoneKeySteps(tr.mem.View().Now) {
			tr.apply(step)
		}
	case "north falls", "north rises", "both fall":
		for _, w := range []string{"w1", "w2", "w3"} {
			tr.apply(host.Observe{Witness: w, Items: []host.Observation{
				{Kind: host.SignalCheck, Pool: "web", Target: "north", Down: what != "north rises", Detail: "connection refused"},
				{Kind: host.SignalCheck, Pool: "web", Target: "south", Down: what == "both fall", Detail: "answers"},
			}})
		}
	case "demo is told to be down":
		tr.mem.Configure(tr.t, func(cfg *witness.Config) {
			cfg.Receivers = []alert.Receiver{{Name: "pager", Driver: "ntfy"}, {Name: "mail", Driver: "email"}}
		})
		c := alert.NewCondition(alert.ClusterDown, "demo", "down: db1 could not be proven off")
		c.Cluster, c.Severity, c.IfIgnored, c.NextSteps = "demo", alert.Critical, "it stays down", []api.Remedy{{Command: "witnessctl fence confirm-off db1"}}
		tr.apply(alert.Revision{NotificationType: alert.NotificationRaised, Receivers: []string{"pager", "mail"}, Assessment: alert.Assessment{
			RootCause: c.Subject, Severity: c.Severity, Since: tr.mem.State().Wall, Conditions: []alert.Condition{c}, Clusters: []string{"demo"},
		}})
		tr.apply(alert.Delivered{Alert: tr.mem.State().Index, Notification: 1, Receiver: "pager", Via: "w1"})
	case "w2 dies":
		tr.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Alive = false })
	default:
		tr.t.Fatalf("no such event: %q", what)
	}
}
