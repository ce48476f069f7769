package image

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// newEFIProgram returns a 64-bit EFI program with one section, followed by symbols.
func newEFIProgram() []byte {
	b := make([]byte, 1024+512, 1024+512+64)
	le := binary.LittleEndian
	copy(b, "MZ")
	le.PutUint32(b[0x3c:], 64)
	copy(b[64:], "PE\x00\x00\x64\x86\x01\x00")
	le.PutUint16(b[64+20:], 240) // size of the optional header
	opt := b[64+24:]
	le.PutUint16(opt, 0x20b)
	le.PutUint32(opt[32:], 4096) // alignment in memory
	le.PutUint32(opt[36:], 512)  // alignment in the file
	le.PutUint32(opt[60:], 1024) // size of the headers
	le.PutUint32(opt[108:], 16)
	section := opt[240:]
	copy(section, ".text")
	for at, n := range map[int]uint32{8: 100, 12: 4096, 16: 512, 20: 1024} {
		le.PutUint32(section[at:], n)
	}
	copy(b[1024:], "code")
	return append(b, "symbols"...)
}

// TestUKI reads the sections back, and checks that they are aligned and do not overlap.
func TestUKI(t *testing.T) {
	parts := []Section{
		{".osrel", []byte("ID=quorate")},
		{".initrd", bytes.Repeat([]byte{7}, 5000)},
		{".linux", []byte("kernel")},
	}
	raw := must.Get(UKI(newEFIProgram(), parts))(t)
	f := must.Get(pe.NewFile(bytes.NewReader(raw)))(t)
	free := uint32(4096)
	for i, s := range f.Sections {
		if s.VirtualAddress < free || s.VirtualAddress%4096 != 0 || s.Offset%512 != 0 {
			t.Errorf("section %s is at %#x of the memory and %#x of the file", s.Name, s.VirtualAddress, s.Offset)
		}
		free = s.VirtualAddress + s.VirtualSize
		data := must.Get(s.Data())(t)
		if i > 0 && !bytes.Equal(data[:s.VirtualSize], parts[i-1].Data) {
			t.Errorf("section %s holds something else", s.Name)
		}
	}
	if size := f.OptionalHeader.(*pe.OptionalHeader64).SizeOfImage; len(f.Sections) != 4 || size < free {
		t.Errorf("%d sections, size %#x, used %#x", len(f.Sections), size, free)
	}
	if _, err := UKI(newEFIProgram(), make([]Section, 30)); err == nil {
		t.Error("30 sections fit into a header of one KB")
	}
}

// TestInitramfs unpacks the archive as the kernel does.
func TestInitramfs(t *testing.T) {
	files := []File{{"/init", 0o755, []byte("program")}, {"/lib/modules/a.ko", 0o644, []byte("12345")}}
	root := &Initramfs{Files: files, Dirs: []string{"/proc"}, Links: map[string]string{"/etc/quorate": "/data/quorate"}}
	raw := must.Get(root.Bytes())(t)
	got := map[string]string{}
	for at := 0; ; {
		var mode, size, length int
		if _, err := fmt.Sscanf(string(raw[at+14:at+22]), "%x", &mode); err != nil || string(raw[at:at+6]) != "070701" {
			t.Fatalf("no header at %d: %v", at, err)
		}
		_, _ = fmt.Sscanf(string(raw[at+54:at+62]), "%x", &size)
		_, _ = fmt.Sscanf(string(raw[at+94:at+102]), "%x", &length)
		name := string(raw[at+110 : at+110+length-1])
		if name == "TRAILER!!!" {
			break
		}
		at = (at + 110 + length + 3) &^ 3
		got[name] = fmt.Sprintf("%o %s", mode, raw[at:at+size])
		at = (at + size + 3) &^ 3
	}
	want := map[string]string{
		"init": "100755 program", "lib": "40755 ", "lib/modules": "40755 ", "lib/modules/a.ko": "100644 12345",
		"proc": "40755 ", "etc": "40755 ", "etc/quorate": "120777 /data/quorate",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v\nwant %v", got, want)
	}
	files[0], files[1] = files[1], files[0]
	if again, _ := root.Bytes(); !bytes.Equal(again, raw) {
		t.Error("the order of the files changes the archive")
	}
}

// memoryDisk is a disk in memory.
type memoryDisk []byte

