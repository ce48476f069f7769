//go:build integration

package hypervisor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/vm/libvirt/fakelibvirt"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
)

// libvirtEnvironment has a Patroni cluster whose primary pg1 runs in the VM db1, on the first of two
// libvirt hypervisors. The host of pg2 is a physical machine.
type libvirtEnvironment struct {
	environment
	daemons *fakelibvirt.Cluster
	kvm1    *lab.Host // kvm1 runs the libvirt daemon of the hypervisor of db1.
	bmc     *lab.BMC  // bmc belongs to kvm1, whose only guest is db1.
}

// startLibvirtEnvironment returns when every witness can fence db1. The witnesses check the devices
// at the default interval, so no routine check notices a failure before the failover does.
func startLibvirtEnvironment(t *testing.T) *libvirtEnvironment {
	skipUnlessFullRun(t)
	lab.Build(t, "cmd/witness-vmfence")
	l := lab.Open(t)
	e := &libvirtEnvironment{environment: environment{lab: l}, daemons: fakelibvirt.New("kvm1", "kvm2")}
	t.Cleanup(e.daemons.Close)
	hostsFile := e.serveDaemons(t)
	e.witnesses = &patroni.Witnesses{WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{
		Config: lab.SeparateSitesConfig + lab.EtcdConfig,
		Prepare: func(n *lab.Node) {
			const withHostsFile = `mount --bind "$0" /etc/hosts && exec "$@"`
			n.Wrapper = []string{"unshare", "--mount", "sh", "-c", withHostsFile, hostsFile}
		},
	})}
	e.database = patroni.NewCluster(t, l, e.witnesses.Client, patroni.Settings{
		Endpoints: e.witnesses.Addrs(lab.EtcdPort), Size: 2, LoopWait: 2, SmallWAL: true,
	})
	db1, db2 := e.database.Members[0].Host, e.database.Members[1].Host
	e.bmc = l.AddBMC(t, 1, db1)
	e.witnesses.Apply(t, fmt.Sprintf(`sites: [{name: site1}, {name: site2}, {name: site3}]
devices:
- name: vm1
  driver: libvirt
  settings:
    url: qemu+tcp://kvm1.example.org/system, qemu+tcp://kvm2.example.org/system
    uuid: %s
    insecure: "true"
%s
%s
hosts:
- {name: db1, site: site1, addresses: [%s], fence: [{level: 1, device: vm1}, {level: 2, device: bmc-kvm1}]}
- {name: db2, site: site2, addresses: [%s], fence: [{level: 1, device: bmc-db2}]}
clusters:
- {name: demo, kind: patroni, power_on: manual, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`, fakelibvirt.UUID,
		strings.Replace(e.bmc.DeviceYAML("bmc-kvm1"), "driver:", "hypervisor: kvm1.example.org, driver:", 1),
		l.AddBMC(t, 2, db2).DeviceYAML("bmc-db2"), db1.IP(), db2.IP()))
	e.database.Bootstrap(t)
	e.waitForOutput(t, "fence status", "db1 on kvm1.example.org")
	lab.WaitValue(t, lab.DefaultTimeout, "the checks of all witnesses", func(ctx context.Context) (int, error) {
		var body struct{ Hosts []struct{ Fencers []string } }
		if err := e.witnesses.Get(ctx, "/v1/fences", &body); err != nil {
			return 0, err
		}
		return 0, lab.ErrorUnless(len(body.Hosts) > 0 && len(body.Hosts[0].Fencers) == len(e.witnesses.Nodes), body)
	})
	return e
}

// serveDaemons starts the libvirt daemons and the VM. It returns the path of a hosts file with the
// names that the daemons report.
func (e *libvirtEnvironment) serveDaemons(t *testing.T) string {
	names := "127.0.0.1 localhost\n"
	for i, daemon := range e.daemons.Hosts {
		h := e.lab.AddHost(t, daemon.Name, 41+i)
		daemon.Define()
		daemon.Serve(must.Get(h.Listen(t.Context(), h.IP()+":16509"))(t))
		names += h.IP() + " " + daemon.Name + ".example.org\n"
		if i == 0 {
			e.kvm1 = h
			daemon.Start()
		}
	}
	path := filepath.Join(e.lab.DataDir(), "hosts")
	must.NoError(t, os.WriteFile(path, []byte(names), 0o644))
	return path
}

// The site of the hypervisor's witness is cut off too. Only the BMC still responds.
func TestFailoverThroughTheBMCOfALibvirtHypervisor(t *testing.T) {
	e := startLibvirtEnvironment(t)
	cutAt := time.Now()
	for _, h := range []*lab.Host{e.kvm1, e.database.Members[0].Host, e.witnesses.Nodes[0].Host} {
		e.lab.Isolate(t, h)
	}
	e.witnesses.Nodes = e.witnesses.Nodes[1:] // The test must not wait for responses of w1.
	e.waitForFailover(t, "its host is off, as verified by")
	must.Get(e.bmc.OffSince(cutAt))(t)
	must.Equal(t, len(must.Get(e.database.Members[0].Host.PIDs())(t)), 0, "processes of the old primary")
}

func TestLibvirtHypervisorStaysOnIfOnlyOneWitnessIsCutOff(t *testing.T) {
	e := startLibvirtEnvironment(t)
	cutAt := time.Now()
	e.lab.Cut(t, e.witnesses.WaitLeader(t).Host, e.kvm1) // The leader executes the first attempt.
	e.lab.Isolate(t, e.database.Members[0].Host)
	e.waitForFailover(t, "its host is off, as verified by")
	_, err := e.bmc.OffSince(cutAt)
	must.Equal(t, err != nil, true, "for: the hypervisor still has power")
	must.Equal(t, e.daemons.CanWrite(), false, "for: the VM can write")
	e.waitForOutput(t, "events", "powering off the whole hypervisor kvm1.example.org is a last resort")
	e.waitForOutput(t, "events", "may still be able to reach the hypervisor and stop only the VM db1")
}
