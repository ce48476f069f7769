//go:build integration

package webui

import (
	"context"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestWitnessIsLost takes the quorum from the witness that somebody looks at, then its cable, then its life.
func TestWitnessIsLost(t *testing.T) {
	t.Parallel()
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig})
	w.Apply(t, "drills: [{name: lose, kind: witness-loss}]")
	b, mine := browse(t, w.Client, profile{}), w.Nodes[0]
	b.tolerate("net::ERR_")
	b.open(mine.URL() + "/#/drills")
	b.record()
	// stale waits until the page says why it may be wrong, and an age that grows; it still shows what it knew, and offers nothing.
	stale := func(why string) {
		t.Helper()
		age := regexp.MustCompile(`This data is [\d.]+ \w+ old`)
		first := age.FindString(b.wait(why, "This data is", "witness-loss"))
		lab.Wait(t, lab.DefaultTimeout, "another age", func(ctx context.Context) error {
			text, _ := b.text(ctx)
			return lab.ErrorUnless(age.MatchString(text) && age.FindString(text) != first, text)
		})
		must.Equal(t, len(b.all("button", "Run")), 0, why)
	}
	well := func() {
		t.Helper()
		b.find("button", "Run drill lose")
		b.waitGone("This data is")
	}
	well()

	l.Partition(t, []*lab.Host{mine.Host}, lab.Map(w.Others(mine), func(n *lab.Node) *lab.Host { return n.Host }))
	stale("w1 cannot reach a quorum")
	for _, screen := range []string{"/timeline", "/topology", "/dns", "/audit", "/access", "/"} {
		b.visit(screen, "No quorum")
		b.report(b.garbled())
	}
	b.inspect("no-quorum")
	b.visit("/drills")
	l.Heal(t, mine.Host)
	well()

	l.Cut(t, w.Client, mine.Host) // no connection ends
	stale("w1 is not responding")
	l.Heal(t, mine.Host)
	well()

	mine.Kill()
	stale("w1 is not responding")
	w.Start(t, mine)
	well()
	must.Contain(t, b.recorded(), "No quorum", "Connection lost") // it was never loaded again

	mine.Kill()
	b.tolerate("^a request to " + w.Nodes[1].URL())
	b.use("link", "w2")
	b.wait("w2 · ", "witness-loss")
}
