//go:build integration

package webui

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestDemo opens the URL that witness-demo prints, and checks that the web UI shows the running
// and the completed failover without any interaction. It then opens the timeline of the failover.
func TestDemo(t *testing.T) {
	t.Parallel()
	laptop := lab.Open(t).AddHost(t, "laptop", 1) // The demo uses fixed addresses, so it needs its own host.
	b := startBrowser(t, laptop, profile{})
	demo := laptop.MustStart(t, lab.Command{
		Env:  []string{"TMPDIR=" + t.TempDir()},
		Argv: []string{lab.Build(t, "cmd/witness-demo"), "--wait", "5m", "--hold-promotion"},
	})
	printed := func(context.Context) (string, error) { return demo.Output(), nil }
	b.tolerateProblem(`^a request to http://127\.77\.0\.12:`) // The printed URL leads to this address.
	b.open(regexp.MustCompile(`http://\S+`).FindString(lab.WaitText(t, lab.DefaultTimeout, printed, "Open the web UI")))
	output := lab.WaitText(t, lab.DefaultTimeout, printed, "site1 loses its network")
	// The demo holds the promotion, so even a slow browser shows the running failover.
	running := b.waitForText("Site site1 is down", "Primary role released", "Promoting a replica…", "Failing over",
		"Wait for the failover")
	must.Equal(t, strings.Contains(running, "Failed over"), false, "in ", running)
	laptop.Run(t, "curl", "-fsS", "--noproxy", "*", "-X", "POST",
		regexp.MustCompile(`http://\S+/promote`).FindString(output))
	lab.WaitText(t, lab.DefaultTimeout, printed, "No split-brain: ", "Ctrl-C")
	b.waitForText("Site site1 is down", "Failed over from pg1 to pg2", "pg1 cannot commit alone", "checkout", "catalog")

	b.visitScreen("/timeline", "failover of demo")
	b.visitScreen("/clusters/demo", "failover of demo")
	b.activateElement("link", "UTC") // The first link with a time leads to the newest entry.
	b.waitForText("Failover of demo", "cannot commit without its synchronous standbys", "Write downtime")
	b.saveDocsScreenshot("timeline", tallViewport)
	b.activateElement("DisclosureTriangle", "decided")
	b.waitForText("primary=pg")
	demo.Stop(t)
	b.tolerateProblem("net::ERR_")
	must.NoError(t, demo.Err())
}

// TestDemoScene checks that the running demo has something to show on each of the main screens.
func TestDemoScene(t *testing.T) {
	t.Parallel()
	laptop := lab.Open(t).AddHost(t, "laptop", 1)
	demo := laptop.MustStart(t, lab.Command{
		Env:  []string{"TMPDIR=" + t.TempDir()},
		Argv: []string{lab.Build(t, "cmd/witness-demo"), "--stay"},
	})
	printed := func(context.Context) (string, error) { return demo.Output(), nil }
	address := regexp.MustCompile(`QUORATE_SERVER=([^,]+)`).
		FindStringSubmatch(lab.WaitText(t, lab.DefaultTimeout, printed, "Cause a failure"))[1]
	forEachBrowser(t, laptop, func(_ *testing.T, b *browser) {
		b.open(address)
		b.waitForText("No failure is detected", "5 of 5 up", "3\u00a0protected", "site3", "sync · lag", "bronze")
		b.reportProblems(b.findRepeatedMessages())
		b.saveDocsScreenshot("healthy", docsViewport)
		b.inspectScreen("healthy")
		b.visitScreen("/timeline", "switchover of orders", "drill accounts-switchover")
		b.visitScreen("/drills", "Current RTO")
		b.inspectScreen("drills")
	})
}

// startRecording records every line that the page shows from now on, however briefly, until the
// page is reloaded.
func (b *browser) startRecording() {
	b.t.Helper()
	b.waitForElement("navigation", "Main")
	must.NoError(b.t, b.evaluate(`window.lines = new Set()
		new MutationObserver(() => document.body.innerText.split('\n').forEach(line => lines.add(line))).observe(document.body, {subtree: true, childList: true, characterData: true})`,
		nil))
}

// recordedText returns the distinct lines that the page has shown since startRecording.
func (b *browser) recordedText() string {
	b.t.Helper()
	return mustEval[string](b, `[...lines].join('\n')`)
}
