//go:build integration

package hypervisor

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/health"
)

// environment has a Patroni cluster whose hosts db1 and db2 are VMs on the hypervisors pve1 and
// pve2. The primary is pg1 on db1. The witness w3 is a VM on pve2.
type environment struct {
	lab       *lab.Lab
	witnesses *patroni.Witnesses
	database  *patroni.Cluster
	platform  *fakeproxmox.Cluster
	vms       []*fakeproxmox.VM // vms is in the order of the members.
	// access holds the settings with which a device reaches the platform.
	access string
}

func formatUUID(number int) string { return fmt.Sprintf("5c1f0a52-7e0b-4c55-9a41-%012d", number) }

func isRunning(vm *fakeproxmox.VM) bool { return vm.CouldWrite(time.Now(), time.Now()) }

// newEnvironment starts the witnesses and the platform, and creates the database hosts.
func newEnvironment(t *testing.T, settings patroni.Settings) *environment {
	lab.Build(t, "cmd/witness-vmfence")
	l := lab.Open(t)
	e := &environment{lab: l}
	e.witnesses = &patroni.Witnesses{WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{
		Config: lab.SeparateSitesConfig + lab.EtcdConfig + "fencing: {check_interval: 2s}\n",
	})}
	settings.Endpoints = e.witnesses.Addrs(lab.EtcdPort)
	settings.Size = 2
	settings.LoopWait = 2
	settings.SmallWAL = true
	e.database = patroni.NewCluster(t, l, e.witnesses.Client, settings)
	e.servePlatform(t)
	for i, m := range e.database.Members {
		e.vms = append(e.vms, e.platform.AddVM(fakeproxmox.VMOptions{
			ID: 101 + i, Name: m.Host.Name(), UUID: formatUUID(i), Node: fmt.Sprint("pve", i+1),
		}))
	}
	links := e.witnesses.Nodes[2].Host.Run(t, "ip", "link")
	mac := regexp.MustCompile(`link/ether (\S+)`).FindStringSubmatch(links)[1]
	e.platform.AddVM(fakeproxmox.VMOptions{
		ID: 200, Name: "w3", UUID: formatUUID(200), Node: "pve2",
		Config: map[string]any{"net0": "virtio=" + strings.ToUpper(mac) + ",bridge=vmbr0"},
	})
	return e
}

// servePlatform starts the API servers of three Proxmox VE nodes.
func (e *environment) servePlatform(t *testing.T) {
	nodes := []string{"pve1", "pve2", "pve3"}
	e.platform = fakeproxmox.New(fakeproxmox.Options{Name: "lab", Nodes: nodes})
	var urls, fingerprints []string
	for i, name := range nodes {
		h := e.lab.AddHost(t, name, 41+i)
		fingerprint, stop, err := e.platform.Serve(name, must.Get(h.Listen(t.Context(), h.IP()+":8006"))(t))
		must.NoError(t, err)
		t.Cleanup(stop)
		urls = append(urls, "https://"+h.IP())
		fingerprints = append(fingerprints, fingerprint)
	}
	e.access = fmt.Sprintf("url: %q, cert_sha256: %q, token_id: %q, token: %q, call_timeout: 2s",
		strings.Join(urls, ","), strings.Join(fingerprints, ","), fakeproxmox.TokenID, fakeproxmox.Token)
}

// applyConfig configures the witnesses. policy holds further settings of the cluster. If bmc is not
// nil, it is the BMC of pve1, and both hosts get it as their second fencing level.
func (e *environment) applyConfig(t *testing.T, policy string, bmc *lab.BMC) {
	var devices, hosts strings.Builder
	secondLevel := ""
	if bmc != nil {
		secondLevel = ", {level: 2, device: bmc-pve1}"
		fmt.Fprintln(&devices, strings.Replace(bmc.DeviceYAML("bmc-pve1"), "driver:", "hypervisor: pve1, driver:", 1))
	}
	for i, m := range e.database.Members {
		fmt.Fprintf(&devices, "- {name: vm%d, driver: proxmox, settings: {%s, vmid: '%d', uuid: %s}}\n",
			i, e.access, 101+i, formatUUID(i))
		fmt.Fprintf(&hosts, "- {name: %s, site: site%d, addresses: [%s], fence: [{level: 1, device: vm%d}%s]}\n",
			m.Host.Name(), i+1, m.Host.IP(), i, secondLevel)
	}
	e.witnesses.Apply(t, "sites: [{name: site1}, {name: site2}, {name: site3}]\n"+
		"devices:\n"+devices.String()+"hosts:\n"+hosts.String()+
		"clusters:\n- {name: demo, kind: patroni, power_on: manual, "+policy+
		" members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}\n"+
		"services: [{name: shop, depends_on: [cluster:demo]}]\n")
}

// start configures the witnesses, and waits for the database and for the placement of its VMs.
func (e *environment) start(t *testing.T, bmc *lab.BMC) {
	e.applyConfig(t, "", bmc)
	e.database.Bootstrap(t)
	e.waitForOutput(t, "fence status", "db1 on pve1", "db2 on pve2")
}

