package fence

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/patroni"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// runWithPlatform runs a test in virtual time, and waits for its background checks.
func runWithPlatform(t *testing.T, test func(*testing.T, *platform)) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		defer time.Sleep(longLivenessWindow)
		test(t, newPlatform(t, node))
	})
}

// startWitness runs the device checks of a witness, and returns its fencer. If isCutOff is true,
// the witness reaches no hypervisor.
func (p *platform) startWitness(t *testing.T, name string, isCutOff bool) *Fencer {
	node := p.node.Witness(name)
	f := &Fencer{Liveness: p, View: node.View, Drivers: map[string]Driver{
		"libvirt": p.fencer.Drivers["libvirt"], "redfish": p.fencer.Drivers["redfish"],
	}}
	if isCutOff {
		f.Drivers["libvirt"] = func(map[string]string) (fencing.Device, error) { return &bmc{hangs: true}, nil }
	}
	memlog.Go(t, (&Checker{
		Node:     node,
		Fencer:   f,
		Log:      slog.New(slog.DiscardHandler),
		ListMACs: func() ([]string, error) { return nil, nil },
	}).Run)
	return f
}

// awaitPowerOff applies the decisions of the leader until a power-off is pending.
func (p *platform) awaitPowerOff(t *testing.T) *cluster.Action {
	t.Helper()
	for range 300 {
		if pending := p.node.State().PendingActions(); len(pending) > 0 {
			return pending[0]
		}
		if decision := witness.Decide(p.node.View()); decision != nil {
			p.node.Must(t, cluster.DecisionCmd{Decision: *decision})
		} else {
			time.Sleep(time.Second)
		}
	}
	t.Fatal("the leader decides on no power-off")
	return nil
}

// executePowerOff executes the next power-off, and records its result.
func (p *platform) executePowerOff(t *testing.T, f *Fencer) cluster.ActionResult {
	t.Helper()
	action := p.awaitPowerOff(t)
	res := f.Execute(t.Context(), p.node.State(), action, nil)
	res.Action = action.ID
	res.Executor = f.View().Self()
	p.node.Must(t, res)
	return res
}

// releaseOnSyncReplication ends the epoch of pg1 without a power-off. mode and sync are Patroni's
// synchronous_mode and its /sync key.
func (p *platform) releaseOnSyncReplication(t *testing.T, mode, sync string) {
	p.node.Must(t,
		memlog.PutDemoKey("config", `{"ttl":30,"synchronous_mode":`+mode+`}`, 0),
		memlog.PutDemoKey("sync", sync, 0))
	p.node.ExpireLease(t, 1)
	demo := p.node.DemoCluster()
	p.node.Must(t, cluster.DecisionCmd{Decision: cluster.Decision{
		Cluster:        "demo",
		ClusterVersion: demo.Version,
		Epoch:          demo.Epoch,
		Actions: []cluster.PlannedAction{
			{Kind: cluster.ActionRelease, Host: "h1", Member: "pg1", Evidence: host.EvidenceSyncReplication},
		},
	}})
}

func TestHypervisorStaysOnWhileAnotherWitnessReachesIt(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		// The reports of an earlier outage must not count.
		p.reportNoContact(t, "w2", "w3")
		w2 := p.startWitness(t, "w2", false)
		p.startWitness(t, "w3", true)
		seenByW1 := &platform{locations: p.locations, unreachable: map[string]bool{"kvm1": true}}
		p.fencer.Drivers["libvirt"] = func(settings map[string]string) (fencing.Device, error) {
			return guest{bmc: &bmc{state: fencing.PowerOn}, platform: seenByW1, name: settings["uuid"]}, nil
		}
		p.silent["h1"] = true
		p.node.ExpireLease(t, 1)

		res := p.executePowerOff(t, p.fencer)
		must.Equal(t, p.commands(), "")
		must.Contain(t, res.Reason, "hypervisor kvm1 is a last resort. Witness w2")
		must.Equal(t, p.awaitPowerOff(t).Executor, "w2")
		must.Equal(t, p.executePowerOff(t, w2).Outcome, cluster.OutcomeConfirmed)
		must.Equal(t, p.commands(), "")
	})
}

func TestFirstAttemptPowersOffAHypervisorThatNoWitnessReaches(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, *platform){
		"all witnesses work":          func(t *testing.T, p *platform) { p.startWitness(t, "w3", false) },
		"w3 has no route to libvirt":  func(t *testing.T, p *platform) { p.startWitness(t, "w3", true) },
		"w3 has failed with its site": func(_ *testing.T, p *platform) { p.node.SetAlive("w1", "w2") },
	} {
		runWithPlatform(t, func(t *testing.T, p *platform) {
			p.crash("kvm1")
			p.startWitness(t, "w2", false)
			prepare(t, p)
			p.node.ExpireLease(t, 1)
			res := p.executePowerOff(t, p.fencer)
			must.Equal(t, p.commands(), "kvm1 off", name, res.Reason)
			must.Equal(t, p.node.DemoCluster().Primary, "", name)
		})
	}
}

