package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
)

// fencedDemo is the Patroni cluster "demo" after the lease of its primary pg1 on h1 has expired.
type fencedDemo struct{ *memlog.Log }

// losePrimary sets up the cluster with two fencing levels for h1, and lets the lease of its primary
// expire.
func losePrimary(t *testing.T) fencedDemo {
	d := fencedDemo{memlog.NewBootstrapped(t)}
	d.RestartAfterEachEntry = true
	d.SetUpPatroni(t, cluster.FastFailoverOff)
	cfg := d.Config()
	cfg.Devices = append(cfg.Devices, host.Device{Name: "pdu", Driver: "fake"})
	cfg.Hosts[0].Fence = []host.FenceStep{{Level: 1, Device: "bmc"}, {Level: 2, Device: "pdu"}}
	d.MustApply(witness.Configure{Config: cfg})
	d.reportObservation(host.Observation{Host: "h1", Kind: host.SignalReach, Down: true})
	d.ExpireLease(t, 1)
	return d
}

func (d fencedDemo) reportObservation(item host.Observation) {
	d.MustApply(host.Observe{Witness: "w1", Items: []host.Observation{item}})
}

// executeDecision applies the next decision, and lets the device confirm any power action that it
// starts.
func (d fencedDemo) executeDecision(device string) {
	d.T.Helper()
	d.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(d.View())})
	for _, a := range d.State().PendingActions() {
		d.MustApply(cluster.ActionResult{
			Action: a.ID, Executor: "w1", Outcome: cluster.OutcomeConfirmed, EvidenceKind: host.EvidenceObservedOff,
			Paths: []host.Observation{{Host: a.Host, Kind: host.SignalFence, Device: device}},
		})
	}
}

// executeRequest submits a request for a host and executes it with the given device.
func (d fencedDemo) executeRequest(kind, hostName, device string) {
	d.T.Helper()
	d.MustApply(cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: hostName, By: "anna", Reason: "a test"}})
	d.executeDecision(device)
}

// answerProbe reports that a host has answered a probe that started after its power-off.
func (d fencedDemo) answerProbe(name string) {
	d.reportObservation(host.Observation{
		Host:             name,
		Kind:             host.SignalReach,
		AfterFencedIndex: d.State().Host(name).FencedIndex,
	})
}

// contradictDevice reports that the BMC of h1 shows Off while the host answers.
func (d fencedDemo) contradictDevice() {
	d.reportObservation(host.Observation{
		Host:   "h1",
		Kind:   host.SignalPower,
		Device: "bmc",
		Down:   true,
		Detail: "it answers",
	})
}

// reportMemberState writes the member key of pg1 with a new lease.
func (d fencedDemo) reportMemberState(role, state string) {
	d.Do(cluster.LeaseGrant{ID: 4, TTL: 30})
	d.MustApply(memlog.PutDemoKey("members/pg1", fmt.Sprintf(`{"role":%q,"state":%q}`, role, state), 4))
}

var promoteStandby = memlog.PutDemoKey("leader", "pg2", 2)

func TestRunningHostBlocksPromotion(t *testing.T) {
	type steps = map[string]func(fencedDemo)
	proofs := steps{
		"device":   func(d fencedDemo) { d.executeDecision("bmc") },
		"operator": func(d fencedDemo) { d.executeRequest(cluster.RequestConfirmOff, "h1", "") },
	}
	signs := steps{
		"probe":        func(d fencedDemo) { d.answerProbe("h1") },
		"device check": fencedDemo.contradictDevice,
		"member key":   func(d fencedDemo) { d.reportMemberState("primary", "running") },
		"power-on of another machine": func(d fencedDemo) {
			d.contradictDevice()
			d.executeRequest(cluster.RequestFenceOn, "h1", "bmc")
		},
	}
	ends := steps{
		"standby":        func(d fencedDemo) { d.reportMemberState("replica", "running") },
		"stopped":        func(d fencedDemo) { d.reportMemberState("primary", "start failed") },
		"another device": func(d fencedDemo) { d.executeRequest(cluster.RequestFenceOff, "h1", "pdu") },
		"confirmation":   proofs["operator"],
	}
	for proofName, prove := range proofs {
		for signName, showLife := range signs {
			for endName, end := range ends {
				t.Run(proofName+"/"+signName+"/"+endName, func(t *testing.T) {
					d := losePrimary(t)
					prove(d)
					showLife(d)
					d.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleHostRunning, promoteStandby)
					h := d.View().Health("demo")
					explains := strings.Contains(h.Reason, "h1 was reported off but is running")
					if h.Status != health.Down || !explains ||
						!strings.Contains(fmt.Sprint(h.NextSteps), "confirm-off h1") {
						t.Errorf("the status does not explain the block: %+v", h)
					}
					end(d)
					d.MustApply(promoteStandby)
				})
			}
		}
	}
}

