//go:build integration

package hybrid

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

const (
	serviceName = "primary.files.ha.example.org"
	login       = "alice%secret"
	timeout     = 4 * time.Minute
)

// prepareHost does what the packages and the administrator have done before the guide starts.
const prepareHost = `
mkdir -p /usr/local/bin /run/samba /var/{lib/samba/private,log/samba,cache/samba} /etc/ssh /root/.ssh
printf '%s\n' sshd:x:100:65534::/run/sshd:/bin/false nobody:x:65534:65534::/:/bin/false \
	alice:x:2001:2001::/:/bin/false >>/etc/passwd
printf '%s\n' nogroup:x:65534: alice:x:2001: >>/etc/group
usermod -p '*' root
touch /etc/ssh/sshd_config
ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
systemctl enable --now ssh.service labwatchdog.service
systemctl enable smbd.service
`

// localPrograms gives a host its own writable /usr/local/bin.
const localPrograms = "/var/programs /usr/local/bin none bind\n"

const watchdogUnit = `[Unit]
Before=witness-agent.service
[Service]
ExecStartPre=/bin/sh -c 'test -e /dev/fuse || mknod /dev/fuse c 10 229'
ExecStart=/opt/labwatchdog /var/lib/watchdog
ExecStartPost=/bin/sh -c 'until mountpoint -q /dev/watchdog0; do sleep 0.1; done'
[Install]
WantedBy=multi-user.target
`

type gateway struct {
	*lab.Host
	member string
	mounts []string
}

// runShell runs a script on the gateway, and returns its output.
func (g *gateway) runShell(t *testing.T, script string) string {
	t.Helper()
	return g.Run(t, "bash", "-ec", "PATH=$PATH:/usr/local/bin\n"+script)
}

// dataPath returns the path at which the test sees a file below the gateway's /srv/files.
func (g *gateway) dataPath(name string) string { return filepath.Join(g.RootDir(), "srv/files", name) }

type deployment struct {
	*lab.WitnessCluster
	wan             *lab.WAN
	premises, cloud *gateway
}

// deployExample follows the guide, and returns when the cloud gateway has its first copy.
func deployExample(t *testing.T) *deployment {
	l := lab.Open(t)
	d := &deployment{wan: l.AddWAN(t, lab.GoodLink)}
	d.WitnessCluster = l.InitWitnesses(t, lab.WitnessOptions{})
	sites := []string{"north", "south", "west"}
	for i, n := range d.Nodes {
		d.wan.Place(t, sites[i], n.Host)
	}
	d.wan.Place(t, "west", d.Client)
	resolver := lab.WriteFile(t, l.DataDir(), "resolv.conf", "nameserver 10.0.3.11\nnameserver 10.0.2.11\n")
	d.Client.Boot(t, fmt.Sprintf(`mount --bind %s /etc/resolv.conf
		mount --bind %s/examples/hybrid-file-service/smb-client.conf /etc/samba/smb.conf
		mkdir -p /run/samba; mount -t tmpfs tmpfs /run/samba`, resolver, lab.ModuleRoot(t)))

	d.premises = addGateway(t, l, 1, "premises")
	d.cloud = addGateway(t, l, 2, "cloud")
	gateways := []*gateway{d.premises, d.cloud}
	manifest := lab.ReadExample(t, "hybrid-file-service/quorate.yaml")
	for i, g := range gateways {
		bmc := l.AddRoutedHost(t, "bmc-"+g.Name(), fmt.Sprintf("10.0.%d.121", i+1)).ServeBMC(t, g.Host)
		bmc.ControlPower(t)
		d.wan.Place(t, sites[i], g.Host, bmc.Host)
		device := regexp.MustCompile(`(?m)^- name: fence-` + g.Name() + `(\n  .*)*`)
		manifest = device.ReplaceAllLiteralString(manifest, bmc.DeviceYAML("fence-"+g.Name()))
	}
	d.Apply(t, manifest)
	for i, g := range gateways {
		d.installExample(t, g, gateways[1-i])
	}
	d.premises.runShell(t, "install -d -o alice -g alice /srv/files/share; files-data init")
	for _, g := range gateways {
		g.runShell(t, "systemctl enable --now witness-agent")
	}
	d.waitReplicating(t, d.cloud)
	d.waitServing(t, d.premises)
	return d
}

func addGateway(t *testing.T, l *lab.Lab, number int, member string) *gateway {
	g := &gateway{member: member, mounts: []string{
		lab.Build(t, "cmd/witness-agent") + ":/opt/witness-agent",
		lab.Build(t, "test/cmd/labwatchdog") + ":/opt/labwatchdog",
		lab.ModuleRoot(t) + "/examples/hybrid-file-service:/opt/example",
	}}
	g.Host = l.AddRoutedHost(t, fmt.Sprint("gw", number), fmt.Sprintf("10.0.%d.21", number))
	g.BootSystemd(t, g.mounts...)
	unit := lab.ReadFile(t, lab.ModuleRoot(t), "image/package/witness-agent.service")
	units := filepath.Join(g.RootDir(), "etc/systemd/system")
	lab.WriteFile(t, units, "witness-agent.service", strings.ReplaceAll(unit, "/usr/sbin/", "/opt/"))
	lab.WriteFile(t, units, "labwatchdog.service", watchdogUnit)
	lab.WriteFile(t, units, "service.d/log.conf", "[Service]\nStandardOutput=append:/var/log/services.log\n")
	lab.WriteFile(t, g.RootDir(), "etc/fstab", localPrograms)
	must.NoError(t, os.Link(g.AddWatchdog(t).Device, filepath.Join(g.RootDir(), "var/lib/watchdog")))
	g.runShell(t, "mkdir /var/programs; mount /usr/local/bin"+prepareHost)
	t.Cleanup(func() {
		lab.WriteFile(t, l.LogDir(), g.Name()+"-services.log", lab.ReadFile(t, g.RootDir(), "var/log/services.log"))
	})
	return g
}