func TestIsolatedWitnessLeavesTheHypervisorOn(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.crash("kvm1") // This is only what w1 sees.
		p.node.ExpireLease(t, 1)
		action := p.awaitPowerOff(t)
		time.AfterFunc(6*time.Second, func() { p.node.SetAlive("w1") })
		res := p.fencer.Execute(t.Context(), p.node.State(), action, nil)
		must.Equal(t, p.commands(), "")
		must.Contain(t, res.Reason, "Witness w1 is cut off from the other witnesses")
	})
}

// checkedVM is a VM driver with a custom check.
type checkedVM struct {
	*bmc
	check func() (fencing.Readiness, error)
}

func (d checkedVM) Check(context.Context) (fencing.Readiness, error) { return d.check() }

func TestWitnessThatSeesTheVMRunningReportsNoLostContact(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.fencer.Drivers["libvirt"] = func(map[string]string) (fencing.Device, error) {
			return checkedVM{bmc: &bmc{}, check: func() (fencing.Readiness, error) {
				return fencing.Readiness{Placement: fencing.Placement{Hypervisor: "kvm1"}},
					fmt.Errorf("%w: kvm3 rejects the login", fencing.ErrPermanent)
			}}, nil
		}
		s := p.node.State()
		(&Checker{Node: p.node.Witness("w2"), Fencer: p.fencer}).reportLostContact(t.Context(), s, s.Config.Host("h1"))
		must.Equal(t, p.node.State().Index, s.Index)
	})
}

// addVMs configures the VMs h<first> to h<last>, which belong to no cluster.
func (p *platform) addVMs(t *testing.T, first, last int, url string) {
	cfg := *p.node.State().Config
	cfg.Devices = slices.Clone(cfg.Devices)
	cfg.Hosts = slices.Clone(cfg.Hosts)
	for i := first; i <= last; i++ {
		name := fmt.Sprint("h", i)
		cfg.Devices = append(cfg.Devices,
			host.Device{Name: "vm-" + name, Driver: "libvirt", Settings: map[string]string{"uuid": name, "url": url}})
		cfg.Hosts = append(cfg.Hosts, host.Host{
			Name:      name,
			Site:      cfg.Hosts[0].Site,
			Addresses: []string{fmt.Sprintf("10.9.%d.%d", i/200, i%200+1)},
			Fence:     []host.FenceStep{{Level: 1, Device: "vm-" + name}},
		})
	}
	p.node.Must(t, witness.Configure{Config: cfg})
}

func TestGuestOfAnotherClusterKeepsTheHypervisorOn(t *testing.T) {
	for at, want := range map[string]string{
		"kvm1":             "",
		"kvm1.example.com": "",
		"kvm2":             "kvm1 off",
		"10.0.7.7":         "kvm1 off", // This is an unrelated hypervisor that w1 cannot reach.
	} {
		runWithPlatform(t, func(t *testing.T, p *platform) {
			p.addVMs(t, 4, 4, uris)
			p.reportLocation(t, "w1", "h4", "kvm3")
			p.crash("kvm1")
			p.unreachable[at] = at != "kvm2"
			p.move("h4", at)
			p.reportNoContact(t, "w2", "w3")
			res := powerOff(t, p.fencer, p.node.State())
			must.Equal(t, p.commands(), want, at, res.Reason)
		})
	}
}

func TestManyVMsCauseNoBurstOfQueries(t *testing.T) {
	for at, want := range map[string]string{"kvm1": "", "kvm2": "kvm1 off"} {
		runWithPlatform(t, func(t *testing.T, p *platform) {
			p.addVMs(t, 5, 500, "qemu+tls://kvm9/system")
			p.addVMs(t, 4, 4, uris)
			var queries, connecting atomic.Int32
			open := p.fencer.Drivers["libvirt"]
			p.fencer.Drivers["libvirt"] = func(settings map[string]string) (fencing.Device, error) {
				if settings["url"] == uris {
					return open(settings)
				}
				return checkedVM{bmc: &bmc{}, check: func() (fencing.Readiness, error) {
					queries.Add(1)
					if connecting.Add(1) == 11 {
						t.Error("sshd would drop connections, because more than 10 are not logged in yet")
					}
					time.Sleep(300 * time.Millisecond)
					connecting.Add(-1)
					return fencing.Readiness{Placement: fencing.Placement{Hypervisor: "kvm9"}}, nil
				}}, nil
			}
			p.crash("kvm1")
			p.move("h4", at)
			p.reportNoContact(t, "w2", "w3")
			res := powerOff(t, p.fencer, p.node.State())
			must.Equal(t, p.commands(), want, res.Reason)
			must.Equal(t, queries.Load(), maxMigrationChecks-1)
		})
	}
}

