package httpapi_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"quorate/test/must"
	"quorate/witness/entry"
	"quorate/witness/host"
	"quorate/witness/httpapi"
)

// What changes with time alone must not change the ETag: whoever watches would be sent it again and again.
func TestClusterOverview(t *testing.T) {
	const path = "/v1/clusters/demo/overview"
	d := newDemo(t)
	d.apply(entry.LevelCmd{Level: entry.Level}, host.Observe{Witness: "w1", Items: []host.Observation{
		{Kind: host.SignalPower, Host: "db1", Device: "bmc1", Follows: true},
		{Kind: host.SignalFence, Host: "db2", Device: "bmc2", Down: true, Detail: "no route"},
		{Kind: host.SignalPower, Host: "db3", Device: "bmc3", Down: true, Detail: "off while it lived"},
	}})
	d.mem.SetRenewal(1, 3*time.Second)
	o := want[httpapi.ClusterOverview](d, http.StatusOK, "GET", path, "")
	must.Equal(t, fmt.Sprint(o.Lease.TTL, *o.Lease.Left, o.Forecast.Candidates, *o.Forecast.Lag), "20 17 [pg2 pg3] 100")
	has(t, fmt.Sprint(o.Paths), "true proven it has gone off together with db1; ready from w1", "false unreachable w1: no route", "false wrong off while it lived")

	res, _ := d.call("GET", path, "")
	d.mem.Advance(1234 * time.Millisecond)
	d.mem.SetRenewal(1, time.Second)
	d.apply(entry.Touch{})
	d.expect(http.StatusNotModified, "GET", path, "", "If-None-Match", res.Header.Get("ETag"))
	d.loseHolder()
	has(t, d.expect(http.StatusOK, "GET", path, ""), `"lease":{"ttl":20,"left":0}`, `"outcome":"under-way"`)
}
