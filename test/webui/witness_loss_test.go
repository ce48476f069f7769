//go:build integration

package webui

import (
	"context"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestWitnessFailureMarksDataStale checks that the web UI marks its data as stale when its witness
// loses the quorum, becomes unreachable or is killed, and that the UI recovers without a reload.
func TestWitnessFailureMarksDataStale(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig})
	w.Apply(t, "drills: [{name: lose, kind: witness-loss}]")
	b := startBrowser(t, w.Client, profile{})
	viewed := w.Nodes[0]
	b.tolerateProblem("net::ERR_")
	b.open(viewed.URL() + "/#/drills")
	b.startRecording()
	// expectStale waits until the page shows the reason why its data may be outdated, and an age
	// that keeps changing. The page must still show the last data, but offer no action.
	expectStale := func(reason string) {
		t.Helper()
		age := regexp.MustCompile(`This data is [\d.]+ \w+ old`)
		first := age.FindString(b.waitForText(reason, "This data is", "witness-loss"))
		lab.Wait(t, lab.DefaultTimeout, "another age", func(ctx context.Context) error {
			text, _ := b.pageText(ctx)
			return lab.ErrorUnless(age.MatchString(text) && age.FindString(text) != first, text)
		})
		must.Equal(t, len(b.findAll("button", "Run")), 0, reason)
	}
	expectCurrent := func() {
		t.Helper()
		b.waitForElement("button", "Run drill lose")
		b.waitUntilGone("This data is")
	}
	expectCurrent()

	l.Partition(t, []*lab.Host{viewed.Host}, lab.Map(w.Others(viewed), func(n *lab.Node) *lab.Host { return n.Host }))
	expectStale("Witness w1 is read-only")
	for _, screen := range []string{
		"/services", "/risks", "/whatif", "/timeline", "/topology", "/hardware", "/dns", "/audit", "/changes",
		"/routing", "/access", "/infrastructure", "/clusters", "/hosts", "/devices", "/alerts", "/witnesses", "/",
	} {
		b.visitScreen(screen, "No quorum")
		b.reportProblems(b.findGarbledText())
	}
	b.inspectScreen("no-quorum")
	b.visitScreen("/drills")
	l.Heal(t, viewed.Host)
	expectCurrent()

	l.Cut(t, w.Client, viewed.Host) // Packets are dropped, so no connection is closed.
	expectStale("w1 is not responding")
	l.Heal(t, viewed.Host)
	expectCurrent()

	viewed.Kill()
	expectStale("w1 is not responding")
	w.Start(t, viewed)
	expectCurrent()
	// The recording has survived, so the page was never reloaded.
	must.Contain(t, b.recordedText(), "No quorum", "Connection lost")

	viewed.Kill()
	b.tolerateProblem("^a request to " + w.Nodes[1].URL())
	b.activateElement("link", "w2")
	b.waitForText("w2 · ", "witness-loss")
}
