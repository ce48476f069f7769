package slots_test

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster/slots"
)

func TestSlotSurvivesOnlyWithAUsableCopyOnEveryCandidate(t *testing.T) {
	const permanent = `{"slots": {"physical": null, "cdc": {"database": "shop", "plugin": "pgoutput"}}}`
	plain := api.ReportedSlot{Name: "cdc", Database: "shop", Plugin: "pgoutput"}
	failover := api.ReportedSlot{Name: "cdc", Failover: true}
	synced := api.ReportedSlot{Name: "cdc", Failover: true, Synced: true}
	invalid := api.ReportedSlot{Name: "cdc", Invalidated: "wal_removed"}
	replica := func(copies ...api.ReportedSlot) *api.PostgresReport {
		return &api.PostgresReport{InRecovery: true, HotStandbyFeedback: true, Slots: copies}
	}
	withoutFeedback := &api.PostgresReport{InRecovery: true, Slots: []api.ReportedSlot{plain}}
	for _, tc := range []struct {
		config       string
		slot         api.ReportedSlot
		pg3          *api.PostgresReport // pg2 always has a usable copy.
		noFailover   bool
		want, reason string
	}{
		{permanent, plain, replica(plain), false, "yes", "pg2, pg3"},
		{permanent, plain, replica(), false, "no", "on replica pg3, slot cdc is missing"},
		{permanent, plain, replica(), true, "yes", "pg2"},
		{permanent, plain, nil, false, "unknown", "pg3"},
		{permanent, plain, replica(invalid), false, "no", "wal_removed"},
		{permanent, plain, replica(api.ReportedSlot{Name: "cdc", Temporary: true}), false, "no", "temporary"},
		{permanent, invalid, replica(plain), false, "no", "on the primary"},
		{permanent, plain, withoutFeedback, false, "no", "is off"},
		{`{}`, plain, replica(plain), false, "no", "neither"},
		{`{"slots": {"cdc": {"database": "x", "plugin": "pgoutput"}}}`, plain, replica(plain), false, "no", "neither"},
		{`{"postgresql": {"use_slots": false}, ` + permanent[1:], plain, replica(plain), false, "no", "neither"},
		{`{}`, failover, replica(synced), false, "yes", "pg2, pg3"},
		{`{}`, failover, replica(failover), false, "no", "outdated slot"},
		{`{}`, failover, replica(api.ReportedSlot{Name: "cdc", Synced: true, Temporary: true}), false, "no", "temporary"},
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			node.Must(t, memlog.PutDemoKey("config", tc.config, 0))
			if tc.noFailover {
				node.Must(t, memlog.PutDemoKey("members/pg3", `{"role":"replica","tags":{"nofailover":true}}`, 3))
			}
			got := slots.Evaluate(&node.State().Registry, node.DemoCluster(), map[string]*api.PostgresReport{
				"pg1": {Slots: []api.ReportedSlot{tc.slot, {Name: "session", Temporary: true}}},
				"pg2": replica(synced),
				"pg3": tc.pg3,
			})
			must.Equal(t, len(got.Slots), 1, got)
			must.Equal(t, got.Slots[0].Survives, tc.want, got)
			must.Contain(t, got.Slots[0].Reason, tc.reason)
			advisesDrop := strings.HasPrefix(got.Slots[0].Remedy, "Call pg_drop_replication_slot")
			must.Equal(t, advisesDrop, tc.reason == "outdated slot", got)
		})
	}
}

func TestSlotsAreUnknownWithoutAReportFromThePrimary(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		for want, reports := range map[string]map[string]*api.PostgresReport{
			"no agent":                      {"pg2": {}},
			"last reported it as a standby": {"pg1": {InRecovery: true}},
		} {
			must.Contain(t, slots.Evaluate(&node.State().Registry, node.DemoCluster(), reports).Unknown, want)
		}
	})
}
