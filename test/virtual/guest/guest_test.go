//go:build integration

package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/patroni"
	"github.com/quorate/quorate/test/virtual/libvirtlab"
)

// bridgeName is the bridge that connects a VM to the network of the lab.
const bridgeName = "vmbridge"

const domainXML = `<domain type='qemu'>
  <name>{NAME}</name>
  <uuid>{UUID}</uuid>
  <memory unit='MiB'>384</memory>
  <vcpu>1</vcpu>
  <os>
    <type arch='x86_64' machine='pc'>hvm</type>
    <kernel>{KERNEL}</kernel>
    <initrd>{INITRAMFS}</initrd>
    <cmdline>` + guestKernelArgs + `</cmdline>
  </os>
  <features><acpi/><apic/></features>
  <devices>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
    <disk type='file'>
      <driver name='qemu' type='raw'/>
      <source file='{DISK}'/>
      <target dev='vda' bus='virtio'/>
    </disk>
    <filesystem type='mount' accessmode='passthrough'>
      <source dir='/usr'/>
      <target dir='usr'/>
      <readonly/>
    </filesystem>
    <interface type='bridge'>
      <source bridge='` + bridgeName + `'/>
      <model type='virtio'/>
      <driver name='qemu'/>
      <rom enabled='no'/>
    </interface>
    <rng model='virtio'><backend model='random'>/dev/urandom</backend></rng>
    <serial type='file'><source path='{CONSOLE}'/></serial>
  </devices>
</domain>`

// guest is a libvirt guest that runs one member of a Patroni cluster.
type guest struct {
	libvirt    *libvirtlab.Cluster
	hypervisor *libvirtlab.Hypervisor
	uuid       string
	console    string // console is the path of the file with the output of the kernel and of Patroni.
}

// startGuest starts a hypervisor, and on it a guest that replaces the host of the member. The guest
// gets the address and the network link of that host, so the lab can cut the guest off as usual.
func startGuest(t *testing.T, l *lab.Lab, m *patroni.Member) *guest {
	t.Helper()
	files := buildBootFiles(t, l, m)
	hypervisorHost := l.AddHost(t, "hv1", 41)
	bridgeLink(t, m.Host, hypervisorHost)
	g := &guest{
		libvirt: libvirtlab.Start(t, l, hypervisorHost),
		uuid:    libvirtlab.NewUUID(),
		console: filepath.Join(l.LogDir(), m.Host.Name()+"-console.log"),
	}
	g.hypervisor = g.libvirt.Hypervisors[0]
	g.hypervisor.Define(t, strings.NewReplacer(
		"{NAME}", m.Host.Name(), "{UUID}", g.uuid, "{CONSOLE}", g.console,
		"{KERNEL}", files.kernel, "{INITRAMFS}", files.initramfs, "{DISK}", files.disk,
	).Replace(domainXML))
	g.hypervisor.Virsh(t, "start", m.Host.Name())
	return g
}

// bridgeLink takes the network link from one host, and attaches it to a new bridge on the host that
// runs QEMU. Both may be the same host. The bridge ignores ARP, or the second host would answer for
// its own address on that link too.
func bridgeLink(t *testing.T, from, to *lab.Host) {
	t.Helper()
	from.Run(t, "sh", "-ec", fmt.Sprintf(`ip address flush dev eth0
		ip link set eth0 down
		ip link set eth0 name uplink
		ip link set uplink netns %s`, to.Namespace()))
	to.Run(t, "sh", "-ec", fmt.Sprintf(`ip link add %s arp off type bridge
		ip link set uplink master %[1]s up
		ip link set %[1]s up`, bridgeName))
}

// isRunning reports whether the QEMU process of the guest exists. It does not ask libvirt.
func (g *guest) isRunning(t *testing.T) bool {
	t.Helper()
	return g.hypervisor.HasQEMUProcess(t, g.uuid)
}

// requireAlive ends the test if the guest is off or has crashed. The guest's kernel panics when
// Patroni exits.
func (g *guest) requireAlive(t *testing.T) {
	t.Helper()
	console, _ := os.ReadFile(g.console) // The file may not exist yet.
	if !g.isRunning(t) || strings.Contains(string(console), "Kernel panic") {
		t.Fatalf("the guest has stopped:\n%s", console)
	}
}
