//go:build integration

package image

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/test/must"
)

// createPiParts creates a directory with the layout that rpi.sh produces. Each file contains its
// own name.
func createPiParts(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range strings.Fields(
		`kernel/vmlinuz kernel/bcm2711-rpi-4-b.dtb kernel/bcm2712-rpi-5-b.dtb kernel/bcm2837-rpi-3-b.dtb
		kernel/overlays/rpi-poe.dtbo kernel/LICENSE.linux kernel/_build/upstream-url.txt
		firmware/start.elf firmware/fixup.dat firmware/start4.elf firmware/fixup4.dat firmware/bootcode.bin firmware/LICENSE.broadcom`,
	) {
		file := filepath.Join(dir, name)
		must.NoError(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must.WriteFile(t, file, name)
	}
	return dir
}

// runTool runs a program and returns its output. The test fails if the program fails.
func runTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// TestSDCardImage verifies an SD card image with tools other than those that created it, and checks
// that the system image is reproducible.
func TestSDCardImage(t *testing.T) {
	from := createPiParts(t)
	a := &Appliance{
		Arch:             "arm64",
		Version:          "v1.2.3",
		Created:          time.Unix(1_700_000_000, 0),
		CompressionLevel: 1,
		Programs:         []File{{"/init", 0o755, []byte("program")}},
		OnDemand: map[ondemand.Program][]byte{
			ondemand.VMFence: []byte("VM drivers"),
			ondemand.BGP:     []byte("BGP speaker"),
		},
	}
	system := must.Get(a.PiSystemImage(from))(t)
	c := must.Get(a.SDCard(from, system, File{Path: "/appliance.yaml", Data: []byte("name: w2\n")}))(t)
	file := filepath.Join(t.TempDir(), "card.img")
	must.NoError(t, c.Write(file))
	if r, err := update.ReadRelease(bytes.NewReader(system)); err != nil ||
		r != (update.Release{Version: "1.2.3", Arch: "arm64", Variant: "rpi"}) {
		t.Errorf("got release %+v (%v), want 1.2.3 for arm64 and rpi", r, err)
	}
	const smallest = 1_000_000_000 // A card that is sold as 1 GB has this many bytes.
	info, err := os.Stat(file)
	if err != nil || info.Size() > smallest {
		t.Errorf("%d bytes do not fit onto a small card: %v", info.Size(), err)
	}
	table, f := make([]byte, SectorSize), must.Get(os.Open(file))(t)
	defer f.Close()
	must.Get(f.Read(table))(t)
	end := uint32(1)
	for i, want := range []byte{0x0c, 0x0c, 0x0c, 0x83} {
		e := table[446+16*i:]
		first, count := binary.LittleEndian.Uint32(e[8:]), binary.LittleEndian.Uint32(e[12:])
		isPlacedCorrectly := first >= end && first%8192 == 0 && int64(first+count)*SectorSize <= info.Size()
		if e[4] != want || !isPlacedCorrectly {
			t.Errorf("partition %d: type %#x, sectors %d+%d", i+1, e[4], first, count)
		}
		end = first + count
	}
	read := func(megas, name string) string { return runTool(t, "mtype", "-i", file+"@@"+megas+"M", "::"+name) }
	if got := read("4", "appliance.yaml"); got != "name: w2\n" {
		t.Errorf("settings: %q", got)
	}
	if got := read("4", "autoboot.txt"); !strings.Contains(got, "[all]\ntryboot_a_b=1\nboot_partition=2\n") ||
		len(got) > 512 {
		t.Errorf("autoboot.txt: %q", got)
	}
	for _, line := range strings.Split(read("68", "config.txt"), "\n") {
		if len(line) > 98 {
			t.Errorf("the firmware does not read the whole line %q", line)
		}
	}
	got := read("68", "overlays/rpi-poe.dtbo") + read("68", "licences/linux/LICENSE.linux")
	if got != "kernel/overlays/rpi-poe.dtbokernel/LICENSE.linux" {
		t.Errorf("files: %q", got)
	}
	for program, content := range a.OnDemand {
		compressed := strings.NewReader(read("68", program.PiPath()))
		must.NoError(t, ondemand.Unpack(io.Discard, compressed, ondemand.Checksum(content)))
	}
	part := filepath.Join(t.TempDir(), "system")
	must.WriteFile(t, part, system)
	runTool(t, "fsck.vfat", "-n", part)

	time.Sleep(2 * time.Second) // FAT timestamps have a resolution of two seconds.
	if again, err := a.PiSystemImage(from); err != nil || !bytes.Equal(again, system) {
		t.Errorf("the second time it has other bytes, %v", err)
	}
}