func (d *deployment) installExample(t *testing.T, g, peer *gateway) {
	lab.WriteFile(t, peer.RootDir(), "root/.ssh/authorized_keys", g.runShell(t, "/opt/example/install.sh "+g.member))
	g.runShell(t, "echo reset: none >>/etc/quorate/agent.yaml")
	hostKey := lab.ReadFile(t, peer.RootDir(), "etc/ssh/ssh_host_ed25519_key.pub")
	lab.WriteFile(t, g.RootDir(), "root/.ssh/known_hosts", peer.IP()+" "+hostKey)
	g.runShell(t, `net setlocalsid S-1-5-21-1-2-3; printf 'secret\nsecret\n' | pdbedit -t -a -u alice -U 3001`)
	id := d.IssueCert(t, "files-"+g.member)
	d.Ctl(t, "access", "grant", "files-"+g.member, "cluster:files", "--member", g.member, "--reason", "test")
	d.Client.Run(t, "cp", "-p", id.CA, id.Cert, id.Key, filepath.Join(g.RootDir(), "etc/quorate"))
}

// runSMB runs smbclient commands against the service. Local files are in the lab's data directory.
func (d *deployment) runSMB(ctx context.Context, commands string) (string, error) {
	return d.Client.Exec(ctx, lab.Command{Combined: true, Argv: []string{
		"smbclient", "-p", "445", "-U", login, "//" + serviceName + "/files",
		"-c", "lcd " + d.Lab.DataDir() + ";" + commands,
	}})
}

// putFile stores a file that contains its own name.
func (d *deployment) putFile(ctx context.Context, name string) error {
	if err := os.WriteFile(filepath.Join(d.Lab.DataDir(), name), []byte(name), 0o600); err != nil {
		return err
	}
	if out, err := d.runSMB(ctx, "put "+name); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// waitSMB repeats smbclient commands until they succeed. The name lookup can fail while overloaded
// witnesses have no leader.
func (d *deployment) waitSMB(t *testing.T, commands string) {
	t.Helper()
	lab.WaitText(t, timeout, func(ctx context.Context) (string, error) { return d.runSMB(ctx, commands) })
}

func (d *deployment) waitPut(t *testing.T, name string) {
	t.Helper()
	lab.Wait(t, timeout, "a write of "+name, func(ctx context.Context) error { return d.putFile(ctx, name) })
}

// findLost returns those files of putFile that a client cannot read back.
func (d *deployment) findLost(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	d.waitSMB(t, "lcd "+dir+"; prompt; mget *.txt")
	var lost []string
	for _, name := range names {
		if content, _ := os.ReadFile(filepath.Join(dir, name)); string(content) != name {
			lost = append(lost, name)
		}
	}
	return strings.Join(lost, " ")
}

// isListening reports whether the gateway has an open SMB port, even if its site is cut off.
func (g *gateway) isListening(t *testing.T) bool {
	t.Helper()
	return g.runShell(t, "ss -Hltn sport = :445") != ""
}

func (d *deployment) waitServing(t *testing.T, g *gateway) {
	t.Helper()
	lab.WaitText(t, timeout, func(ctx context.Context) (string, error) {
		return d.Client.TryRun(ctx, "getent", "ahostsv4", serviceName)
	}, g.IP())
	d.waitPut(t, "probe.txt")
	must.Equal(t, g.isListening(t), true, "on the primary")
}

// waitReplicating waits until the witnesses know that a gateway has a copy from the primary.
func (d *deployment) waitReplicating(t *testing.T, g *gateway) {
	t.Helper()
	lab.WaitText(t, timeout, func(ctx context.Context) (string, error) {
		return g.TryRun(ctx, "env", "QUORATE_MEMBER="+g.member, "/usr/local/bin/files-ha", "monitor")
	}, "source=")
	lab.WaitFor(t, timeout, g.member+" to be a replica", func() bool {
		for _, m := range d.queryOverview(t).Cluster.Members {
			if m.Name == g.member && m.Role == "replica" {
				return true
			}
		}
		return false
	})
	must.Equal(t, g.isListening(t), false, "on the standby")
}

// queryOverview asks the witness at the third site, which never fails.
func (d *deployment) queryOverview(t *testing.T) (o adminapi.ClusterOverview) {
	t.Helper()
	lab.Wait(t, timeout, "the overview", func(ctx context.Context) error {
		return d.Nodes[2].Get(ctx, "/v1/clusters/files/overview?consistent=true", &o)
	})
	return o
}

// runPlan runs a plan, checks whether it succeeds, and returns its output as one line.
func (d *deployment) runPlan(t *testing.T, succeeds bool, args ...string) string {
	t.Helper()
	out, code := d.CtlWithInput(t, "", append([]string{"plan", "run", "--reason", "test", "--yes"}, args...)...)
	t.Log(out)
	if (code == 0) != succeeds {
		t.Fatalf("the plan %v exited with code %d", args, code)
	}
	return strings.Join(strings.Fields(out), " ")
}
