package httpapi_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/golden"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

func TestGolden(t *testing.T) {
	d := newDemo(t)
	get := func(name, path string) {
		t.Helper()
		golden.Equal(t, "testdata/"+name+".json", normalizeJSON(t, d.expectStatus(http.StatusOK, "GET", path, "")))
	}
	get("status", "/v1/status")
	get("cluster", "/v1/clusters/demo?consistent=1")
	get("config", "/v1/config")
	get("fences", "/v1/fences")
	get("explain", "/v1/clusters/demo/explain")
	get("role", "/v1/clusters/demo/role/replica")

	d.expirePrimaryLease()
	get("explain-guarded", "/v1/clusters/demo/explain")
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "the BMC says Off, twice")
	get("cluster-vacant", "/v1/clusters/demo")
	d.mem.Put(t, "leader", "pg2", 2)
	get("history", "/v1/clusters/demo/history")
	assertContains(t, getJSON[api.Explanation](d, "/v1/clusters/demo/explain").Summary,
		"pg2 became the primary in the last failover")
	get("events", "/v1/events?since=-3")
	get("status-after", "/v1/status")
}

func TestOpenAPI(t *testing.T) {
	d := newDemo(t)
	_, raw := d.doRequest("GET", "/openapi.json", "")
	assertContains(t, raw,
		`"/v1/clusters/{cluster}/role/{role}/{member}"`, `"/v1/events/stream"`, `"/v1/config/validate"`, `"put-config"`,
		`"dry_run"`,
		`"FenceRequest"`, `"no-quorum"`,
	)
	for _, foreign := range []string{"ErrorModel", "unpkg", "cdn"} {
		if strings.Contains(raw, foreign) {
			t.Errorf("the OpenAPI document mentions %s", foreign)
		}
	}
}

func TestSecretsStayInside(t *testing.T) {
	d := newDemo(t)
	for _, path := range []string{"/v1/config", "/v1/fences", "/v1/events", "/v1/status", "/v1/clusters"} {
		if _, raw := d.doRequest("GET", path, ""); strings.Contains(raw, "hunter2") {
			t.Errorf("GET %s shows a secret", path)
		}
	}
}

func TestHeadersReportStateAge(t *testing.T) {
	d := newDemo(t)
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.ContactAge = 1500 * time.Millisecond })
	for _, path := range []string{"/v1/status", "/healthz", "/v1/nowhere", "/v1/dns/db.example.org"} {
		res, _ := d.doRequest("GET", path, "")
		if res.Header.Get("Quorate-Node") != "w1" || res.Header.Get("Quorate-Age") != "1.500" ||
			res.Header.Get("Quorate-Index") == "" {
			t.Errorf("GET %s: headers %v", path, res.Header)
		}
	}
}

func TestHeaderReportsOverload(t *testing.T) {
	d := newDemo(t)
	for isOverloaded, want := range map[bool]string{false: "", true: "true"} {
		d.rebuildAPI(httpapi.Options{IsOverloaded: func() bool { return isOverloaded }})
		res, _ := d.doRequest("GET", "/v1/status", "")
		must.Equal(t, res.Header.Get("Quorate-Overloaded"), want)
	}
}

func TestWitnessHealthByLiveCount(t *testing.T) {
	d := newDemo(t)
	for alive, want := range []health.Status{health.Down, health.Down, health.Unprotected, health.Protected} {
		d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			for i := range n.Witnesses {
				n.Witnesses[i].Alive = i < alive
			}
		})
		got := getJSON[adminapi.StatusBody](d, "/v1/status")
		if got.WitnessHealth.Status != want {
			t.Errorf("%d of 3 alive: %s (%s), want %s", alive, got.WitnessHealth.Status, got.WitnessHealth.Reason, want)
		}
	}
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum = false })
	if got := getJSON[adminapi.StatusBody](d, "/v1/status"); got.WitnessHealth.Status != health.Down || !got.ReadOnly {
		t.Errorf("without quorum: %+v", got)
	}
}

// getJSON sends a GET request, expects status 200, and decodes the response.
func getJSON[T any](d *demo, path string) T {
	d.t.Helper()
	return expectJSON[T](d, http.StatusOK, "GET", path, "")
}

func TestRole(t *testing.T) {
	d := newDemo(t)
	check := func(status int, paths ...string) {
		t.Helper()
		for _, path := range paths {
			for _, method := range []string{"GET", "HEAD", "OPTIONS"} {
				d.expectStatus(status, method, "/v1/clusters/demo/role/"+path, "")
			}
		}
	}
	const yes, no = http.StatusOK, http.StatusServiceUnavailable
	check(yes, "primary", "primary/pg1", "primary?member=pg1", "replica", "replica/pg2", "replica/pg3?lag=200")
	check(no, "primary/pg2", "replica/pg1", "replica/pg3?lag=199", "replica/pg9")
	check(http.StatusBadRequest, "king", "replica?lag=-1", "primary?max_age=soon", "primary?membre=pg1")

	// Without a quorum, the witness reports its last known state, so a healthy primary stays in
	// service.
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum, n.ContactAge = false, time.Minute })
	check(yes, "primary/pg1", "primary/pg1?max_age=2m")
	check(no, "primary/pg1?max_age=30s")
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum, n.ContactAge = true, 0 })

	d.expirePrimaryLease()
	check(no, "primary", "primary/pg1") // The primary's lease has expired.
	d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	check(no, "primary", "replica/pg1") // pg1 is fenced.
	d.mem.Put(t, "leader", "pg2", 2)
	check(yes, "primary/pg2", "replica/pg3")
	check(no, "primary/pg1", "replica/pg2")
	d.expectStatus(http.StatusNotFound, "GET", "/v1/clusters/nope/role/primary", "")
}

func TestHealth(t *testing.T) {
	d := newDemo(t)

	assertContains(t, d.expectStatus(http.StatusOK, "GET", "/healthz", ""), "ok")
	assertContains(t, d.expectStatus(http.StatusOK, "GET", "/readyz", ""), "ready: leader")
	assertContains(t, d.expectStatus(http.StatusOK, "GET", "/metrics", ""), "quorate_state_index")
	d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.HasQuorum, n.ContactAge = false, 12*time.Second })
	assertContains(t, d.expectStatus(http.StatusOK, "GET", "/healthz", ""), "ok")
	assertContains(t, d.expectStatus(http.StatusServiceUnavailable, "GET", "/readyz", ""), "no quorum for 12s")
}

func TestZones(t *testing.T) {
	d := newDemo(t)
	for _, zone := range []string{"db.example.org", "DB.example.org."} {
		if res, raw := d.doRequest("GET", "/v1/dns/"+zone, ""); res.StatusCode != http.StatusOK ||
			!strings.HasPrefix(raw, "$ORIGIN ") {
			t.Errorf("zone %s: %d %q", zone, res.StatusCode, raw)
		}
	}
	d.expectStatus(http.StatusNotFound, "GET", "/v1/dns/other.org", "")
}
