package httpapi_test

import (
	"compress/gzip"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
)

// applyUnrelatedEntry advances the log and its clock without changing any response.
func (d *demo) applyUnrelatedEntry() {
	d.mem.Advance(time.Second)
	d.mustApply(cluster.LeaseGrant{ID: int64(d.mem.State().Index) + 100, TTL: 20})
}

// A long poll, by index or by ETag, ignores unrelated entries and returns when its response
// changes. The table has the status after the change, or 0 if the response stays the same.
func TestEveryReadCanWait(t *testing.T) {
	for path, after := range map[string]int{
		"/v1/clusters":                       200,
		"/v1/clusters/demo":                  200,
		"/v1/status":                         200,
		"/v1/events":                         200,
		"/v1/clusters/demo/role/primary/pg1": 503,
		"/v1/config":                         0,
		"/v1/dns/db.example.org":             0,
	} {
		for _, by := range []string{"index", "ETag"} {
			synctest.Test(t, func(t *testing.T) {
				d := newDemo(t)
				res, _ := d.doRequest("GET", path, "")
				query := "?wait=1m&index=" + res.Header.Get("Quorate-Index")
				var header []string
				status := 200
				took := time.Minute
				if by == "ETag" {
					query, header, status = "?wait=1m", []string{"If-None-Match", res.Header.Get("ETag")}, 304
				}
				if after != 0 {
					status, took = after, 20*time.Second
				}
				d.applyUnrelatedEntry()
				time.AfterFunc(10*time.Second, d.applyUnrelatedEntry)
				time.AfterFunc(20*time.Second, d.expirePrimaryLease)
				began := time.Now()
				if d.expectStatus(status, "GET", path+query, "", header...); time.Since(began) != took {
					t.Errorf("%s by %s: after %s", path, by, time.Since(began))
				}
			})
		}
	}
}

// A long poll returns at once after a change between two calls, and returns when the witness loses
// its quorum.
func TestWaitMissesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDemo(t)
		index, began := expectJSON[api.Meta](d, 200, "GET", "/v1/clusters", "").Index, time.Now()
		d.expirePrimaryLease()
		assertContains(t, d.expectStatus(200, "GET", fmt.Sprint("/v1/clusters?index=", index), ""), "pending_fence")
		index = expectJSON[api.Meta](d, 200, "GET", "/v1/fences?index=0", "").Index
		time.AfterFunc(time.Second/2, func() { loseQuorum(d) })
		if !expectJSON[api.Meta](d, 200, "GET", fmt.Sprint("/v1/fences?index=", index), "").ReadOnly ||
			time.Since(began) != time.Second {
			t.Errorf("after %s", time.Since(began))
		}
	})
}

// During an outage, neither the growing age of the data nor an unchanged 503 wakes a waiting
// client.
func TestWaitDuringAnOutage(t *testing.T) {
	d := newDemo(t)
	d.expirePrimaryLease()
	for _, path := range []string{
		"/v1/status", "/v1/clusters", "/v1/clusters/demo/explain", "/v1/clusters/demo/role/primary",
	} {
		loseQuorum(d)
		before, _ := d.doRequest("GET", path, "")
		d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.ContactAge += time.Minute })
		if after, _ := d.doRequest("GET", path, ""); before.Header.Get("ETag") == "" ||
			before.Header.Get("ETag") != after.Header.Get("ETag") {
			t.Errorf("%s: %v, then %v", path, before.Header, after.Header)
		}
	}
}

func TestWatchersDoNotUseRequestSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		for range 64 {
			go d.doRequest("GET", "/v1/fences?wait=5s", "", "Who", "fencer", "If-None-Match", "*")
		}
		synctest.Wait()
		d.expectStatus(202, "POST", "/v1/fences", `{"op":"off","host":"db3","reason":"x","wait":"10s"}`, "Who",
			"fencer")
	})
}

func TestUnauthenticatedClientsCannotWait(t *testing.T) {
	d, _ := newSecuredDemo(t)
	d.expectStatus(401, "GET", "/v1/clusters/demo/role/primary?index=999", "")
}

func TestIfMatch(t *testing.T) {
	d, _ := newSecuredDemo(t)
	for path, change := range map[string][2]string{
		"/v1/config":                   {"PATCH", "sites: [{name: new}]"},
		"/v1/access/principals/viewer": {"PUT", `{"kind":"user","roles":[{"role":"operator"}]}`},
	} {
		res, _ := d.doRequest("GET", path, "", "Who", "admin")
		tag := res.Header.Get("ETag")
		d.expectStatus(412, change[0], path, change[1], "Who", "admin", "If-Match", "W/"+tag)
		d.expectStatus(200, change[0], path, change[1], "Who", "admin", "If-Match", tag)
		d.expectStatus(412, change[0], path, change[1], "Who", "admin", "If-Match", tag)
		d.expectStatus(200, "GET", path, "", "Who", "admin", "If-None-Match", tag)
	}
	d.expectStatus(412, "PUT", "/v1/access/principals/nobody", `{"kind":"user","roles":[]}`, "Who", "admin", "If-Match",
		"*")
}

// addManyClusters configures 200 more clusters, named c000 and so on, each with one host.
func (d *demo) addManyClusters() {
	d.mem.Configure(d.t, func(cfg *witness.Config) {
		for i := range 200 {
			name := fmt.Sprintf("c%03d", 199-i)
			cfg.Hosts = append(cfg.Hosts, host.Host{Name: name, Addresses: []string{fmt.Sprint("10.7.0.", i+1)}})
			cfg.Clusters = append(cfg.Clusters, cluster.ClusterSpec{
				Name:    name,
				Kind:    "patroni",
				Fencing: "none",
				Members: []cluster.MemberSpec{{Name: "m", Host: name}},
			})
		}
	})
}

