package example_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/example"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/httpapi"
	"github.com/quorate/quorate/witness/leader"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

// This is the only registration that a new kind needs.
func init() { witness.AllKinds = append(witness.AllKinds, example.Kind{}) }

// fakeBMC is a fencing executor that confirms a power-off once the channel is closed.
type fakeBMC chan struct{}

func (b fakeBMC) Execute(context.Context, *witness.State, *cluster.Action, func() error) cluster.ActionResult {
	<-b
	return cluster.ActionResult{Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff}
}

type backend struct{ witness.Node }

type backendWithInfo struct{ backend }

func (backendWithInfo) NodeInfo() httpapi.NodeInfo {
	return httpapi.NodeInfo{Name: "w1", Leader: "w1", HasQuorum: true}
}

// TestFailoverOfACustomClusterKind runs a failover for a kind that no other package knows, with the
// real leader loop, HTTP API and DNS view.
func TestFailoverOfACustomClusterKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, off := memlog.New(), make(fakeBMC)
		fence := []host.FenceStep{{Level: 1, Device: "bmc"}}
		n.Must(t, witness.Configure{Config: witness.Config{
			Devices: []host.Device{{Name: "bmc", Driver: "fake"}},
			Hosts: []host.Host{
				{Name: "h1", Addresses: []string{"10.0.0.1"}, Fence: fence},
				{Name: "h2", Addresses: []string{"10.0.0.2"}, Fence: fence},
			},
			Zones: []zone.ZoneSpec{{Name: "a.test", NS: []zone.NameServer{{Name: "ns", Address: "10.0.0.53"}}}},
			Clusters: []cluster.ClusterSpec{
				{
					Name:    "demo",
					Kind:    "example",
					Zone:    "a.test",
					Members: []cluster.MemberSpec{{Name: "a", Host: "h1"}, {Name: "b", Host: "h2"}},
				},
			},
		}}, cluster.LeaseGrant{ID: 1, TTL: 30}, cluster.LeaseGrant{ID: 2, TTL: 30}, memlog.PutDemoKey("leader", "a", 1))
		memlog.Go(t, (&leader.Loop{Node: n, Executor: off, Log: slog.New(slog.DiscardHandler)}).Run)
		api, names := httpapi.New(httpapi.Options{Backend: backendWithInfo{backend{n}}}), new(view.Builder)
		expectState := func(primary string, want ...string) {
			t.Helper()
			synctest.Wait()
			got := httptest.NewRecorder()
			api.ServeHTTP(got, httptest.NewRequest("GET", "/v1/clusters/demo", nil))
			v, err := names.View(n.State())
			if err != nil || v.WriteZone(got, "a.test") != nil {
				t.Fatal("no zone: ", err)
			}
			text := strings.Join(strings.Fields(got.Body.String()), " ")
			if primary != "" {
				want = append(want, "primary.demo.a.test. 5 IN A "+primary)
			}
			for _, w := range want {
				if !strings.Contains(text, w) {
					t.Errorf("no %s in %s", w, text)
				}
			}
		}
		expectState("10.0.0.1", `"kind":"example"`, `"status":"protected"`, `"epoch":1`)

		n.ExpireLease(t, 1)
		expectState("", `"status":"failover"`, "h1 is being fenced")
		if _, err := n.Apply(memlog.PutDemoKey("leader", "b", 2)); err == nil {
			t.Error("b acquired the leader key before a was fenced")
		}
		close(off)
		expectState("", "demo has no primary", `"grade":"observed-off"`)
		n.Must(t, memlog.PutDemoKey("leader", "b", 2))
		expectState("10.0.0.2", "b is the primary of demo", `"epoch":2`)
	})
}
