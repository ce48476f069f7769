package httpapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// The overview shows the lease, the forecast and the fence devices. The passing of time must not
// change its ETag, or a watching client would receive it again and again.
func TestClusterOverview(t *testing.T) {
	const path = "/v1/clusters/demo/overview"
	d := newDemo(t)
	d.mustApply(host.Observe{Witness: "w1", Items: []host.Observation{
		{Kind: host.SignalPower, Host: "db1", Device: "bmc1", FollowsHost: true},
		{Kind: host.SignalFence, Host: "db2", Device: "bmc2", Down: true, Detail: "no route"},
		{Kind: host.SignalPower, Host: "db3", Device: "bmc3", Down: true, Detail: "off while it lived"},
	}})
	d.mem.SetRenewalAge(1, 3*time.Second)
	o := expectJSON[adminapi.ClusterOverview](d, http.StatusOK, "GET", path, "")
	must.Equal(t, fmt.Sprint(o.Lease.TTL, *o.Lease.SecondsLeft, o.Forecast.Candidates, *o.Forecast.Lag),
		"20 17 [pg2 pg3] 100")
	assertContains(t, fmt.Sprint(o.FencePaths),
		"true tested the witnesses have verified that the device powers off db1. The device is reachable from w1",
		"false unreachable w1: no route", "false wrong off while it lived")

	res, _ := d.doRequest("GET", path, "")
	d.mem.Advance(1234 * time.Millisecond)
	d.mem.SetRenewalAge(1, time.Second)
	d.mustApply(entry.Noop{})
	d.expectStatus(http.StatusNotModified, "GET", path, "", "If-None-Match", res.Header.Get("ETag"))
	d.expirePrimaryLease()
	assertContains(t, d.expectStatus(http.StatusOK, "GET", path, ""), `"lease":{"ttl":20,"seconds_left":0}`,
		`"outcome":"in-progress"`)
}

// Patroni's members report at different moments, so a busy primary always seems to be ahead of the
// last reports of its replicas. That difference must not be shown as lag.
func TestTheLagOfAMemberIsThatOfTheForecast(t *testing.T) {
	d := newDemo(t)
	d.mem.Put(t, "status", `{"optime":900000}`, 0)
	o := expectJSON[adminapi.ClusterOverview](d, http.StatusOK, "GET", "/v1/clusters/demo/overview", "")
	must.Equal(t, min(*o.Cluster.Members[1].Lag, *o.Cluster.Members[2].Lag), *o.Forecast.Lag)
	// A role check with a lag limit uses the stricter figure.
	d.expectStatus(http.StatusServiceUnavailable, "GET", "/v1/clusters/demo/role/replica?lag=100000", "")
}

// A power-off affects every lease on the host, so the viewer of any of them may read about it.
func TestASharedHostIsShownToEachLease(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.mem.Configure(t, func(cfg *witness.Config) {
		for i, name := range []string{"a", "b"} {
			cfg.Devices = append(cfg.Devices, host.Device{
				Name:     "bmc-" + name,
				Driver:   cfg.Devices[0].Driver,
				Settings: map[string]string{"host": fmt.Sprint("10.7.9.", i+1)},
			})
			cfg.Hosts = append(cfg.Hosts, host.Host{
				Name:      name,
				Addresses: []string{fmt.Sprint("10.7.0.", i+1)},
				Fence:     []host.FenceStep{{Device: "bmc-" + name, Level: 1}},
			})
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    "s" + name,
				Kind:    lease.Name,
				Members: []cluster.MemberSpec{{Name: "a", Host: "a"}, {Name: "b", Host: "b"}},
			})
		}
	})
	d.mustApply(access.SetPrincipal{
		Principal: access.Principal{
			Name:  "other",
			Kind:  access.KindUser,
			Roles: []access.Grant{{Role: "viewer", Cluster: "sb"}},
		},
		By: "test",
	},
		lease.MemberUpdate{
			Lease:   "sb",
			Member:  "a",
			Session: 70,
			Acquire: true,
			Report:  lease.MemberReport{Ready: true, Primary: true},
		},
		lease.MemberUpdate{
			Lease:   "sb",
			Member:  "b",
			Session: 71,
			Acquire: true,
			Report:  lease.MemberReport{Ready: true},
		})
	d.mem.ExpireLease(t, 70)
	d.expectStatus(http.StatusAccepted, "POST", "/v1/fences", `{"op":"off","host":"a","reason":"trouble of sa"}`,
		"Who", "admin")
	run := fmt.Sprint("/v1/clusters/sb/runs/", d.mem.State().Cluster("sb").CurrentTransition().ID)
	for path, text := range map[string]string{
		"/v1/events":               "trouble of sa",
		run:                        "trouble of sa",
		"/v1/clusters/sb/overview": `"device":"bmc-a"`,
	} {
		assertContains(t, d.expectStatus(http.StatusOK, "GET", path, "", "Who", "other"), text)
	}
	if events := d.expectStatus(http.StatusOK, "GET", "/v1/events", "", "Who", "half"); strings.Contains(events,
		"trouble of sa") {
		t.Errorf("the viewer of an unrelated cluster reads: %s", events)
	}
}

// followerBackend is a follower whose view has the time of its last entry, although it knows how
// much time has passed since.
type followerBackend struct{ *memapi.Backend }

func (f followerBackend) View() witness.View {
	v := f.Backend.View()
	v.Now = v.State.Now
	return v
}

func TestFollowerAndLeaderGiveTheSameForecast(t *testing.T) {
	w := newSharedAPI().newWorld(t, nil)
	w.mustApply(host.Observe{Witness: "w1", Items: []host.Observation{{Kind: host.SignalSession, Host: "db1"}}})
	for _, down := range []bool{true, false} { // Both standbys were unreachable for a moment.
		w.mustApply(host.Observe{Witness: "w1", Items: []host.Observation{
			{Kind: host.SignalReach, Host: "db2", Down: down},
			{Kind: host.SignalReach, Host: "db3", Down: down},
		}})
	}
	w.mem.Advance(time.Minute)
	forecast := func() float64 {
		return expectJSON[adminapi.ClusterOverview](w.demo, http.StatusOK, "GET", "/v1/clusters/cache/overview", "",
			"Who", "admin").Forecast.Seconds
	}
	onLeader := forecast()
	w.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Role, n.Leader = "follower", "w2" })
	w.rebuildAPI(httpapi.Options{Backend: followerBackend{w.mem}})
	must.Equal(t, forecast(), onLeader)
}
