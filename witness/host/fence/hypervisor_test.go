package fence

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
)

const uris = "qemu+tls://kvm1/system, qemu+tls://kvm2:16514/system, qemu+tls://kvm3/system"

// platform is a virtualization platform with the hypervisors kvm1 to kvm3. At first, it runs the
// hosts h1 to h3 of the demo cluster on the hypervisors with the same number.
type platform struct {
	node   *memlog.Node
	fencer *Fencer
	bmcs   map[string]*bmc // The key is the hypervisor.

	mu          sync.Mutex
	locations   map[string]string // locations maps each VM to its hypervisor.
	unreachable map[string]bool   // unreachable has the hypervisors that do not respond.
	silent      map[string]bool   // silent has the VMs that show no sign of life.
	// afterPowerOff changes the platform at the first query after a hypervisor was powered off.
	afterPowerOff func()
}

// guest is the VM driver of one VM on a platform.
type guest struct {
	*bmc
	platform *platform
	name     string
}

func (g guest) Read(ctx context.Context) (fencing.Reading, error) {
	r, err := g.Check(ctx)
	return r.Reading, err
}

func (g guest) Check(ctx context.Context) (fencing.Readiness, error) {
	p := g.platform
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.afterPowerOff != nil && p.bmcs[p.locations[g.name]].receivedCommands() != "" {
		p.afterPowerOff()
	}
	at := p.locations[g.name]
	if p.unreachable[at] {
		return fencing.Readiness{UnreachableHypervisor: at}, context.DeadlineExceeded
	}
	r, err := g.bmc.Check(ctx)
	r.Placement.Hypervisor = at
	return r, err
}

func (g guest) FindVMs(_ context.Context, query fencing.VMQuery) (found []fencing.VM, _ error) {
	p := g.platform
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, mac := range query.MACs {
		if at := p.locations[mac]; at != "" {
			found = append(found, fencing.VM{State: fencing.PowerOn, Placement: fencing.Placement{Hypervisor: at}})
		}
	}
	return found, nil
}

func (p *platform) SignOfLifeSince(ctx context.Context, name string, _ time.Time, window time.Duration) string {
	if ctx.Err() != nil {
		return ""
	}
	p.mu.Lock()
	isSilent := p.silent[name]
	p.mu.Unlock()
	if isSilent {
		time.Sleep(window)
		return ""
	}
	return name + " responds"
}

func (*platform) AwaitRenewal(context.Context, string, time.Time) string { return "" }

func (p *platform) move(vm, to string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.locations[vm] = to
}

// crash stops a hypervisor and its guests. Its BMC still reports On.
func (p *platform) crash(hypervisor string) {
	p.unreachable[hypervisor] = true
	for vm, at := range p.locations {
		p.silent[vm] = p.silent[vm] || at == hypervisor
	}
}

