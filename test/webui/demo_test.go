//go:build integration

package webui

import (
	"context"
	"regexp"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestDemo opens the address that the demo prints, and does nothing more until the failover is over.
func TestDemo(t *testing.T) {
	t.Parallel()
	laptop := lab.Open(t).AddHost(t, "laptop", 1) // the demo has fixed addresses
	b := browse(t, laptop, profile{})
	demo := laptop.MustStart(t, lab.Command{Env: []string{"TMPDIR=" + t.TempDir()}, Argv: []string{lab.Build(t, "cmd/witness-demo"), "--wait", "5m"}})
	printed := func(context.Context) (string, error) { return demo.Output(), nil }
	b.tolerate(`^a request to http://127\.77\.0\.12:`) // where that leads
	b.open(regexp.MustCompile(`http://\S+`).FindString(lab.WaitText(t, lab.DefaultTimeout, printed, "Open the web UI")))
	b.record()
	lab.WaitText(t, lab.DefaultTimeout, printed, "No split-brain: ", "Ctrl-C")
	b.wait("site1")
	must.Contain(t, b.recorded(), "In progress", "failover of demo")

	b.use("link", "Timeline")
	b.wait("failover of demo")
	b.use("link", "UTC") // the newest
	b.wait("Failover of demo", "sync-replication", "Write downtime")
	b.picture("timeline", tall)
	b.use("DisclosureTriangle", "decided")
	b.wait("primary=pg")
	demo.Stop(t)
	b.tolerate("net::ERR_")
	must.NoError(t, demo.Err())
}

// record notes each line that the page shows from now on, however briefly, until it is loaded again.
func (b *browser) record() {
	b.t.Helper()
	b.find("navigation", "Main")
	must.NoError(b.t, b.evaluate(`window.lines = new Set()
		new MutationObserver(() => document.body.innerText.split('\n').forEach(line => lines.add(line))).observe(document.body, {subtree: true, childList: true, characterData: true})`, nil))
}

func (b *browser) recorded() string {
	b.t.Helper()
	return js[string](b, `[...lines].join('\n')`)
}
