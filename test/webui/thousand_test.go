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

// stopwatch runs before the page's own scripts. Its list is on the screen with the frame that follows its making.
const stopwatch = `window.times = Promise.all([
	new Promise(done => new PerformanceObserver(all => all.getEntriesByName('first-contentful-paint').forEach(e => done(e.startTime))).observe({type: 'paint', buffered: true})),
	new Promise(done => new MutationObserver((_, observer) => {
		if (!document.querySelector('tbody a[href^="#/clusters/"]')) return
		observer.disconnect()
		requestAnimationFrame(() => setTimeout(() => done(performance.now())))
	}).observe(document, {subtree: true, childList: true})),
])`

// TestThousandClusters has members in one of them: test/scale has viewers beside 2,000, which with a browser are too much for a
// busy machine. Times are printed, not asserted.
func TestThousandClusters(t *testing.T) {
	const clusters = 1000
	loads := 21
	if !full { // figures count only where no other case runs
		t.Parallel()
		loads = 1
	}
	w := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + `dns: {listen: "$IP:5353"}`})
	w.Apply(t, string(must.Get(json.Marshal(fakepatroni.Config(clusters, w.Nodes[0].Host.IP())))(t)))
	for i, name := range []string{"a", "b"} {
		work(t, w, &fakepatroni.Member{Cluster: fakepatroni.ClusterName(777), Name: name, Primary: i == 0, Address: fakepatroni.MemberAddress(777, i), TTL: time.Hour})
	}
	b := browse(t, w.Client, profile{})
	page := w.Others(w.WaitLeader(t))[0].URL()
	b.open(page)
	b.wait("1 to 50 of 1000")
	b.use("button", "Next")
	b.wait("51 to 100 of 1000")
	b.report(b.axe())
	b.reach("searchbox", "Search")
	b.do("Input.insertText", object{"text": "c777"}, nil)
	b.use("link", "c777")
	b.wait("c777a", "c777b", "would take over")
	for _, screen := range []string{"/timeline", "/dns", "/drills", "/audit", "/access", "/topology"} {
		b.visit(screen)
		b.report(b.garbled())
	}
	if full {
		b.inspect("map")
	}

	b.do("Network.disable", nil, nil) // nobody's browser tells a debugger of each request
	b.do("Page.addScriptToEvaluateOnNewDocument", object{"source": stopwatch}, nil)
	for _, cache := range []string{"empty", "filled"} {
		var paint, list []float64
		for range loads {
			b.open("about:blank")
			if cache == "empty" {
				b.do("Network.clearBrowserCache", nil, nil)
			}
			lab.Sleep(t, 300*time.Millisecond) // Chromium prepares the process of the next page
			b.open(page)
			times := js[[2]float64](b, "times")
			paint, list = append(paint, times[0]), append(list, times[1])
		}
		note := fmt.Sprintf("%d clusters, loopback, the browser's cache %s", clusters, cache)
		lab.MedianResult("page-first-paint-cache-"+cache, "ms", note, paint, nil).Publish(t)
		lab.MedianResult("page-services-cache-"+cache, "ms", note, list, nil).Publish(t)
	}
}