// commands lists the hypervisors that have received a command.
func (p *platform) commands() string {
	var out []string
	for name, b := range p.bmcs {
		if commands := b.receivedCommands(); commands != "" {
			out = append(out, name+" "+commands)
		}
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

func (p *platform) reportLocation(t *testing.T, witnessName, hostName, hypervisor string) {
	p.node.Must(t, host.Observe{Witness: witnessName, Items: []host.Observation{
		{Host: hostName, Kind: host.SignalLocation, Location: host.Location{Hypervisor: hypervisor}},
	}})
}

// reportNoContact records that the witnesses cannot reach the hypervisor of h1.
func (p *platform) reportNoContact(t *testing.T, witnesses ...string) {
	for _, name := range witnesses {
		p.node.Must(t, host.Observe{Witness: name, Items: []host.Observation{
			{Host: "h1", Kind: host.SignalFence, Device: "vm1", Down: true, NoContact: true},
		}})
	}
}

// newPlatform gives each host of the demo cluster a VM driver, and the BMCs of kvm1 and kvm2 as
// levels 2 and 3.
func newPlatform(t *testing.T, node *memlog.Node) *platform {
	p := &platform{
		node:        node,
		bmcs:        map[string]*bmc{},
		locations:   map[string]string{},
		unreachable: map[string]bool{},
		silent:      map[string]bool{},
	}
	cfg := *node.State().Config
	cfg.Devices = nil
	cfg.Hosts = slices.Clone(cfg.Hosts)
	guests := map[string]guest{}
	for i, n := range []string{"1", "2", "3"} {
		p.bmcs["kvm"+n] = &bmc{state: fencing.PowerOn}
		p.locations["h"+n] = "kvm" + n
		guests["h"+n] = guest{bmc: &bmc{state: fencing.PowerOn}, platform: p, name: "h" + n}
		cfg.Devices = append(cfg.Devices,
			host.Device{Name: "vm" + n, Driver: "libvirt", Settings: map[string]string{"uuid": "h" + n, "url": uris}},
			host.Device{
				Name:       "bmc" + n,
				Driver:     "redfish",
				Hypervisor: "kvm" + n,
				Settings:   map[string]string{"url": "kvm" + n},
			})
		cfg.Hosts[i].Fence = []host.FenceStep{
			{Level: 1, Device: "vm" + n}, {Level: 2, Device: "bmc1"}, {Level: 3, Device: "bmc2"},
		}
	}
	node.Must(t, witness.Configure{Config: cfg})
	node.SetAlive("w1", "w2", "w3")
	p.fencer = &Fencer{Liveness: p, View: node.View, Drivers: map[string]Driver{
		"libvirt": func(settings map[string]string) (fencing.Device, error) { return guests[settings["uuid"]], nil },
		"redfish": func(settings map[string]string) (fencing.Device, error) { return p.bmcs[settings["url"]], nil },
	}}
	// A test may add h4 to the configuration.
	guests["h4"] = guest{bmc: &bmc{state: fencing.PowerOn}, platform: p, name: "h4"}
	for vm, at := range p.locations {
		p.reportLocation(t, "w1", vm, at)
	}
	return p
}

func TestPowerOffOfAHypervisor(t *testing.T) {
	for _, c := range []struct {
		name     string
		prepare  func(*testing.T, *platform)
		commands string // commands lists what the hypervisors must receive.
		refusal  string // refusal is part of the reason, or "" if the power-off must be confirmed.
	}{
		{"the VM driver works", func(_ *testing.T, p *platform) { p.silent["h1"] = true }, "", ""},
		{"the hypervisor is dead", func(_ *testing.T, p *platform) { p.crash("kvm1") }, "kvm1 off", ""},
		{"the VM has migrated to another listed hypervisor", func(t *testing.T, p *platform) {
			p.move("h1", "kvm2")
			p.reportLocation(t, "w1", "h1", "kvm2")
			p.move("h2", "kvm1")
			p.crash("kvm2")
		}, "kvm2 off", ""},
		{"the VM has migrated since the last check", func(_ *testing.T, p *platform) {
			p.move("h1", "kvm3")
			p.crash("kvm3")
		}, "", "the VM is on hypervisor kvm3, not kvm1"},
		{"the unreachable hypervisor has never run the VM", func(_ *testing.T, p *platform) {
			p.move("h1", "kvm2") // A libvirt driver reports the same after it has stopped the VM on kvm1.
			p.crash("kvm2")
		}, "", "the last device check did not find h1 on hypervisor kvm2"},
		{"the platform restarts the VM elsewhere", func(_ *testing.T, p *platform) {
			p.crash("kvm1")
			p.afterPowerOff = func() { p.locations["h1"] = "kvm3" }
		}, "kvm1 off", "reports off, but the host is not confirmed off"},
		{"only the management service is down", func(_ *testing.T, p *platform) {
			p.unreachable["kvm1"] = true
		}, "", "hypervisor kvm1 still runs h1"},
		{"the successor has just migrated to the hypervisor", func(_ *testing.T, p *platform) {
			p.crash("kvm1")
			p.move("h2", "kvm1")
		}, "", "hypervisor kvm1 still runs h2"},
		{"the successor has just left the hypervisor", func(t *testing.T, p *platform) {
			p.reportLocation(t, "w1", "h2", "kvm1")
			p.crash("kvm1")
		}, "kvm1 off", ""},
		{"the successor's driver knows the hypervisor by its address", func(t *testing.T, p *platform) {
			p.reportLocation(t, "w1", "h2", "kvm1")
			p.move("h2", "10.0.0.101")
			p.unreachable["10.0.0.101"] = true
			p.crash("kvm1")
		}, "", "hypervisor kvm1 still runs h2"},
		{"the executor is overloaded", func(_ *testing.T, p *platform) {
			p.fencer.ShortageSince = func(time.Time) string { return "too many open files" }
			p.crash("kvm1")
		}, "", "too overloaded to check whether hypervisor kvm1"},
		{"the VM becomes silent before the command", func(_ *testing.T, p *platform) {
			p.unreachable["kvm1"] = true
			time.AfterFunc(time.Millisecond, func() {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.crash("kvm1")
			})
		}, "kvm1 off", ""},
		{"all devices control other machines", func(t *testing.T, p *platform) {
			cfg := *p.node.State().Config
			cfg.Hosts = slices.Clone(cfg.Hosts)
			cfg.Hosts[0].Fence = cfg.Hosts[0].Fence[:2]
			p.node.Must(t, witness.Configure{Config: cfg, ConfirmedLosses: []string{"demo"}})
			for _, device := range []string{"vm1", "bmc1"} {
				p.node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{
					{Host: "h1", Kind: host.SignalPower, Device: device, Down: true, Detail: "h1 responds"},
				}})
			}
			p.crash("kvm1")
		}, "", "seems to control another machine"},
		{"an operator has just confirmed the power-off", func(_ *testing.T, p *platform) {
			p.fencer.View = func() witness.View {
				v := p.node.View()
				v.State = new(*v.State)
				h := *v.State.Host("h1")
				h.Fenced, h.FencedIndex = true, v.State.Index
				host.Tx{State: &v.State.Inventory}.SetHost(&h)
				return v
			}
			p.crash("kvm1")
		}, "", "already been confirmed off in another way"},
		{"the executor runs on the hypervisor", func(t *testing.T, p *platform) {
			p.reportLocation(t, "w1", "", "kvm1")
			p.crash("kvm1")
		}, "", "witness w1, which runs on hypervisor kvm1"},
		{"the quorum needs a witness on the hypervisor", func(t *testing.T, p *platform) {
			p.reportLocation(t, "w2", "", "kvm1")
			p.node.SetAlive("w1", "w2")
			p.crash("kvm1")
		}, "", "would lose their quorum"},
		{"synchronous replication has allowed the failover", func(t *testing.T, p *platform) {
			p.releaseOnSyncReplication(t, "true", `{"leader":"pg1","sync_standby":"pg2"}`)
			p.crash("kvm1")
		}, "", "hypervisor kvm1, and no failover depends on this power-off"},
	} {
		t.Run(c.name, func(t *testing.T) {
			memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
				p := newPlatform(t, node)
				c.prepare(t, p)
				p.reportNoContact(t, "w2", "w3")
				res := powerOff(t, p.fencer, node.State())
				time.Sleep(longLivenessWindow) // The first check for signs of life runs in the background.
				must.Equal(t, res.Outcome == cluster.OutcomeConfirmed, c.refusal == "", res.Reason)
				must.Contain(t, res.Reason, c.refusal)
				must.Equal(t, p.commands(), c.commands)
				for _, path := range res.Paths {
					must.Equal(t, path.Down && path.Device != "vm1", false, "a skipped BMC is reported as broken")
					must.Equal(t, path.FollowsHost, false, path.Device+" is reported as tested")
				}
			})
		})
	}
}

