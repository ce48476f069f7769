//go:build integration

package cephfailover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/storage/cephlab"
)

// fixture runs the example, with the member a as its first primary.
type fixture struct {
	*lab.WitnessCluster
	ceph     *cephlab.Cluster
	a, b     *gateway
	manifest string
	vip      string
}

// gateway is a host of the example.
type gateway struct {
	*lab.Host
	member   string
	agent    lab.Command
	agentPID int
}

func newFixture(t *testing.T) *fixture {
	l := lab.Open(t)
	store := l.AddHost(t, "store", 41)
	subnet := strings.TrimSuffix(store.IP(), "41")
	f := &fixture{WitnessCluster: l.StartWitnesses(t, lab.WitnessOptions{}), vip: subnet + "100"}
	f.ceph = cephlab.Start(t, l, cephlab.Options{
		Nodes: []cephlab.Node{{Host: store, Monitor: true, Manager: true, OSDs: 1}},
	})
	f.ceph.CreatePool(t, "rbd")
	f.ceph.CreateImage(t, "rbd/disk")
	f.manifest = strings.NewReplacer(
		"5f1c0a52-7d3e-4b86-9a41-c2e8d60b7f13", f.ceph.FSID,
		"10.0.1.41, 10.0.1.42, 10.0.1.43", store.IP(),
		"CHANGE-ME", f.ceph.AddClient(t, "quorate", readDocumentedCaps(t)...),
		"10.0.1.", subnet,
		"user: quorate", "user: quorate\n    call_timeout: 30s", // The ceph program starts slowly under load.
	).Replace(lab.ReadExample(t, "ceph-fencing/quorate.yaml"))
	f.a = f.addGateway(t, "a", l.AddHost(t, "gw1", 21))
	f.b = f.addGateway(t, "b", l.AddHost(t, "gw2", 22))
	f.Apply(t, f.manifest)
	f.a.agentPID = f.a.MustStart(t, f.a.agent).PID
	f.waitForPrimary(t, f.a)
	f.b.MustStart(t, f.b.agent)
	f.waitForStandby(t)
	return f
}

// readDocumentedCaps returns the capabilities that the guide gives to the user of the witnesses.
func readDocumentedCaps(t *testing.T) (caps []string) {
	guide := lab.ReadFile(t, lab.ModuleRoot(t), "docs/guides/ceph-fencing.md")
	for _, match := range regexp.MustCompile(`(?m)^  (\w+) '(.*)'`).FindAllStringSubmatch(guide, -1) {
		caps = append(caps, match[1:]...)
	}
	return caps
}

// addGateway installs the files of the example, with the paths and addresses of the lab.
func (f *fixture) addGateway(t *testing.T, member string, h *lab.Host) *gateway {
	f.ceph.AddClient(t, "disk-"+member, "mon", "profile rbd", "osd", "profile rbd pool=rbd")
	dir := filepath.Join(f.Lab.DataDir(), h.Name())
	adapt := strings.NewReplacer("/run/", dir+"/", "/usr/local/bin", dir, "/etc/ceph/ceph.conf", f.ceph.Conf,
		"member: a", "member: "+member, "10.0.1.100", f.vip).Replace
	script := lab.WriteFile(t, dir, "disk-ha", adapt(lab.ReadExample(t, "ceph-fencing/disk-ha")))
	must.NoError(t, os.Chmod(script, 0o755))
	_, leases, _ := strings.Cut(adapt(lab.ReadExample(t, "ceph-fencing/agent.yaml")), "leases:")
	config := lab.WriteFile(t, dir, "agent.yaml",
		fmt.Sprintf("witnesses: [%s]\nstate_dir: %s/state\nreset: none\nleases:%s", f.URLs(), dir, leases))
	argv := []string{lab.Build(t, "cmd/witness-agent"), "run", "--config", config}
	return &gateway{Host: h, member: member, agent: lab.Command{Argv: argv}}
}

