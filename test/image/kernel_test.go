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

// TestKernelWithoutFirmware starts the kernel of an EFI file as a hypervisor does, or a
// boot loader that knows no EFI.
func TestKernelWithoutFirmware(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one")
	a := appliance(t, "v9.1.0")
	disk, _ := flashWitness(t, a)
	uki := ukiOf(t, a)
	f := must.Get(pe.NewFile(bytes.NewReader(uki)))(t)
	dir := t.TempDir()
	part := func(name string) (text, file string) {
		data := must.Get(f.Section(name).Data())(t)
		data = data[:f.Section(name).VirtualSize] // the rest fills the last block
		file = filepath.Join(dir, name)
		must.WriteFile(t, file, data)
		return string(data), file
	}
	_, kernel := part(".linux")
	_, initial := part(".initrd")
	line, _ := part(".cmdline")
	m := &vm{t: t, address: slirp, kernel: []string{"-kernel", kernel, "-initrd", initial, "-append", strings.TrimRight(line, "\x00")}}
	began := time.Now()
	m.start(disk, nil)
	votes := m.says("this witness is now the Raft leader")
	t.Logf("votes %.1f s after the kernel's start, %.1f s after power-on", votes.Seconds(), time.Since(began).Seconds())
}