func TestSwappedBMCsOfHypervisorsAreDetected(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		newPlatform(t, node)
		for name, isSwapped := range map[string]bool{"kvm1.example.com": false, "localhost": false, "KVM2": true} {
			state := fencing.DeviceState{Readiness: &fencing.Readiness{HostName: name}}
			must.Equal(t, checkReportedHostName(node.State().Config, "bmc1", &state) != nil, isSwapped, name)
		}
	})
}

func TestPowerOnLeavesTheHypervisorOff(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		p := newPlatform(t, node)
		p.crash("kvm1")
		p.bmcs["kvm1"].state = fencing.PowerOff
		action := &cluster.Action{Kind: cluster.ActionFenceOn, Host: "h1"}
		res := p.fencer.Execute(t.Context(), node.State(), action, nil)
		must.Equal(t, res.Outcome, cluster.OutcomeRefused, res.Reason)
		must.Equal(t, p.commands(), "")
	})
}

func TestHypervisorThatIsOffContradictsOnlyItsOwnGuests(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		p := newPlatform(t, node)
		p.bmcs["kvm2"].state = fencing.PowerOff
		for name, isWrong := range map[string]bool{"h1": false, "h2": true} {
			res := must.Get(p.fencer.Check(t.Context(), node.State(), name))(t)
			must.Equal(t, res.State, fencing.PowerOn, name)
			must.Equal(t, res.Devices[2].WrongReason != "", isWrong, name)
		}
	})
}

