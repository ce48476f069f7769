package cluster_test

import (
	"testing"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// A failed host can be reset by its watchdog while the device powers off another machine.
func TestOnlyThePowerOffOfAHealthyHostTestsADevice(t *testing.T) {
	losePrimary := func(l *memlog.Log) {
		l.MustApply(cluster.LeaseExpire{IDs: []int64{l.State().Cluster("crm").PrimaryLease}, Term: l.State().Term})
	}
	for name, tc := range map[string]struct {
		plan     func(*memlog.Log)
		isTested bool
	}{
		"an operator powers off a standby": {
			func(l *memlog.Log) { planPowerOff(l, cluster.Request{Host: "n2"}) }, true,
		},
		"the lease of a healthy primary expires during its power-off": {func(l *memlog.Log) {
			planPowerOff(l, cluster.Request{Host: "n1", Override: []string{"fence.primary"}})
			losePrimary(l)
		}, true},
		"a member powers off another member": {
			func(l *memlog.Log) { planPowerOff(l, cluster.Request{Host: "n2", Requester: "n1"}) }, false,
		},
		"the witnesses fence a failed primary": {func(l *memlog.Log) {
			losePrimary(l)
			l.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(l.View())})
		}, false},
		"the primary fails while the request waits": {func(l *memlog.Log) {
			l.MustApply(cluster.RequestCmd{Request: cluster.Request{
				Kind: cluster.RequestFenceOff, Host: "n1", By: "anna", Principal: "anna", Reason: "test",
			}})
			request := l.State().Request(l.State().Index)
			losePrimary(l)
			l.MustApply(cluster.DecisionCmd{Decision: *l.View().Clusters().EvaluateRequest(request).Decision})
		}, false},
		"an operator fences a failed primary": {func(l *memlog.Log) {
			losePrimary(l)
			planPowerOff(l, cluster.Request{Host: "n1"})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			l := crmWithStandby(t)
			tc.plan(l)
			action := l.State().PendingActions()[0]
			if action.Cancelable {
				l.MustApply(cluster.StartAction{Action: action.ID})
			}
			device := l.State().HostSpec(action.Host).Fence[0].Device
			l.MustApply(cluster.ActionResult{
				Action: action.ID, Executor: action.Executor,
				Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff,
				Paths: []host.Observation{
					{Kind: host.SignalFence, Host: action.Host, Device: device},
					{Kind: host.SignalPower, Host: action.Host, Device: device, FollowsHost: true},
				},
			})
			must.Equal(t, l.State().Host(action.Host).Fenced, true, "the host is fenced")
			must.Equal(t, l.State().IsFencingTested(action.Host), tc.isTested, "the device is tested")
		})
	}
}