func (a memoryDisk) WriteAt(p []byte, at int64) (int, error) { return copy(a[at:], p), nil }

func TestPartitionTable(t *testing.T) {
	const sectors = 2048
	disk := make(memoryDisk, sectors*SectorSize)
	parts := []Partition{
		{TypeESP, GUIDFromName("a"), "quorate-boot", 64, 127},
		{TypeLinux, GUIDFromName("b"), "quorate-data", 128, 1023},
	}
	must.NoError(t, WriteGPT(disk, sectors, GUIDFromName("disk"), parts))
	le := binary.LittleEndian
	for at, other := range map[uint64]uint64{1: sectors - 1, sectors - 1: 1} {
		h := bytes.Clone(disk[at*SectorSize:][:92])
		sum := le.Uint32(h[16:])
		le.PutUint32(h[16:], 0)
		table := disk[le.Uint64(h[72:])*SectorSize:][:128*128]
		hasValidChecksums := crc32.ChecksumIEEE(h) == sum && crc32.ChecksumIEEE(table) == le.Uint32(h[88:])
		hasValidLocations := le.Uint64(h[24:]) == at && le.Uint64(h[32:]) == other
		if string(h[:8]) != "EFI PART" || !hasValidChecksums || !hasValidLocations {
			t.Errorf("the header in sector %d is damaged", at)
		}
		if le.Uint64(table[128+32:]) != 128 || !bytes.Contains(table, []byte("q\x00u\x00o\x00")) {
			t.Errorf("the table of the header in sector %d has other partitions", at)
		}
	}
	if got := TypeESP.String(); got != "c12a7328-f81f-11d2-ba4b-00a0c93ec93b" {
		t.Errorf("type of the ESP = %s", got)
	}
	parts[1].FirstSector = 100
	if WriteGPT(disk, sectors, GUID{}, parts) == nil {
		t.Error("overlapping partitions were accepted, want an error")
	}
}

// newModuleELF returns an ELF file that contains only a .modinfo section with the given text, and
// type information for debuggers.
func newModuleELF(info string) []byte {
	names := "\x00.modinfo\x00.shstrtab\x00.BTF\x00"
	b := make([]byte, 64+4*64)
	le := binary.LittleEndian
	copy(b, "\x7fELF\x02\x01\x01")
	le.PutUint16(b[16:], 1)
	le.PutUint16(b[18:], 62)
	le.PutUint32(b[20:], 1)
	le.PutUint64(b[40:], 64)
	for at, n := range map[int]uint16{52: 64, 58: 64, 60: 4, 62: 2} {
		le.PutUint16(b[at:], n)
	}
	for i, s := range []struct {
		name, kind uint32
		data       string
	}{{1, 1, info}, {10, 3, names}, {20, 1, "types"}} {
		h := b[64+(i+1)*64:]
		le.PutUint32(h, s.name)
		le.PutUint32(h[4:], s.kind)
		le.PutUint64(h[24:], uint64(len(b)))
		le.PutUint64(h[32:], uint64(len(s.data)))
		b = append(b, s.data...)
	}
	return b
}

// TestModules checks that CollectModules returns the requested drivers and their dependencies, and
// no others.
func TestModules(t *testing.T) {
	dir := t.TempDir()
	for name, info := range map[string]string{
		"virtio-net":   "alias=virtio:d00000001v*\x00depends=net_failover\x00",
		"net_failover": "depends=failover\x00",
		"failover":     "depends=\x00",
		"ext4":         "softdep=pre: crc32c\x00depends=jbd2,built_in\x00alias=fs-ext4\x00",
		"jbd2":         "depends=\x00",
		"other":        "depends=\x00",
	} {
		must.WriteFile(t, filepath.Join(dir, name+".ko"), newModuleELF(info))
	}
	files, missing, err := CollectModules(dir, []string{"ext4", "virtio_net", "nvme"})
	if err != nil || !reflect.DeepEqual(missing, []string{"nvme"}) {
		t.Fatalf("missing = %v, %v", missing, err)
	}
	index := string(files[len(files)-1].Data)
	want := "module ext4 jbd2\nmodule failover\nmodule jbd2\nmodule net_failover failover\n" +
		"module virtio_net net_failover\nalias virtio:d00000001v* virtio_net\n"
	if index != want || len(files) != 6 || strings.Contains(index, "other") {
		t.Errorf("%d files, index:\n%s", len(files), index)
	}
}
