package libvirtlab

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

const (
	sectorSize = 512
	// writeInterval is the time between two writes of a counter guest: two ticks of the PC's timer.
	writeInterval = 110 * time.Millisecond
)

// counterProgram is the boot sector of a counter guest. It keeps writing the second sector of the
// disk, which starts with a 32-bit counter and a 32-bit number that differs at each boot.
var counterProgram = []byte{
	0xfa,       // cli
	0x31, 0xc0, // xor ax, ax
	0x8e, 0xd8, // mov ds, ax
	0x8e, 0xc0, // mov es, ax
	0x8e, 0xd0, // mov ss, ax
	0xbc, 0x00, 0x7c, // mov sp, 0x7c00
	0xfb,       // sti
	0x0f, 0x31, // rdtsc
	0x66, 0xa3, 0x04, 0x7e, // mov [0x7e04], eax
	0xf4, 0xf4, // loop: hlt; hlt
	0x66, 0xff, 0x06, 0x00, 0x7e, // inc dword [0x7e00]
	0xb8, 0x01, 0x03, // mov ax, 0x0301 (write one sector)
	0xb9, 0x02, 0x00, // mov cx, 2 (the second sector)
	0xba, 0x80, 0x00, // mov dx, 0x80 (the first disk)
	0xbb, 0x00, 0x7e, // mov bx, 0x7e00
	0xcd, 0x13, // int 0x13
	0xeb, 0xe9, // jmp loop
}

const counterXML = `<domain type='qemu'>
  <name>%s</name>
  <uuid>%s</uuid>
  <memory unit='MiB'>16</memory>
  <os><type arch='x86_64' machine='pc'>hvm</type></os>
  <devices>
    <controller type='usb' model='none'/>
    <memballoon model='none'/>
    <disk type='file'>
      <driver name='qemu' type='raw'/>
      <source file='%s'/>
      <target dev='hda' bus='ide'/>
    </disk>
    %s
  </devices>
</domain>`

// Guest is a VM without an operating system that keeps writing a counter to its disk.
type Guest struct {
	Name, UUID string
	// XML is the definition of the guest, for [Hypervisor.Define].
	XML string

	cluster *Cluster
	disk    string
}

// NewUUID returns a random UUID.
func NewUUID() string {
	var u [16]byte
	_, _ = rand.Read(u[:]) // crypto/rand.Read never fails.
	return fmt.Sprintf("%x-%x-%x-%x-%x", u[:4], u[4:6], u[6:8], u[8:10], u[10:])
}

// NewGuest creates the disk and the definition of a guest, which no hypervisor knows yet. devicesXML
// holds further devices, such as a network interface.
func (c *Cluster) NewGuest(t testing.TB, name, devicesXML string) *Guest {
	t.Helper()
	g := &Guest{Name: name, UUID: NewUUID(), cluster: c}
	g.disk = filepath.Join(c.Dir, g.UUID+".img")
	g.XML = fmt.Sprintf(counterXML, name, g.UUID, g.disk, devicesXML)
	disk := make([]byte, 1<<20)
	copy(disk, counterProgram)
	copy(disk[sectorSize-2:], []byte{0x55, 0xaa})
	must.NoError(t, os.WriteFile(g.disk, disk, 0o644))
	return g
}

// StartGuest creates a guest as [Cluster.NewGuest] does, starts it on the hypervisor, and waits
// until it writes.
func (h *Hypervisor) StartGuest(t testing.TB, name, devicesXML string) *Guest {
	t.Helper()
	g := h.cluster.NewGuest(t, name, devicesXML)
	h.Define(t, g.XML)
	h.Virsh(t, "start", name)
	g.WaitForWrite(t)
	return g
}

// Counter returns the number that the guest has written last.
func (g *Guest) Counter(t testing.TB) uint32 {
	t.Helper()
	return g.readNumber(t, sectorSize)
}

// BootID returns a number that changes when the guest boots, but not when it resumes or migrates.
func (g *Guest) BootID(t testing.TB) uint32 {
	t.Helper()
	return g.readNumber(t, sectorSize+4)
}

func (g *Guest) readNumber(t testing.TB, offset int64) uint32 {
	t.Helper()
	disk := must.Get(os.Open(g.disk))(t)
	defer disk.Close()
	var number [4]byte
	must.Get(disk.ReadAt(number[:], offset))(t)
	return binary.LittleEndian.Uint32(number[:])
}

// WaitForWrite waits until the guest writes to its disk again.
func (g *Guest) WaitForWrite(t testing.TB) {
	t.Helper()
	before := g.Counter(t)
	lab.WaitFor(t, lab.DefaultTimeout, "a write of "+g.Name, func() bool { return g.Counter(t) != before })
}

// ExpectStopped fails the test if the guest writes to its disk from now on. It also fails if the
// guest has a QEMU process, because a paused or slow guest could write later.
func (g *Guest) ExpectStopped(t testing.TB) {
	t.Helper()
	before := g.Counter(t)
	for _, h := range g.cluster.Hypervisors {
		if h.HasQEMUProcess(t, g.UUID) {
			t.Errorf("the guest %s still has a QEMU process on %s", g.Name, h.Name())
		}
	}
	lab.Sleep(t, 5*writeInterval)
	if after := g.Counter(t); after != before {
		t.Errorf("the guest %s still writes: its counter went from %d to %d", g.Name, before, after)
	}
}