func TestHarmlessSignsOfLifeBlockNothing(t *testing.T) {
	for name, step := range map[string]func(fencedDemo){
		"a probe from before the power-off": func(d fencedDemo) {
			d.reportObservation(host.Observation{Host: "h1", Kind: host.SignalReach})
		},
		"Quorate has powered the host on": func(d fencedDemo) {
			d.executeRequest(cluster.RequestFenceOn, "h1", "bmc")
			d.answerProbe("h1")
			d.reportMemberState("primary", "starting")
		},
		"the host of a standby is running": func(d fencedDemo) {
			d.reportObservation(host.Observation{Host: "h3", Kind: host.SignalReach, Down: true})
			d.executeRequest(cluster.RequestConfirmOff, "h3", "")
			d.answerProbe("h3")
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := losePrimary(t)
			d.executeDecision("bmc")
			step(d)
			d.MustApply(promoteStandby)
		})
	}
}

func TestOlderEvidenceDoesNotEndTheBlock(t *testing.T) {
	for _, kind := range []string{cluster.RequestConfirmOff, cluster.RequestFenceOff} {
		d := losePrimary(t)
		d.executeDecision("bmc")
		d.MustApply(cluster.RequestCmd{Request: cluster.Request{Kind: kind, Host: "h1", By: "anna", Reason: "a test"}})
		if kind == cluster.RequestConfirmOff {
			id := d.State().Index
			d.answerProbe("h1")
			if r := d.State().Request(id); r.Status != cluster.StatusRefused {
				t.Errorf("the confirmation is %s", r.Status)
			}
		} else {
			d.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(d.View())})
			d.answerProbe("h1")
			late := d.State().PendingPowerOff("h1")
			d.MustApply(cluster.ActionResult{
				Action:       late.ID,
				Outcome:      cluster.OutcomeConfirmed,
				EvidenceKind: host.EvidenceObservedOff,
			})
		}
		d.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleHostRunning, promoteStandby)
	}
}

func TestRunningPrimaryMayTakeItsKeyBack(t *testing.T) {
	d := losePrimary(t)
	d.executeDecision("bmc")
	d.reportMemberState("primary", "running")
	d.MustApply(memlog.PutDemoKey("leader", "pg1", 4))
}

// If the successor is primary already, the cluster must not be shown as protected or be moved.
func TestRunningHostAfterThePromotion(t *testing.T) {
	d := losePrimary(t)
	d.executeDecision("bmc")
	d.MustApply(promoteStandby)
	d.answerProbe("h1")
	if h := d.View().Health("demo"); h.Status != health.Unprotected ||
		!strings.Contains(h.Reason, "pg1 on that host may still accept") {
		t.Errorf("health: %+v", h)
	}
	d.MustApply(cluster.RequestCmd{Request: cluster.Request{
		Kind: cluster.RequestSwitchover, Cluster: "demo", By: "anna", Reason: "a test",
	}})
	if plan := witness.Decide(d.View()); !plan.Refuse || plan.Rule != cluster.RuleHostRunning {
		t.Errorf("the switchover is not refused: %+v", plan)
	}
}

