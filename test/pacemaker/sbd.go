package pacemaker

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/cluster/adopt"
)

// isolateMachineScript protects the machine that runs the tests. Both sbd and Pacemaker can reset a
// machine, and all test hosts share one kernel. The script runs in the node's own mount namespace,
// and hides every way to reset the machine except reboot(2). It also provides the files by which
// Linux describes a watchdog. Its format argument is the path of the emulated watchdog.
const isolateMachineScript = `
for file in /proc/sysrq-trigger /proc/sys/kernel/sysrq; do
	[ ! -e $file ] || mount --bind /dev/null $file
done
mkdir /run/dev /run/default
mount -t tmpfs -o mode=755 tmpfs /run/dev
cp -a /dev/null /dev/zero /dev/random /dev/urandom /run/dev
ln -s /proc/self/fd /run/dev/fd
mkdir /run/dev/shm
mount --bind /dev/shm /run/dev/shm
touch /run/dev/watchdog
mount --bind %s /run/dev/watchdog
mount --rbind /run/dev /dev
cp /etc/default/sbd /run/default
mount --bind /run/default /etc/default
mount -t tmpfs tmpfs /etc/systemd/system
mount -t tmpfs tmpfs /sys/class
mkdir -p /sys/class/watchdog/watchdog0
echo emulated >/sys/class/watchdog/watchdog0/identity
echo inactive >/sys/class/watchdog/watchdog0/state
`

// confinedCommand returns a command that runs a script without CAP_SYS_BOOT, which reboot(2)
// requires, so that the script cannot reset the test machine. The script does not start unless that
// capability is gone, the node has its own PID namespace, and isolateMachineScript has run.
func confinedCommand(t testing.TB, name, script string) lab.Command {
	t.Helper()
	checks := fmt.Sprintf(`set -e
[ "$(readlink /proc/self/ns/pid)" != %q ]
[ $((0x$(sed -n 's/^CapBnd:\s*//p' /proc/self/status) >> 22 & 1)) = 0 ]
[ $((0x$(sed -n 's/^CapPrm:\s*//p' /proc/self/status) >> 22 & 1)) = 0 ]
[ ! -f /proc/sysrq-trigger ]
[ -p /dev/watchdog ]
set -a
. /etc/default/sbd
`, must.Get(os.Readlink("/proc/self/ns/pid"))(t))
	return lab.Command{
		Name: name,
		Argv: []string{
			"setpriv", "--bounding-set", "-sys_boot", "--inh-caps", "-sys_boot", "sh", "-c", checks + script,
		},
	}
}

// sbdStartScript sets the timeout of the emulated watchdog, which has no ioctl, and starts the real
// sbd. sbd gets no real-time priority, and does not flush the file systems of the whole machine.
const sbdStartScript = `
echo "Ctimeout=$SBD_WATCHDOG_TIMEOUT" >/dev/watchdog
echo "$SBD_WATCHDOG_TIMEOUT" >/sys/class/watchdog/watchdog0/timeout
echo active >/sys/class/watchdog/watchdog0/state
SBD_MOVE_TO_ROOT_CGROUP=no
exec sbd -T -R -r noflush,reboot -p /run/sbd.pid watch
`

// SetUpSBD runs the SBD part of the script of `cluster adopt` on the node, and returns its output.
func (n *Node) SetUpSBD(t testing.TB) string {
	t.Helper()
	return n.Run(t, "fail() { echo \"$*\"; exit 1; }\n"+adopt.SBDFunctions()+"check_sbd\nset_up_sbd")
}

// AddWatchdog gives a booted node an emulated watchdog that kills all its processes.
func (n *Node) AddWatchdog(t testing.TB) *lab.Watchdog {
	t.Helper()
	watchdog := n.Host.AddWatchdog(t)
	n.Run(t, fmt.Sprintf(isolateMachineScript, watchdog.Device))
	return watchdog
}

// StartFromGuide starts Pacemaker on nodes that have a watchdog, with sbd if withSBD is set. It
// configures fence_witness from docs/guides/pacemaker.md, without TLS.
func (c *Cluster) StartFromGuide(t testing.TB, urls string, withSBD bool) {
	t.Helper()
	for _, n := range c.Nodes {
		n.startConfined(t, withSBD)
	}
	c.ConfigureFencing(t, urls, nil)
}

// startConfined starts Pacemaker, and sbd if withSBD is set, so that neither can reset the machine.
func (n *Node) startConfined(t testing.TB, withSBD bool) {
	t.Helper()
	if withSBD {
		n.Host.MustStart(t, confinedCommand(t, "sbd", sbdStartScript))
		n.waitOutput(t, "cat /run/sbd.pid")
	}
	script := fmt.Sprintf("SBD_SYNC_RESOURCE_STARTUP=%t exec pacemakerd -f", withSBD)
	n.Host.MustStart(t, confinedCommand(t, "pacemaker", script))
}

// StartWithSBD starts all cluster daemons on a node that has just booted, without the quorum probe.
// The watchdog must belong to the node's host.
func (n *Node) StartWithSBD(t testing.TB, watchdog *lab.Watchdog) {
	t.Helper()
	n.Run(t, fmt.Sprintf(isolateMachineScript, watchdog.Device))
	n.SetUpSBD(t)
	n.Host.MustStart(t, lab.Command{Name: "corosync", Argv: []string{"corosync", "-f"}})
	lab.WaitValue(t, waitTimeout, "corosync of "+n.Name, n.Quorum)
	n.StartQdevice(t)
	n.startConfined(t, true)
}

// ConfigureFencing waits until all nodes are online, and configures fence_witness from
// docs/guides/pacemaker.md. If id is nil, the fence agent uses no TLS.
func (c *Cluster) ConfigureFencing(t testing.TB, urls string, id *lab.Identity) {
	t.Helper()
	first := c.Nodes[0]
	online := strings.Join(lab.Map(c.Nodes, func(n *Node) string { return n.Name }), " ")
	first.waitOutput(t, "crm_mon -1", "partition with quorum", "Online: [ "+online+" ]")
	resource := strings.ReplaceAll(lab.ReadExample(t, "pacemaker/witness.xml"), "db1 db2", online)
	if id != nil {
		resource = strings.NewReplacer("/etc/quorate/ca.pem", id.CA, "/etc/quorate/pacemaker.pem", id.Cert,
			"/etc/quorate/pacemaker.key", id.Key).Replace(resource)
	} else {
		resource = regexp.MustCompile(`.*_file".*\n`).ReplaceAllString(resource, "")
	}
	resource = regexp.MustCompile(`https://[^"]*`).ReplaceAllString(resource, urls)
	lab.WriteFile(t, first.dir, "witness.xml", strings.ReplaceAll(resource, "hacluster", clusterName))
	first.Run(t, "cd "+first.dir+"\n"+lab.DocCodeBlock(t, "guides/pacemaker.md", "### 4. Configure fencing", "sh"))
}