// With quorum commit, a promotion waits until the witnesses have seen enough standbys detach. If
// they cannot query those standbys, only a power-off ends the wait.
func TestHypervisorIsPoweredOffIfNoStandbyCanBePromotedOtherwise(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.node.SetAlive("w1")
		p.node.SetVoters("w1")
		p.releaseOnSyncReplication(t, `"quorum"`, `{"leader":"pg1","sync_standby":"pg2,pg3","quorum":1}`)
		p.crash("kvm1")
		must.Contain(t, powerOff(t, p.fencer, p.node.State()).Reason, "no failover depends on this power-off")

		time.Sleep(time.Minute)
		refusal := p.node.State().CheckPromotion(p.node.DemoCluster(), "pg2")
		must.Equal(t, refusal.Rule, cluster.RuleStandbysAttached)
		res := p.executePowerOff(t, p.fencer)
		must.Equal(t, p.commands(), "kvm1 off", res.Reason)
		p.node.Must(t, memlog.PutDemoKey("leader", "pg2", 2))
	})
}

func TestHypervisorStaysOnIfAStandbyMayBePromoted(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.releaseOnSyncReplication(t, "true", `{"leader":"pg1","sync_standby":"pg2"}`)
		p.crash("kvm1")
		time.Sleep(time.Minute)
		must.Contain(t, p.executePowerOff(t, p.fencer).Reason,
			"hypervisor kvm1, and no failover depends on this power-off")
		must.Equal(t, p.commands(), "")
	})
}

func TestStandbysSkipTheOldPrimaryOnlyIfItsTestedVMDeviceFencedIt(t *testing.T) {
	for _, isHypervisorDown := range []bool{false, true} {
		runWithPlatform(t, func(t *testing.T, p *platform) {
			p.node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{
				{Host: "h1", Kind: host.SignalPower, Device: "vm1", FollowsHost: true},
			}})
			p.silent["h1"] = true
			p.unreachable["kvm1"] = isHypervisorDown
			p.node.ExpireLease(t, 1)
			p.awaitPowerOff(t)
			p.reportNoContact(t, "w2", "w3")
			must.Equal(t, p.executePowerOff(t, p.fencer).Outcome, cluster.OutcomeConfirmed)
			isSkipped := patroni.IsMarkedFenced(&p.node.State().Registry, p.node.DemoCluster(), "pg1")
			must.Equal(t, isSkipped, !isHypervisorDown)
		})
	}
}

func TestOnlyTheFirstFailedPowerOffOfAFormerPrimaryIsAnAlert(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.releaseOnSyncReplication(t, "true", `{"leader":"pg1","sync_standby":"pg2"}`)
		p.node.Must(t, memlog.PutDemoKey("leader", "pg2", 2))
		for i, c := range []struct {
			outcome cluster.Outcome
			isAlert bool
		}{{cluster.OutcomeRefused, true}, {cluster.OutcomeRefused, false}, {cluster.OutcomeUnknown, true}} {
			p.node.Must(t, cluster.ActionResult{Action: p.awaitPowerOff(t).ID, Executor: "w1", Outcome: c.outcome})
			event := findLastEvent(p.node.State(), "fence-off-"+string(c.outcome))
			must.Equal(t, event.Severity == entry.SeverityAlert, c.isAlert, "attempt", i+1)
		}
	})
}

func findLastEvent(s *witness.State, kind string) (last entry.Event) {
	for _, event := range s.Events(0) {
		if event.Kind == kind {
			last = *event
		}
	}
	return last
}

func TestWrongDeviceOfAHypervisorIsForgottenWhileTheVMRunsElsewhere(t *testing.T) {
	runWithPlatform(t, func(t *testing.T, p *platform) {
		p.bmcs["kvm1"].state = fencing.PowerOff
		p.startWitness(t, "w1", false)
		countWrong := func() int { return len(p.node.State().WrongDevices("h1")) }
		time.Sleep(time.Minute)
		must.Equal(t, countWrong(), 1)

		p.move("h1", "kvm2")
		time.Sleep(time.Minute)
		must.Equal(t, countWrong(), 0)
		p.node.Must(t, host.Observe{Witness: "w2", Items: []host.Observation{
			{Host: "h1", Kind: host.SignalPower, Device: "bmc1", Down: true, Detail: "h1 responds"},
		}})
		must.Equal(t, countWrong(), 0, "after a late report")

		p.move("h1", "kvm1")
		time.Sleep(10 * time.Minute)
		must.Equal(t, countWrong(), 1, "after the return")
	})
}