// freezeAgent suspends the agent, and kills its self-fencing process, which would otherwise stop the
// service.
func (g *gateway) freezeAgent(t *testing.T) {
	must.NoError(t, syscall.Kill(g.agentPID, syscall.SIGSTOP))
	isServiceOrWriter := regexp.MustCompile(`^(qemu-.*|sh|timeout|sleep)\n`).Match
	for _, pid := range must.Get(g.PIDs())(t) {
		name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err == nil && pid != g.agentPID && !isServiceOrWriter(name) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // A control script may have exited already.
		}
	}
}

// waitForPrimary waits until a gateway is the primary and accepts a write at the virtual IP.
func (f *fixture) waitForPrimary(t *testing.T, g *gateway) {
	t.Helper()
	lab.WaitFor(t, cephlab.Timeout, g.Name()+" to have the virtual IP", func() bool { return f.hasVIP(t, g) })
	lab.Wait(t, cephlab.Timeout, "a write at the virtual IP", func(ctx context.Context) error {
		_, err := f.Client.TryRun(ctx, "timeout", "20", "qemu-io", "-f", "raw", "nbd://"+f.vip, "-c", "write 1M 4k")
		return err
	})
}

func (f *fixture) hasVIP(t *testing.T, g *gateway) bool {
	return strings.Contains(g.Run(t, "ip", "-o", "address"), " "+f.vip+"/")
}

// waitForStandby waits until the witnesses expect that the standby could take over by a storage fence.
func (f *fixture) waitForStandby(t *testing.T) {
	t.Helper()
	f.WaitCtlOutput(t, cephlab.Timeout, `"host": "untested"`, "cluster", "show", "disk", "-o", "json")
}

// startWriter starts a client on a gateway that keeps writing to the first block through the local
// qemu-nbd.
func (g *gateway) startWriter(t *testing.T) *lab.Process {
	const loop = `for i in $(seq 5000); do
		timeout 20 qemu-io -f raw "nbd://$0" -c 'write -P 1 0 4k'; echo attempt; sleep 0.3
	done`
	return g.MustStart(t, lab.Command{Name: "writer", Argv: []string{"sh", "-c", loop, g.IP()}})
}

// canOverwrite reports whether a writer changes the first block after it was written directly in Ceph.
func (f *fixture) canOverwrite(t *testing.T, writer *lab.Process) bool {
	t.Helper()
	run := func(command string) string {
		image := "rbd:rbd/disk:conf=" + f.ceph.Conf
		return must.Get(f.ceph.Exec(t.Context(), "qemu-io", "-f", "raw", image, "-c", command))(t)
	}
	run("write -P 2 0 4k")
	attempts := strings.Count(writer.Output(), "attempt")
	lab.WaitFor(t, cephlab.Timeout, "more attempts to write", func() bool {
		return strings.Count(writer.Output(), "attempt") >= attempts+3
	})
	return !strings.Contains(run("read -v 0 4"), "02 02 02 02")
}

func (f *fixture) isBlocklisted(t *testing.T, g *gateway) bool {
	return strings.Contains(f.ceph.Ceph(t, "osd", "blocklist", "ls"), g.IP()+":0/0")
}

// unblock repeats the request until the former primary has reported that it has stopped.
func (f *fixture) unblock(t *testing.T, g *gateway) {
	t.Helper()
	f.WaitCtlOutput(t, cephlab.Timeout, "would be executed", "fence", "unblock", g.Name(), "--dry-run", "--reason", "x")
	must.Equal(t, f.isBlocklisted(t, g), true, "the host is blocklisted until the request")
	f.WaitCtlOutput(t, cephlab.Timeout, "is not on the Ceph blocklist",
		"fence", "unblock", g.Name(), "--yes", "--reason", "rebooted")
	must.Equal(t, f.isBlocklisted(t, g), false)
	f.waitForStandby(t)
}

// waitForVerifiedAddresses tests the device of a gateway until a witness has seen its Ceph user.
func (f *fixture) waitForVerifiedAddresses(t *testing.T, g *gateway) {
	t.Helper()
	lab.WaitFor(t, cephlab.Timeout, "a check of the addresses of "+g.Name(), func() bool {
		if strings.Contains(f.Ctl(t, "fence", "status", g.Name(), "-o", "json"), `"reported_on": true`) {
			return true
		}
		f.CtlWithInput(t, "", "fence", "test", g.Name()) // After a timeout, the witnesses repeat the check.
		return false
	})
}
