package daemon

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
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
	ctl := func(line string) string { return witnessctl(c.ctx, "", line+" --server http://"+c.nodes[0].HTTPAddr) }
	c.apply(0, fmt.Sprintf(`
drills: [{name: pager, kind: alert}]
receivers:
- {name: anna, driver: webhook, min_severity: critical, settings: {url: %s/anna}}
- {name: bob, driver: webhook, min_severity: critical, escalation_delay: 3s, settings: {url: %[1]s/bob}}
- {name: carl, driver: webhook, min_severity: critical, escalation_delay: 20m, settings: {url: %[1]s/carl}}`, pagers.URL))
	c.until(http.StatusOK, 0, "POST", "/v1/drills/pager/run", `{"by":"dora","reason":"practice"}`)
	waitFor(t, "the test alert", func() bool { return len(get[api.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts) > 0 })
	c.move()
	told("1 1 0")
	var id uint64
	waitFor(t, "the record of both", func() bool {
		a := get[api.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts[0]
		id = a.ID
		told := map[string]int{}
		for _, d := range a.Deliveries {
			told[d.Receiver] = d.LastDelivered
		}
		return told["anna"]+told["bob"] == 2
	})
	must.Contain(t, ctl(fmt.Sprint("alert ack --by bob --reason awake ", id)), "acknowledged by bob")
	told("2 2 0")
	var result *api.DrillResult
	waitFor(t, "the result", func() bool {
		result = get[api.DrillsBody](t, c.nodes[0], "/v1/drills").Drills[0].LastResult
		return result != nil
	})
	must.Contain(t, ctl(fmt.Sprint("report ", result.ID)), "PASSED", "bob acknowledged the test alert (reason: awake)", "receiver anna accepted", "receiver bob accepted")
}

// After a power failure one witness comes back alone. It may apply nothing of its log, and has to know whom to tell.
func TestNoQuorumIsToldAfterARestart(t *testing.T) {
	t.Parallel()
	var told atomic.Bool
	pager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte("has lost quorum")) && r.Header.Get("Authorization") == "Bearer hush" {
			told.Store(true)
		}
	}))
	defer pager.Close()
	c := startTrio(t)
	c.apply(0, fmt.Sprintf(`receivers: [{name: ops, driver: webhook, settings: {url: %s, token: hush}}]`, pager.URL))
	waitFor(t, "a snapshot", func() bool {
		return len(must.Get(filepath.Glob(filepath.Join(c.nodes[0].cfg.DataDir, "snapshots", "*[0-9]")))(t)) > 0
	})
	for _, stop := range c.stop {
		stop()
	}
	told.Store(false)
	serve(t, c.nodes[0].cfg, quietly)
	waitFor(t, "the message", told.Load)
}
