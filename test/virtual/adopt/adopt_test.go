//go:build integration

package adopt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/fencing/vm/proxmox/fakeproxmox"
	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/witness/adminapi"
)

const corosyncConf = `totem {
  version: 2
  cluster_name: files
}
nodelist {
  node {
    ring0_addr: 10.0.3.21
    name: n1
    nodeid: 1
  }
  node {
    ring0_addr: 10.0.3.22
    name: n2
    nodeid: 2
  }
}
quorum {
  provider: corosync_votequorum
}
`

func uuidOf(vmid int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", vmid) }

// platform is a fake Proxmox VE node.
type platform struct {
	*fakeproxmox.Cluster
	file string // file is the content of the guide's platforms.yaml, adapted to this node.
}

// startPlatform serves a node on a new host. Without privileges, its token has those of the guide.
//
// VM 101 has another name than its host pg1, and the stopped copy 201 has the host's name. VM 102
// and its running copy 202 both have the name pg2, and no known address.
func startPlatform(t *testing.T, l *lab.Lab, name, ip string, privileges ...string) *platform {
	p := &platform{Cluster: fakeproxmox.New(fakeproxmox.Options{Nodes: []string{name}, Privileges: privileges})}
	for _, vm := range []fakeproxmox.VMOptions{
		{ID: 101, Name: "shop-1", Config: map[string]any{"ipconfig0": "ip=10.77.0.21/24"}},
		{ID: 201, Name: "pg1", Stopped: true},
		{ID: 102, Name: "pg2", Config: map[string]any{"net0": "virtio=BC:24:11:00:01:02,bridge=vmbr0"}},
		{ID: 202, Name: "pg2", Config: map[string]any{"net0": "virtio=BC:24:11:00:02:02,bridge=vmbr0"}},
		{ID: 103, Name: "n1"},
		{ID: 104, Name: "files-2"},
		{ID: 105, Name: "cache-1", Config: map[string]any{"ipconfig0": "ip=10.0.1.21/24"}},
		{ID: 106, Name: "db2"},
	} {
		vm.UUID = uuidOf(vm.ID)
		vm.Node = name
		p.AddVM(vm)
	}
	listener := must.Get(l.AddRoutedHost(t, name, ip).Listen(t.Context(), ip+":8006"))(t)
	fingerprint, stop, err := p.Serve(name, listener)
	must.NoError(t, err)
	t.Cleanup(stop)
	p.file = strings.NewReplacer(
		"https://10.0.1.151, https://10.0.2.151, https://10.0.3.151", "https://"+ip,
		"ca_file: /etc/quorate/pve-root-ca.pem", fmt.Sprintf("cert_sha256: %q", fingerprint),
		"change-me", fakeproxmox.Token,
	).Replace(lab.ReadExample(t, "adopt-vms/platforms.yaml"))
	return p
}

// deviceFile returns a configuration with a fence device for one VM.
func (p *platform) deviceFile(vmid int) string {
	return p.file + fmt.Sprintf("      vmid: \"%d\"\n      uuid: %s\n", vmid, uuidOf(vmid))
}

func (p *platform) expectNoCommand(t *testing.T) {
	t.Helper()
	if trace := p.Trace(); !strings.Contains(trace, "GET ") || strings.Contains(trace, "POST ") {
		t.Errorf("want only GET requests at the platform, got:\n%s", trace)
	}
}

func withWrongToken(file string) string {
	return strings.Replace(file, fakeproxmox.Token, "ffffffff-0000-4000-8000-5ec2e75ec2e7", 1)
}

// fixture is a Patroni cluster on etcd, and witnesses that do not know the cluster yet.
type fixture struct {
	witnesses *lab.WitnessCluster
	// readOnly has the same VMs as complete, but its token may not switch them.
	complete, readOnly *platform
}

func newFixture(t *testing.T) *fixture {
	l := lab.Open(t)
	lab.Build(t, "cmd/witness-vmfence")
	f := &fixture{
		witnesses: l.InitWitnesses(t, lab.WitnessOptions{}),
		complete:  startPlatform(t, l, "pve1", "10.0.1.151"),
		readOnly:  startPlatform(t, l, "pve2", "10.0.2.151", "Sys.Audit /", "Sys.Audit /nodes", "VM.Audit /vms"),
	}
	const etcdAddress = "10.77.0.61:2379"
	l.AddHost(t, "etcd", 61).MustStart(t, lab.Command{Argv: []string{
		"/usr/bin/etcd", "--data-dir", t.TempDir(),
		"--listen-client-urls", "http://" + etcdAddress, "--advertise-client-urls", "http://" + etcdAddress,
	}})
	cluster := patroni.NewCluster(t, l, f.witnesses.Client, patroni.Settings{Endpoints: []string{etcdAddress}, Size: 2})
	// The witnesses and the database hosts are in different networks of the lab.
	for _, h := range append(f.witnesses.Hosts(), f.witnesses.Client) {
		h.Run(t, "ip", "route", "add", "10.77.0.0/24", "dev", "eth0")
	}
	for _, m := range cluster.Members {
		m.Host.Run(t, "ip", "route", "add", "10.0.0.0/16", "dev", "eth0")
	}
	cluster.Bootstrap(t)
	return f
}

// expectCtl runs witnessctl with a file on its standard input, and checks its result and its output.
func (f *fixture) expectCtl(t *testing.T, wantSuccess bool, file, line string, want ...string) {
	t.Helper()
	out, code := f.witnesses.CtlWithInput(t, file, strings.Fields(line)...)
	t.Logf("witnessctl %s\n%s", line, out)
	if (code == 0) != wantSuccess {
		t.Errorf("the exit code is %d", code)
	}
	for _, part := range want {
		if !strings.Contains(out+usererror.Unfold(out), part) {
			t.Errorf("the output does not contain %q", part)
		}
	}
	if strings.Contains(out, "5ec2e75ec2e7") {
		t.Error("the output contains a token")
	}
}

func (f *fixture) readConfig(t *testing.T) *adminapi.ConfigBody {
	t.Helper()
	var body adminapi.ConfigBody
	must.NoError(t, f.witnesses.Get(t.Context(), "/v1/config?consistent=true", &body))
	return &body
}

// expectVMs checks that each host is fenced through the VM with the given ID.
func (f *fixture) expectVMs(t *testing.T, want map[string]int) {
	t.Helper()
	config := f.readConfig(t).Config
	for name, vmid := range want {
		h := config.Host(name)
		if h == nil || len(h.Fence) != 1 {
			t.Fatalf("host %s is %+v, want a host with one fence device", name, h)
		}
		settings := config.Device(h.Fence[0].Device).Settings
		must.Equal(t, settings["vmid"]+" "+settings["uuid"], fmt.Sprint(vmid, " ", uuidOf(vmid)), name)
	}
}

// TestAdoptVMs adopts a running Patroni cluster and a corosync.conf. Bad input must be reported
// with its fix and change nothing. No step may send a command to the platform.
func TestAdoptVMs(t *testing.T) {
	f := newFixture(t)
	const (
		adopt     = "cluster adopt http://10.77.0.21:8008 --site-failover sync --vm-platform -"
		selectPg2 = " --vm pg2=bc:24:11:00:01:02"
		validate  = "config validate --online -f -"
	)
	initialVersion := f.readConfig(t).Version

	t.Run("validate", func(t *testing.T) {
		f.expectCtl(t, true, f.complete.deviceFile(101), validate, "is valid")
		f.expectCtl(t, false, withWrongToken(f.complete.deviceFile(101)), validate,
			"stdin:", "rejected the API token", "Check `token_id` and `token`")
		f.expectCtl(t, false, f.complete.deviceFile(999), validate, "stdin:", "VM 999", "`vmid`")
		f.expectCtl(t, false, f.readOnly.deviceFile(101), validate, "stdin:", "VM.PowerMgmt", "pveum acl modify")
	})
	t.Run("refusals", func(t *testing.T) {
		f.expectCtl(t, false, withWrongToken(f.complete.file), adopt, "stdin:", "rejected the API token")
		f.expectCtl(t, false, strings.Replace(f.complete.file, "10.0.1.151", "127.0.0.1", 1), adopt,
			"127.0.0.1 is a local address")
		f.expectCtl(t, false, f.readOnly.file, adopt,
			"2 VMs match pg2 by name only", uuidOf(102), uuidOf(202), "--vm pg2=MAC", `"vm-pg1"`, "VM.PowerMgmt")
		f.expectCtl(t, true, f.complete.file, adopt+selectPg2+" --dry-run", "device: vm-pg1", uuidOf(102))
		must.Equal(t, f.readConfig(t).Version, initialVersion, "as the version of the configuration")
	})
	t.Run("Patroni", func(t *testing.T) {
		f.expectCtl(t, true, f.complete.file, adopt+selectPg2, "vmid 101). It was matched by IP address",
			"is configured")
		f.expectVMs(t, map[string]int{"pg1": 101, "pg2": 102})
		f.expectCtl(t, true, f.complete.file, adopt, "pg2 keeps the fence devices")
		f.expectVMs(t, map[string]int{"pg1": 101, "pg2": 102})
	})
	t.Run("corosync", func(t *testing.T) {
		conf := lab.WriteFile(t, t.TempDir(), "corosync.conf", corosyncConf)
		line := "cluster adopt --vm-platform - --corosync " + conf
		f.expectCtl(t, false, f.complete.file, line, "no VM has the address or the name of host n2", "--vm n2=MAC")
		f.expectCtl(t, true, f.complete.file, line+" --vm n2=files-2", "the VM of n1 was matched by its name only")
		f.expectVMs(t, map[string]int{"n1": 103, "n2": 104})
	})

	f.complete.expectNoCommand(t)
	f.readOnly.expectNoCommand(t)
}