// A device that belongs to another machine confirms a power-on just as it confirms a power-off. The
// former primary therefore stays suspect after a power-on, until it reports that it is a standby.
func TestPowerOnDoesNotClearAFencedPrimary(t *testing.T) {
	for name, exposeDevice := range map[string]func(fencedDemo){
		"a device check": fencedDemo.contradictDevice,
		"a device check after a second power-off": func(d fencedDemo) {
			d.executeRequest(cluster.RequestFenceOff, "h1", "bmc")
			d.contradictDevice()
		},
		"a probe after a second power-off": func(d fencedDemo) {
			d.executeRequest(cluster.RequestFenceOff, "h1", "bmc")
			d.answerProbe("h1")
		},
		"the result of a second power-off": func(d fencedDemo) {
			d.MustApply(cluster.RequestCmd{Request: cluster.Request{
				Kind: cluster.RequestFenceOff, Host: "h1", By: "anna", Reason: "a test",
			}})
			d.MustApply(cluster.DecisionCmd{Decision: *witness.Decide(d.View())})
			d.MustApply(cluster.ActionResult{
				Action:       d.State().PendingPowerOff("h1").ID,
				Executor:     "w1",
				Outcome:      cluster.OutcomeUnknown,
				EvidenceKind: host.EvidenceUnknown,
				Paths: []host.Observation{
					{Host: "h1", Kind: host.SignalPower, Device: "bmc", Down: true, Detail: "it answers"},
				},
			})
		},
	} {
		for _, hasRejoined := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/rejoined=%t", name, hasRejoined), func(t *testing.T) {
				d := losePrimary(t)
				d.executeDecision("bmc")
				d.executeRequest(cluster.RequestFenceOn, "h1", "bmc")
				if hasRejoined {
					d.reportMemberState("replica", "running")
				}
				exposeDevice(d)
				if !hasRejoined {
					d.ExpectRejectedAs(entry.CodeLeaderKeyProtected, cluster.RuleHostRunning, promoteStandby)
					d.reportMemberState("replica", "running")
				}
				d.MustApply(promoteStandby)
			})
		}
	}
}

func TestWrongDeviceDoesNotVoidAnOperatorsConfirmation(t *testing.T) {
	d := losePrimary(t)
	d.executeRequest(cluster.RequestConfirmOff, "h1", "")
	d.executeRequest(cluster.RequestFenceOn, "h1", "bmc")
	d.contradictDevice()
	d.MustApply(promoteStandby)
}

// A replica would otherwise be promoted while the removed member still runs as the primary.
func TestRemovingARunningFencedPrimaryCannotUnblockAFailover(t *testing.T) {
	for name, edit := range map[string]func(*cluster.ClusterSpec){
		"removed": func(c *cluster.ClusterSpec) { c.Members = c.Members[1:] },
		"renamed": func(c *cluster.ClusterSpec) { c.Members[0].Name = "pg0" },
		"moved":   func(c *cluster.ClusterSpec) { c.Members[0].Host = "spare" },
	} {
		t.Run(name, func(t *testing.T) {
			d := losePrimary(t)
			d.executeDecision("bmc")
			d.answerProbe("h1")
			cfg := d.Config()
			spare := cfg.Hosts[1]
			spare.Name = "spare"
			spare.Addresses = []string{"192.0.2.99"}
			cfg.Hosts = append(cfg.Hosts, spare)
			edit(&cfg.Clusters[0])
			change := witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}}
			d.ExpectRejected(change, "h1 was fenced but is running")

			d.executeRequest(cluster.RequestConfirmOff, "h1", "")
			d.MustApply(change)
			d.MustApply(promoteStandby)
		})
	}
}

// The host may have been powered on after the backup, and its member may have become the primary.
func TestPowerOffFromABackupAllowsNoPromotion(t *testing.T) {
	for _, kind := range []string{cluster.RequestConfirmOff, cluster.RequestFenceOff} {
		t.Run(kind, func(t *testing.T) {
			d := losePrimary(t)
			d.executeDecision("bmc")
			d.DoAtIndex(1<<40, d.RestoreCommand("w1"))
			d.AdvanceTo(d.Now().Add(2 * time.Minute))
			for lease, member := range map[int64]string{12: "pg2", 13: "pg3"} {
				d.MustApply(cluster.LeaseGrant{ID: lease, TTL: 30})
				d.MustApply(memlog.PutDemoKey("members/"+member, `{"role":"replica","state":"running"}`, lease))
			}
			promote := memlog.PutDemoKey("leader", "pg2", 12)
			const blocked = "pg1 may still be the primary"
			d.ExpectRejected(promote, blocked)
			h := d.View().Health("demo")
			if !strings.Contains(h.Reason, blocked) || !strings.Contains(fmt.Sprint(h.NextSteps), "confirm-off h1") {
				t.Errorf("the status does not explain the block: %+v", h)
			}
			summary := witness.Evaluate(d.View(), "demo").Summary
			if !strings.Contains(summary, "No replica is promoted") {
				t.Errorf("the explanation contradicts the status: %s", summary)
			}
			cfg := d.Config()
			cfg.Clusters[0].Members = cfg.Clusters[0].Members[1:]
			d.ExpectRejected(witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}}, "cannot remove pg1")

			d.executeRequest(kind, "h1", "bmc")
			d.MustApply(promote)
		})
	}
}