func TestHypervisorLevelDoesNotReplaceABrokenVMDriver(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		newPlatform(t, node)
		reportPath := func(device string, isBroken bool) {
			node.Must(t, host.Observe{Witness: "w1", Items: []host.Observation{
				{Host: "h1", Kind: host.SignalFence, Device: device, Down: isBroken},
			}})
		}
		reportPath("vm1", false)
		reportPath("bmc1", false)
		must.Equal(t, node.View().Health("demo").Scenarios.HostAndBMC, health.OutcomeUntested)
		reportPath("vm1", true)
		must.Equal(t, node.State().NoWitnessCanFence("h1"), true)
		must.Equal(t, node.View().Health("demo").Status, health.Unprotected)
	})
}

func TestChecksFollowMigrations(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		const mac = "52:54:00:00:00:01"
		p := newPlatform(t, node)
		p.move(mac, "kvm9")
		memlog.Go(t, (&Checker{
			Node:     node,
			Fencer:   p.fencer,
			Log:      slog.New(slog.DiscardHandler),
			ListMACs: func() ([]string, error) { return []string{mac}, nil },
		}).Run)
		warnings := func() string { return strings.Join(node.View().Clusters().PlacementWarnings("h1"), "\n") }
		time.Sleep(10 * time.Minute)
		must.Equal(t, node.State().Registry.WitnessLocation("w1").Hypervisor, "kvm9")
		must.Equal(t, warnings(), "")
		index := node.State().Index
		time.Sleep(time.Hour)
		must.Equal(t, node.State().Index, index, "an unchanged location was reported again")

		for _, vm := range []string{"h1", "h2", "h3", mac} {
			p.move(vm, "kvm3")
		}
		time.Sleep(7 * time.Minute)
		must.Contain(t, warnings(), "h1 and h2 and h3 and witness w1 could fail together", "hypervisor kvm3")
		must.Contain(t, node.View().Health("demo").Reason, "a failure of hypervisor kvm3 would stop the cluster")
		restored := memlog.RoundTripState(t, node.State()).PlacedConfig()
		must.Equal(t, restored.Host("h1").Hypervisor+" "+restored.WitnessHypervisor("w1"), "kvm3 kvm3")
		must.Equal(t, node.State().Config.Host("h1").Hypervisor, "")
	})
}

func TestLocationIsDroppedWithItsSource(t *testing.T) {
	memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
		newPlatform(t, node).reportLocation(t, "w3", "", "kvm3")
		cfg := *node.State().Config
		cfg.Hosts = slices.Clone(cfg.Hosts)
		cfg.Hosts[0].Hypervisor = "configured"
		node.Must(t, witness.Configure{Config: cfg})
		must.Equal(t, node.State().HostLocation("h1").Hypervisor, "kvm1")

		cfg.Devices = slices.Clone(cfg.Devices)
		cfg.Devices[0].Settings = map[string]string{"uuid": "another VM", "url": uris}
		node.Must(t, witness.Configure{Config: cfg}, membership.RecordChange{Op: membership.OpRemove, Name: "w3"})
		must.Equal(t, node.State().HostLocation("h1").Hypervisor, "configured")
		must.Equal(t, len(node.State().WitnessLocations), 0)
	})
}

func TestInvalidHypervisorLevels(t *testing.T) {
	for want, edit := range map[string]func(*witness.Config){
		"needs a `libvirt` or `proxmox` device": func(c *witness.Config) { c.Devices[0].Driver = "ec2" },
		"as its host name":                      func(c *witness.Config) { c.Devices[1].Hypervisor = "kvm" },
		"Give this device a higher `level`":     func(c *witness.Config) { c.Hosts[0].Fence[0].Level = 9 },
		"Give each hypervisor its own level":    func(c *witness.Config) { c.Hosts[0].Fence[0].Level = 2 },
		"cannot power off a hypervisor":         func(c *witness.Config) { c.Devices[1].Driver = "manual" },
		"are both fenced through machine":       func(c *witness.Config) { c.Devices[1].Hypervisor = "" },
		"are both powered off through":          func(c *witness.Config) { c.Devices[3].Settings["url"] = "kvm1" },
		"are both fenced through VM h1":         func(c *witness.Config) { c.Devices[2].Settings["uuid"] = "H1" },
	} {
		memlog.RunInVirtualTime(t, func(t *testing.T, node *memlog.Node) {
			newPlatform(t, node)
			cfg := *node.State().Config
			edit(&cfg)
			memlog.ExpectValidationErrors(t, cfg, want)
		})
	}
}