// A long list is computed and compressed once for all callers who may read everything. Each caller
// gets current metadata.
func TestLongListIsCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		d.addManyClusters()
		get := func(who string) string {
			plain := d.expectStatus(200, "GET", "/v1/clusters", "", "Who", who, "Accept-Encoding", "gzip;q=0")
			if res, raw := d.doRequest("GET", "/v1/clusters", "", "Who", who, "Accept-Encoding", "br, gzip"); who !=
				"half" {
				r := must.Get(gzip.NewReader(strings.NewReader(raw)))(t)
				r.Multistream(false)
				unzipped := string(must.Get(io.ReadAll(r))(t))
				if unzipped != plain || res.Header.Get("Content-Encoding") != "gzip" {
					t.Error("packed, it is another answer")
				}
			}
			assertContains(t, plain, fmt.Sprintf(`{"node":"w1","index":%d,`, d.mem.State().Index))
			return plain
		}
		assertContains(t, get("viewer"), `"primary_for":90,`)
		d.applyUnrelatedEntry()
		assertContains(t, get("admin"), `"primary_for":90,`)
		assertContains(t, get("half"), `"clusters":[]`)
		time.Sleep(30 * time.Second)
		assertContains(t, get("admin"), `"primary_for":91,`)
		d.mem.Put(t, "status", `{"optime":50777}`, 0)
		// The newest position of a busy primary does not count as lag yet.
		d.mem.Put(t, "status", `{"optime":50999}`, 0)
		assertContains(t, get("admin"), `"lag":877`)
		loseQuorum(d)
		assertContains(t, get("admin"), `"read_only":true`)
		d.expectStatus(503, "GET", "/v1/clusters?consistent=1", "", "Who", "admin")
	})
}

// The health of a Patroni cluster depends on etcd keys that no field of the cluster reflects.
func TestCachedListFollowsTheKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := newSecuredDemo(t)
		d.addManyClusters()
		for _, change := range [][2]string{
			{"config", `{"synchronous_mode":true}`},
			{"sync", `{"leader":"pg1","sync_standby":"pg2"}`},
			{"sync", `{"leader":"pg1"}`},
			{"sync", `{"leader":"pg1","sync_standby":"pg2"}`},
			{"sync", `{"leader":"pg1","sync_standby":"pg3"}`},
		} {
			d.mem.Put(t, change[0], change[1], 0)
			list := expectJSON[adminapi.ClusterList](d, 200, "GET", "/v1/clusters", "", "Who", "admin")
			single := expectJSON[adminapi.ClusterBody](d, 200, "GET", "/v1/clusters/demo", "", "Who", "admin")
			listed := list.Clusters[len(list.Clusters)-1]
			must.Equal(t, fmt.Sprint(listed.Health), fmt.Sprint(single.Cluster.Health), change)
		}
	})
}

func TestFiltersAndPages(t *testing.T) {
	d := newDemo(t)
	d.addManyClusters()
	for _, order := range []string{`"op":"off","host":"db3"`, `"op":"on","host":"db3"`, `"op":"off","host":"c001"`} {
		d.expectStatus(202, "POST", "/v1/fences", `{"by":"a","reason":"b",`+order+`}`)
		d.runLeader(cluster.OutcomeConfirmed, host.EvidenceObservedOff, "off")
	}
	second := time.UnixMilli(d.mem.State().Wall - 1500).UTC().Format(time.RFC3339Nano)
	for path, n := range map[string]int{
		"/v1/clusters?":                                    201,
		"/v1/clusters?host=db2":                            1,
		"/v1/clusters?cluster=demo,c007":                   2,
		"/v1/clusters?kind=corosync":                       0,
		"/v1/clusters?health=partial":                      1,
		"/v1/clusters?health=down":                         200,
		"/v1/fences?":                                      203,
		"/v1/fences?cluster=demo":                          3,
		"/v1/fences?state=fenced":                          0,
		"/v1/fences/history?":                              2,
		"/v1/fences/history?kind=fence-on&state=confirmed": 1,
		"/v1/fences/history?from=" + second:                1,
		"/v1/fences/history?host=db1":                      0,
		"/v1/requests?":                                    3,
		"/v1/requests?cluster=demo":                        2,
		"/v1/requests?state=refused":                       1,
		"/v1/requests?to=" + second:                        1,
		"/v1/events?since=0&cluster=demo&kind=requested-fence-off,requested-fence-on": 2,
		"/v1/events?since=-1&kind=promoted":                                           1,
	} {
		var got []string
		for next, pages := "", 0; pages == 0 || next != "" && pages < 300; pages++ {
			page := expectJSON[struct {
				api.Pagination
				Clusters, Hosts, Records, Requests, Events []any
			}](d, 200, "GET", path+"&limit=1"+strings.TrimSuffix("&cursor="+next, "&cursor="), "")
			for _, item := range slices.Concat(page.Clusters, page.Hosts, page.Records, page.Requests, page.Events) {
				got = append(got, fmt.Sprint(item))
			}
			next = page.NextCursor
		}
		if slices.Sort(got); len(got) != n || len(slices.Compact(got)) != n {
			t.Errorf("%s: %d items, want %d", path, len(got), n)
		}
	}
}
