package libvirtlab

import (
	"context"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// Hypervisor is a host that runs libvirtd and sshd. Its guests run in its network namespace.
type Hypervisor struct {
	*lab.Host
	cluster *Cluster
	dir     string // dir holds the files that the hypervisor mounts over those of this machine.
	daemon  *lab.Process
}

const libvirtdConfig = `host_uuid = "%s"
unix_sock_group = "libvirt"
unix_sock_rw_perms = "0770"
auth_unix_ro = "none"
auth_unix_rw = "none"
ca_file = "/etc/libvirt/ca.pem"
cert_file = "/etc/libvirt/server.pem"
key_file = "/etc/libvirt/server.key"
tls_allowed_dn_list = ["CN=` + ClientName + `"]
`

// qemuConfig turns off everything that needs systemd, a security module or further daemons.
const qemuConfig = `user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
stdio_handler = "file"
`

const sshdConfig = `HostKey %[1]s/ssh_host_ed25519_key
HostKey %[1]s/ssh_host_ecdsa_key
AuthorizedKeysFile %[2]s.pub
StrictModes no
MaxStartups 100
PidFile none
SetEnv LIBVIRT_DEFAULT_URI=qemu:///system
`

// bootScript gives a hypervisor its own accounts, configuration and state. Only /run is emptied at
// each boot. The script hides the emulators that the tests do not use, because libvirt would spend
// seconds on probing each of them.
const bootScript = `cd %s
rm -rf run
mkdir -p run/sshd lib/libvirt/dnsmasq log/libvirt/qemu ../cache
for file in passwd group shadow hosts libvirt; do mount --bind etc/$file /etc/$file; done
mount --rbind run /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --bind ../cache /var/cache
mount -t tmpfs tmpfs /sys/fs/cgroup
for program in /usr/bin/qemu-system-*; do
	[ $program = /usr/bin/qemu-system-x86_64 ] || mount --bind /dev/null $program
done
`

// writeConfiguration creates the accounts, the keys and the configuration files of the hypervisor.
func (h *Hypervisor) writeConfiguration(t testing.TB) {
	t.Helper()
	c := h.cluster
	hash := strings.TrimSpace(h.Run(t, "openssl", "passwd", "-6", Password))
	cert, key := c.issueCert(t, h.Name(), x509.ExtKeyUsageServerAuth, net.ParseIP(h.IP()))
	for name, text := range map[string]string{
		"passwd": "root:x:0:0::/root:/bin/sh\nsshd:x:101:65534::/run/sshd:/usr/sbin/nologin\n" +
			"libvirt-qemu:x:102:102::/:/usr/sbin/nologin\nmessagebus:x:104:104::/:/usr/sbin/nologin\n" +
			"polkitd:x:105:105::/:/usr/sbin/nologin\n" +
			User + ":x:2001:2001::/:/bin/sh\n" + ReadOnlyUser + ":x:2002:2002::/:/usr/sbin/nologin\n",
		"group": "root:x:0:\ntty:x:5:\nlibvirt-qemu:x:102:\nlibvirt:x:103:" + User + "\n" +
			"messagebus:x:104:\npolkitd:x:105:\n" + User + ":x:2001:\n" + ReadOnlyUser + ":x:2002:\n",
		"shadow":                fmt.Sprintf("%[2]s:%[1]s:::::::\n%[3]s:%[1]s:::::::\n", hash, User, ReadOnlyUser),
		"hosts":                 "127.0.0.1 localhost\n" + h.IP() + " " + h.Name() + "\n",
		"sshd_config":           fmt.Sprintf(sshdConfig, h.dir, c.SSHKeyFile),
		"libvirt/libvirtd.conf": fmt.Sprintf(libvirtdConfig, NewUUID()),
		"libvirt/qemu.conf":     qemuConfig,
		"libvirt/ca.pem":        string(c.ca.PEM()),
		"libvirt/server.pem":    cert,
		"libvirt/server.key":    key,
	} {
		lab.WriteFile(t, filepath.Join(h.dir, "etc"), name, text)
	}
	for _, keyType := range []string{"ed25519", "ecdsa"} {
		generateSSHKey(t, h.Host, keyType, filepath.Join(h.dir, "ssh_host_"+keyType+"_key"))
	}
}

// KnownHostsLine returns the hypervisor's SSH host key as ssh-keyscan prints it. The key type is
// ed25519 or ecdsa.
func (h *Hypervisor) KnownHostsLine(t testing.TB, keyType string) string {
	t.Helper()
	return h.IP() + " " + lab.ReadFile(t, h.dir, "ssh_host_"+keyType+"_key.pub")
}

// SetShell changes the login shell of User, which is /bin/sh at first.
func (h *Hypervisor) SetShell(t testing.TB, shell string) {
	t.Helper()
	const file, before = "etc/passwd", ":2001::/:"
	lab.WriteFile(t, h.dir, file, strings.Replace(lab.ReadFile(t, h.dir, file), before+"/bin/sh", before+shell, 1))
}

func (h *Hypervisor) startServices(t testing.TB) {
	t.Helper()
	h.Boot(t, fmt.Sprintf(bootScript, h.dir))
	h.MustStart(t, lab.Command{Argv: []string{"/usr/sbin/sshd", "-D", "-e", "-f", h.dir + "/etc/sshd_config"}})
	h.startDaemon(t)
}

func (h *Hypervisor) startDaemon(t testing.TB) {
	t.Helper()
	h.daemon = h.MustStart(t, lab.Command{Argv: []string{"libvirtd", "--listen"}})
}

func (h *Hypervisor) waitUntilReady(t testing.TB) {
	t.Helper()
	lab.Wait(t, lab.DefaultTimeout, "libvirtd on "+h.Name(), func(ctx context.Context) error {
		if h.daemon.Exited() {
			t.Fatalf("libvirtd on %s has exited:\n%s", h.Name(), h.daemon.Output())
		}
		_, err := h.TryVirsh(ctx, "list")
		return err
	})
	h.WaitPort(t, lab.DefaultTimeout, h.IP()+":22")
}

// RestartDaemon kills libvirtd and starts it again. The guests keep running. extraConfig is added to
// libvirtd.conf first, and overrides its settings.
func (h *Hypervisor) RestartDaemon(t testing.TB, extraConfig string) {
	t.Helper()
	h.daemon.Kill()
	// Process.Kill waits only for the process through which the daemon entered the namespaces.
	lab.WaitFor(t, lab.DefaultTimeout, "the end of libvirtd", func() bool { return !h.hasProcess(t, "libvirtd\x00") })
	const file = "etc/libvirt/libvirtd.conf"
	lab.WriteFile(t, h.dir, file, extraConfig+lab.ReadFile(t, h.dir, file)) // The first value of a setting counts.
	h.startDaemon(t)
	h.waitUntilReady(t)
}

// Kill simulates a power loss of the hypervisor with all its guests. It stops responding without
// closing any connection.
func (h *Hypervisor) Kill(t testing.TB) {
	t.Helper()
	h.PowerOff(t)
}

// Revive boots a hypervisor after Kill. Its definitions of guests are kept. Only the guests with
// autostart run afterwards.
func (h *Hypervisor) Revive(t testing.TB) {
	t.Helper()
	h.PowerOn(t)
	h.startServices(t)
	h.waitUntilReady(t)
}

// TryVirsh runs virsh on the hypervisor, and returns its output.
func (h *Hypervisor) TryVirsh(ctx context.Context, args ...string) (string, error) {
	out, err := h.TryRun(ctx, append([]string{"virsh", "--quiet", "--connect", "qemu:///system"}, args...)...)
	return strings.TrimSpace(out), err
}

// Virsh is like [Hypervisor.TryVirsh], but fails the test if virsh fails.
func (h *Hypervisor) Virsh(t testing.TB, args ...string) string {
	t.Helper()
	return must.Get(h.TryVirsh(t.Context(), args...))(t)
}

// Define defines a guest from its domain XML, without starting it. The domain type must be qemu,
// and the architecture x86_64.
func (h *Hypervisor) Define(t testing.TB, domainXML string) {
	t.Helper()
	h.Virsh(t, "define", lab.WriteFile(t, h.dir, NewUUID()+".xml", domainXML))
}

// Migrate moves a running guest to another hypervisor. flags are options of virsh migrate, such as
// --persistent.
func (h *Hypervisor) Migrate(t testing.TB, guest string, to *Hypervisor, flags ...string) {
	t.Helper()
	target := "qemu+unix:///system?socket=" + filepath.Join(to.dir, "run/libvirt/libvirt-sock")
	h.Virsh(t, append([]string{"migrate", guest, target, "tcp://" + to.IP(), "--live", "--unsafe"}, flags...)...)
}

// HasQEMUProcess reports whether the hypervisor has a QEMU process for the guest with the UUID. It
// does not ask libvirt.
func (h *Hypervisor) HasQEMUProcess(t testing.TB, uuid string) bool {
	t.Helper()
	return h.hasProcess(t, "-uuid\x00"+uuid)
}

// hasProcess reports whether the command line of a process on the hypervisor contains the text. A
// zero byte ends each argument.
func (h *Hypervisor) hasProcess(t testing.TB, text string) bool {
	t.Helper()
	for _, pid := range must.Get(h.PIDs())(t) {
		commandLine, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // The process may have just exited.
		if strings.Contains(string(commandLine), text) {
			return true
		}
	}
	return false
}
