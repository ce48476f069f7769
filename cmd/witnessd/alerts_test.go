package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"quorate/test/must"
	"quorate/witness/httpapi"
)

// Anna sleeps, and the leader changes: Bob is next in line, each is told once, and the report says so.
func TestDrillOfThePager(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	keys := map[string]map[string]bool{"/anna": {}, "/bob": {}, "/carl": {}}
	pagers := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		keys[r.URL.Path][r.Header.Get("Idempotency-Key")] = true
	}))
	defer pagers.Close()
	c := startTrio(t)
	told := func(want string) {
		c.eventually("messages "+want, func() error {
			mu.Lock()
			defer mu.Unlock()
			got := fmt.Sprint(len(keys["/anna"]), len(keys["/bob"]), len(keys["/carl"]))
			return unless(got == want, got)
		})
	}
	ctl := func(line string) string { return witnessctl(c.ctx, "", line+" --server http://"+c.nodes[0].HTTP) }
	c.apply(0, fmt.Sprintf(`
drills: [{name: pager, kind: alert}]
receivers:
- {name: anna, driver: webhook, severity: critical, settings: {url: %s/anna}}
- {name: bob, driver: webhook, severity: critical, after: 3s, settings: {url: %[1]s/bob}}
- {name: carl, driver: webhook, severity: critical, after: 20m, settings: {url: %[1]s/carl}}`, pagers.URL))
	c.until(http.StatusOK, 0, "POST", "/v1/drills/pager/run", `{"by":"dora","reason":"practice"}`)
	waitFor(t, "the test alert", func() bool { return len(get[httpapi.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts) > 0 })
	c.move()
	told("1 1 0")
	var id uint64
	waitFor(t, "the record of both", func() bool {
		a := get[httpapi.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts[0]
		id = a.ID
		return a.Delivery("anna").Told+a.Delivery("bob").Told == 2
	})
	must.Contain(t, ctl(fmt.Sprint("alert ack --by bob --reason awake ", id)), "acknowledged by bob")
	told("2 2 0")
	drill := get[httpapi.DrillsBody](t, c.nodes[0], "/v1/drills").Drills[0].Last
	must.Contain(t, ctl(fmt.Sprint("report ", drill.ID)), "PASSED", "bob has acknowledged the test alert: awake", "receiver anna has taken", "receiver bob has taken")
}
