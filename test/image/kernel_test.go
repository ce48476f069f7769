//go:build integration

package image

import (
	"bytes"
	"debug/pe"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// TestKernelWithoutFirmware extracts the kernel from the EFI file and boots it directly, as a
// hypervisor or a boot loader without EFI support does.
func TestKernelWithoutFirmware(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one")
	a := newAppliance(t, "v9.1.0")
	disk, _ := flashWitness(t, a)
	uki := buildUKI(t, a)
	f := must.Get(pe.NewFile(bytes.NewReader(uki)))(t)
	dir := t.TempDir()
	extractSection := func(name string) (text, file string) {
		data := must.Get(f.Section(name).Data())(t)
		data = data[:f.Section(name).VirtualSize] // The rest is padding.
		file = filepath.Join(dir, name)
		must.WriteFile(t, file, data)
		return string(data), file
	}
	_, kernel := extractSection(".linux")
	_, initrd := extractSection(".initrd")
	cmdline, _ := extractSection(".cmdline")
	m := &vm{
		t:             t,
		address:       guestIP,
		kernelOptions: []string{"-kernel", kernel, "-initrd", initrd, "-append", strings.TrimRight(cmdline, "\x00")},
	}
	began := time.Now()
	m.startWithUserNetwork(disk, nil)
	timeToLeader := m.waitForConsole("this witness is now the Raft leader")
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on",
		timeToLeader.Seconds(), time.Since(began).Seconds())
}
