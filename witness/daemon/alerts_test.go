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

// Anna does not acknowledge the test alert, and the leader changes. The alert escalates to Bob,
// each of them is notified once, and the report shows that.
func TestAlertDrillEscalatesAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	keys := map[string]map[string]bool{"/anna": {}, "/bob": {}, "/carl": {}}
	pagers := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		keys[r.URL.Path][r.Header.Get("Idempotency-Key")] = true
	}))
	defer pagers.Close()
	c := startTestCluster(t)
	told := func(want string) {
		c.eventually("messages "+want, func() error {
			mu.Lock()
			defer mu.Unlock()
			got := fmt.Sprint(len(keys["/anna"]), len(keys["/bob"]), len(keys["/carl"]))
			return errorUnless(got == want, got)
		})
	}
	ctl := func(line string) string {
		return runWitnessctl(c.ctx, "", line+" --server http://"+c.nodes[0].HTTPAddr)
	}
	c.applyConfig(0, fmt.Sprintf(`
drills: [{name: pager, kind: alert}]
receivers:
- {name: anna, driver: webhook, min_severity: critical, settings: {url: %s/anna}}
- {name: bob, driver: webhook, min_severity: critical, escalation_delay: 3s, settings: {url: %[1]s/bob}}
- {name: carl, driver: webhook, min_severity: critical, escalation_delay: 20m, settings: {url: %[1]s/carl}}`,
		pagers.URL))
	c.callUntilStatus(http.StatusOK, 0, "POST", "/v1/drills/pager/run", `{"by":"dora","reason":"practice"}`)
	waitFor(t, "the test alert", func() bool {
		return len(getJSON[api.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts) > 0
	})
	c.moveLeader()
	told("1 1 0")
	var id uint64
	waitFor(t, "the record of both", func() bool {
		a := getJSON[api.AlertsBody](t, c.nodes[0], "/v1/alerts").Alerts[0]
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
		result = getJSON[api.DrillsBody](t, c.nodes[0], "/v1/drills").Drills[0].LastResult
		return result != nil
	})
	must.Contain(t, ctl(fmt.Sprint("report ", result.ID)), "PASSED",
		"bob acknowledged the test alert. Reason given: awake",
		"receiver anna accepted", "receiver bob accepted")
}

// After a power failure, one witness comes back alone. It may be unable to apply any of its log,
// but must still know which receiver to notify.
func TestQuorumLossIsNotifiedAfterRestart(t *testing.T) {
	t.Parallel()
	var notified atomic.Bool
	pager := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte("has lost quorum")) && r.Header.Get("Authorization") == "Bearer hush" {
			notified.Store(true)
		}
	}))
	defer pager.Close()
	c := startTestCluster(t)
	c.applyConfig(0,
		fmt.Sprintf(`receivers: [{name: ops, driver: webhook, settings: {url: %s, token: hush}}]`, pager.URL))
	waitFor(t, "a snapshot", func() bool {
		return len(must.Get(filepath.Glob(filepath.Join(c.nodes[0].cfg.DataDir, "snapshots", "*[0-9]")))(t)) > 0
	})
	for _, stop := range c.stop {
		stop()
	}
	notified.Store(false)
	startWitness(t, c.nodes[0].cfg, discardLog)
	waitFor(t, "the message", notified.Load)
}
