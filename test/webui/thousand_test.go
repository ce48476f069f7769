//go:build integration

package webui

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/test/fakepatroni"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// timingScript runs before the page's own scripts. It measures the time of the first contentful
// paint, and the time at which the first cluster is visible, which is one frame after its
// creation.
const timingScript = `window.times = Promise.all([
	new Promise(done => new PerformanceObserver(all => all.getEntriesByName('first-contentful-paint').forEach(e => done(e.startTime))).observe({type: 'paint', buffered: true})),
	new Promise(done => new MutationObserver((_, observer) => {
		if (!document.querySelector('main a[href^="#/clusters/"]')) return
		observer.disconnect()
		requestAnimationFrame(() => setTimeout(() => done(performance.now())))
	}).observe(document, {subtree: true, childList: true})),
])`

// TestThousandClusters checks paging and search with 1,000 clusters, and prints the page load times.
// With QUORATE_BENCH_AGAINST, it compares them with those of that commit.
//
// Only one cluster has running members, because 2,000 members and a browser would overload a busy
// machine. The package test/scale measures viewers with all members running.
func TestThousandClusters(t *testing.T) {
	loads := 21
	if !isFullRun { // The times are meaningful only in a full run, in which no other test runs in parallel.
		t.Parallel()
		loads = 1
	}
	l := lab.OpenLoopback(t)
	w := startThousandClusters(t, l, lab.WitnessOptions{})
	b := startBrowser(t, w.Client, profile{})
	page := w.Others(w.WaitLeader(t))[0].URL()
	b.open(page + "/#/clusters")
	b.waitForText("1 to 50 of 1000")
	b.activateElement("button", "Next")
	b.waitForText("51 to 100 of 1000")
	b.reportProblems(b.runAxe())
	b.tabTo("searchbox", "Search")
	b.typeText("c777")
	b.activateElement("link", "c777")
	// The hosts have manual fence devices, so the forecast must not promise a failover.
	b.waitForText("c777a", "c777b", "there would be no automatic failover", "until an operator acts")
	for _, screen := range []string{
		"/", "/timeline", "/dns", "/drills", "/audit", "/access", "/infrastructure", "/hosts", "/devices", "/topology",
	} {
		b.visitScreen(screen)
		b.reportProblems(b.findGarbledText())
	}
	b.waitForText("1 to 20 of 1000")
	b.visitScreen("/topology?q=c777", "c777a", "c777b")
	b.visitScreen("/hosts", "1 to 50 of 2000")
	b.visitScreen("/topology")
	if isFullRun {
		b.inspectScreen("map")
	}

	pages := []string{page}
	if commit := lab.BenchBaseline(); commit != "" {
		program := lab.BuildAt(t, commit, "dev", "cmd/witnessd")
		baseline := startThousandClusters(t, l, lab.WitnessOptions{
			NamePrefix:    "old",
			AddressOffset: 30,
			Prepare:       func(n *lab.Node) { n.Program = program },
		})
		pages = append(pages, baseline.Others(baseline.WaitLeader(t))[0].URL())
	}
	b.measureLoadTimes(pages, loads)
}

const manyClusters = 1000

// startThousandClusters starts three witnesses with 1,000 clusters, of which c777 has members.
func startThousandClusters(t *testing.T, l *lab.Lab, options lab.WitnessOptions) *lab.WitnessCluster {
	options.Config = lab.EtcdConfig + `dns: {listen: "$IP:5353"}`
	w := l.StartWitnesses(t, options)
	w.Apply(t, string(must.Get(json.Marshal(fakepatroni.Config(manyClusters, w.Nodes[0].Host.IP())))(t)))
	for i, name := range []string{"a", "b"} {
		startFakeMember(t, w, &fakepatroni.Member{
			Cluster: fakepatroni.ClusterName(777),
			Name:    name,
			Primary: i == 0,
			Address: fakepatroni.MemberAddress(777, i),
			TTL:     time.Hour,
		})
	}
	return w
}

// measureLoadTimes loads the overview of this build, and of the baseline if pages has a second entry,
// in turn.
func (b *browser) measureLoadTimes(pages []string, loads int) {
	const maxRatio = 1.5
	b.mustCall("Network.disable", nil, nil) // A real browser does not report each request to a debugger.
	b.mustCall("Page.addScriptToEvaluateOnNewDocument", object{"source": timingScript}, nil)
	for _, cache := range []string{"empty", "filled"} {
		var paint, content [2][]float64
		for i := range loads * len(pages) {
			side := i % len(pages)
			b.open("about:blank")
			if cache == "empty" {
				b.mustCall("Network.clearBrowserCache", nil, nil)
			}
			lab.Sleep(b.t, 300*time.Millisecond) // Give Chromium time to prepare the process for the next page.
			b.open(pages[side])
			times := mustEval[[2]float64](b, "times")
			paint[side] = append(paint[side], times[0])
			content[side] = append(content[side], times[1])
		}
		note := fmt.Sprintf("%d clusters, loopback, the browser's cache %s", manyClusters, cache)
		lab.MedianResult("page-first-paint-cache-"+cache, "ms", note, paint[0], paint[1]).Publish(b.t)
		result := lab.MedianResult("page-first-content-cache-"+cache, "ms", note, content[0], content[1])
		result.Publish(b.t)
		if len(pages) > 1 && result.Ours > maxRatio*result.Peer {
			b.t.Errorf("the first cluster appears %.2f times as late as in the baseline", result.Ours/result.Peer)
		}
	}
}
