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
// paint, and the time at which the list of clusters is visible, which is one frame after its
// creation.
const timingScript = `window.times = Promise.all([
	new Promise(done => new PerformanceObserver(all => all.getEntriesByName('first-contentful-paint').forEach(e => done(e.startTime))).observe({type: 'paint', buffered: true})),
	new Promise(done => new MutationObserver((_, observer) => {
		if (!document.querySelector('tbody a[href^="#/clusters/"]')) return
		observer.disconnect()
		requestAnimationFrame(() => setTimeout(() => done(performance.now())))
	}).observe(document, {subtree: true, childList: true})),
])`

// TestThousandClusters checks paging and search with 1,000 clusters, and prints the page load times
// without asserting them. Only one cluster has running members, because 2,000 members and a browser
// would overload a busy machine. The package test/scale measures viewers with all members running.
func TestThousandClusters(t *testing.T) {
	const clusters = 1000
	loads := 21
	if !isFullRun { // The times are meaningful only in a full run, in which no other test runs in parallel.
		t.Parallel()
		loads = 1
	}
	w := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`})
	w.Apply(t, string(must.Get(json.Marshal(fakepatroni.Config(clusters, w.Nodes[0].Host.IP())))(t)))
	for i, name := range []string{"a", "b"} {
		startFakeMember(t, w, &fakepatroni.Member{
			Cluster: fakepatroni.ClusterName(777),
			Name:    name,
			Primary: i == 0,
			Address: fakepatroni.MemberAddress(777, i),
			TTL:     time.Hour,
		})
	}
	b := startBrowser(t, w.Client, profile{})
	page := w.Others(w.WaitLeader(t))[0].URL()
	b.open(page)
	b.waitForText("1 to 50 of 1000")
	b.activateElement("button", "Next")
	b.waitForText("51 to 100 of 1000")
	b.reportProblems(b.runAxe())
	b.tabTo("searchbox", "Search")
	b.mustCall("Input.insertText", object{"text": "c777"}, nil)
	b.activateElement("link", "c777")
	b.waitForText("c777a", "c777b", "would take over")
	for _, screen := range []string{"/timeline", "/dns", "/drills", "/audit", "/access", "/topology"} {
		b.visitScreen(screen)
		b.reportProblems(b.findGarbledText())
	}
	if isFullRun {
		b.inspectScreen("map")
	}

	b.mustCall("Network.disable", nil, nil) // A real browser does not report each request to a debugger.
	b.mustCall("Page.addScriptToEvaluateOnNewDocument", object{"source": timingScript}, nil)
	for _, cache := range []string{"empty", "filled"} {
		var paint, list []float64
		for range loads {
			b.open("about:blank")
			if cache == "empty" {
				b.mustCall("Network.clearBrowserCache", nil, nil)
			}
			lab.Sleep(t, 300*time.Millisecond) // Give Chromium time to prepare the process for the next page.
			b.open(page)
			times := mustEval[[2]float64](b, "times")
			paint = append(paint, times[0])
			list = append(list, times[1])
		}
		note := fmt.Sprintf("%d clusters, loopback, the browser's cache %s", clusters, cache)
		lab.MedianResult("page-first-paint-cache-"+cache, "ms", note, paint, nil).Publish(t)
		lab.MedianResult("page-services-cache-"+cache, "ms", note, list, nil).Publish(t)
	}
}