// waitForOutput repeats a witnessctl command until its output contains all the given parts. The exit
// code is ignored, because it reports the problems that the tests cause.
func (e *environment) waitForOutput(t *testing.T, command string, want ...string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, func(context.Context) (string, error) {
		out, _ := e.witnesses.CtlWithInput(t, "", strings.Fields(command)...)
		return strings.Join(strings.Fields(out), " "), nil
	}, want...)
}

// cutOffHypervisor disconnects pve1 and its guest db1, which both keep running. To the witnesses,
// this looks the same as a dead hypervisor.
func (e *environment) cutOffHypervisor(t *testing.T) {
	e.platform.SetCondition("pve1", fakeproxmox.Unreachable)
	e.lab.Isolate(t, e.database.Members[0].Host)
}

// waitForFailover waits until pg2 is the primary, and checks the evidence on which pg1 was released.
func (e *environment) waitForFailover(t *testing.T, evidence string) {
	t.Helper()
	e.witnesses.WaitView(t, "the failover", func(v patroni.ClusterView) bool {
		return v.Primary == "pg2" && v.IsServing()
	})
	e.waitForOutput(t, "events", "pg1 is no longer the primary of demo", evidence)
}

func skipUnlessFullRun(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("this test waits for a lease to expire, and runs only with QUORATE_FULL=1")
	}
}

func TestPlacementAndSynchronousFailover(t *testing.T) {
	e := newEnvironment(t, patroni.Settings{Synchronous: "true"})
	e.start(t, nil)
	e.waitForOutput(t, "status", "db2 and witness w3 could fail together")
	e.vms[1].Migrate(0) // The VM moves to the first other node, which is pve1.
	e.waitForOutput(t, "risk", "Losing hypervisor pve1 would stop demo")
	e.waitForOutput(t, "status", "db1 and db2 could fail together")
	lab.WaitFor(t, lab.DefaultTimeout, "the migration back to pve2", func() bool {
		if e.vms[1].Node() == "pve1" {
			e.vms[1].Migrate(0) // This has no effect while the previous migration locks the VM.
		}
		return e.vms[1].Node() == "pve2"
	})
	e.witnesses.WaitView(t, "a synchronous standby", func(v patroni.ClusterView) bool {
		return v.Health.Scenarios.HostAndBMC == health.OutcomeAutomatic
	})

	e.vms[0].Pause()
	e.cutOffHypervisor(t)
	e.waitForFailover(t, "Details: it may still be running, but cannot commit")
	e.waitForOutput(t, "fence history db1", "db1 | unconfirmed (not carried out)")
	must.Equal(t, isRunning(e.vms[0]), true, "the paused VM can still resume")

	e.platform.SetCondition("pve1", fakeproxmox.Healthy)
	lab.WaitFor(t, lab.DefaultTimeout, "the power-off of the paused VM", func() bool { return !isRunning(e.vms[0]) })
	e.database.Members[0].Host.PowerOff(t)
	e.waitForOutput(t, "fence history db1", "db1 | confirmed | observed-off")
}

func TestFailoverThroughTheBMCOfTheHypervisor(t *testing.T) {
	skipUnlessFullRun(t)
	e := newEnvironment(t, patroni.Settings{})
	bmc := e.lab.AddBMC(t, 1, e.database.Members[0].Host) // db1 is the only guest of pve1.
	e.start(t, bmc)
	e.witnesses.WaitView(t, "a prediction for the hypervisor's BMC", func(v patroni.ClusterView) bool {
		return v.Health.Scenarios.HostAndBMC == health.OutcomeUntested
	})

	cutAt := time.Now()
	e.cutOffHypervisor(t)
	e.waitForFailover(t, "its host is off, as verified by")
	must.Get(bmc.OffSince(cutAt))(t)
	must.Equal(t, len(must.Get(e.database.Members[0].Host.PIDs())(t)), 0, "processes of the old primary")
}

func TestGuestWatchdogCountsOnlyIfAccepted(t *testing.T) {
	skipUnlessFullRun(t)
	e := newEnvironment(t, patroni.Settings{Watchdog: true})
	e.start(t, nil)
	for _, m := range e.database.Members {
		e.database.SetTags(t, m, "{quorate_watchdog: {mode: required}}")
	}
	// Only an accepted watchdog shows in the status that it is armed.
	e.applyConfig(t, "guest_watchdog: assume,", nil)
	e.witnesses.WaitView(t, "an armed watchdog", func(v patroni.ClusterView) bool {
		return v.Health.Scenarios.HostAndBMC == health.OutcomeAssumed
	})
	e.applyConfig(t, "guest_watchdog: ignore,", nil)
	e.waitForOutput(t, "status",
		"a failure of hypervisor pve1 would need a manual failover", "guest_watchdog: assume")

	e.cutOffHypervisor(t)
	e.witnesses.WaitView(t, "a blocked failover", func(v patroni.ClusterView) bool { return v.IsBlocked() })
	lab.Sleep(t, 5*time.Second) // An accepted watchdog would count 1 s after the lease has expired.
	e.waitForOutput(t, "status", "failover is blocked", "A watchdog alone is not enough, because host db1 is a VM")

	e.applyConfig(t, "guest_watchdog: assume,", nil)
	e.waitForFailover(t, "Details: it counts as self-fenced")
}
