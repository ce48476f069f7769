//go:build linux

package pid1

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
)

// The firmware tries its boot entries in order, until one does not return. If systemd-boot cannot
// load a version, it uses up one of that version's boot attempts and returns to the firmware. The
// appliance therefore registers one more entry than a version has attempts, so that a damaged file
// only costs a few seconds. With a single entry, the machine would stop in the firmware menu.
const (
	firstBootEntry = 0x0100
	bootEntryCount = 4

	efiVariablesDir = "/sys/firmware/efi/efivars/"
	// This is EFI_GLOBAL_VARIABLE in the UEFI specification.
	efiGlobalSuffix = "-8be4df61-93ca-11d2-aa0d-00e098032b8c"
)

// defaultLoaderPaths holds, for each architecture, the path at which the firmware looks for a boot
// loader on an unknown disk.
var defaultLoaderPaths = map[string]string{"amd64": `\EFI\BOOT\BOOTX64.EFI`, "arm64": `\EFI\BOOT\BOOTAA64.EFI`}

// registerBootEntries creates bootEntryCount UEFI boot entries for the boot loader on the given
// partition, and puts them first in the boot order. It writes only variables that differ, because
// the firmware's flash memory wears out too.
func registerBootEntries(device string) error {
	if !fileExists(efiVariablesDir) || device == "" {
		return nil // The machine has no UEFI, or no boot partition.
	}
	if !fileExists(efiVariablesDir + "BootOrder" + efiGlobalSuffix) {
		return nil // The firmware has no variables, or cannot store them.
	}
	location, err := locatePartition(device)
	if err != nil {
		return err
	}
	option := location.encodeLoadOption("Quorate", defaultLoaderPaths[runtime.GOARCH])
	var bootOrder []byte
	for n := range bootEntryCount {
		if err := setEFIVariable(fmt.Sprintf("Boot%04X", firstBootEntry+n), option); err != nil {
			return err
		}
		bootOrder = binary.LittleEndian.AppendUint16(bootOrder, uint16(firstBootEntry+n))
	}
	raw, err := os.ReadFile(efiVariablesDir + "BootOrder" + efiGlobalSuffix)
	if err != nil || len(raw) < 4 {
		return errors.Join(errors.New("cannot read the UEFI variable BootOrder"), err)
	}
	return setEFIVariable("BootOrder", mergeBootOrder(bootOrder, raw[4:]))
}

// mergeBootOrder returns a BootOrder value, a list of little-endian 16-bit entry numbers, that has
// our entries first and then the other existing entries.
func mergeBootOrder(ours, existing []byte) []byte {
	out := slices.Clone(ours)
	for pair := range slices.Chunk(existing, 2) {
		entry := int(pair[0]) | int(pair[len(pair)-1])<<8
		if entry < firstBootEntry || entry >= firstBootEntry+bootEntryCount {
			out = append(out, pair...)
		}
	}
	return out
}

// setEFIVariable writes a non-volatile global UEFI variable, unless it already has that value.
func setEFIVariable(name string, value []byte) error {
	const attributes = 7 // The bits are non-volatile, boot service access and runtime access.
	value = append([]byte{attributes, 0, 0, 0}, value...)
	file := efiVariablesDir + name + efiGlobalSuffix
	if have, err := os.ReadFile(file); err == nil && bytes.Equal(have, value) {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(value) // A single write sets the variable atomically.
	return errors.Join(err, f.Close())
}

// partitionLocation identifies a GPT partition to the firmware. The start and the size are in
// sectors.
type partitionLocation struct {
	number      uint32
	start, size uint64
	id          [16]byte
}

// locatePartition reads the location of a partition device from sysfs, and its GUID from the
// partition table.
func locatePartition(device string) (partitionLocation, error) {
	class := "/sys/class/block/" + filepath.Base(device)
	number := func(name string) uint64 {
		raw, _ := os.ReadFile(filepath.Join(class, name))                 // A missing file gives 0.
		n, _ := strconv.ParseUint(strings.TrimSpace(string(raw)), 10, 64) // The kernel writes valid numbers.
		return n
	}
	p := partitionLocation{number: uint32(number("partition")), start: number("start"), size: number("size")}
	resolved, err := filepath.EvalSymlinks(class)
	if err != nil || p.number == 0 {
		return p, errors.Join(fmt.Errorf("%s is not a partition", device), err)
	}
	disk, err := os.Open("/dev/" + filepath.Base(filepath.Dir(resolved)))
	if err != nil {
		return p, err
	}
	defer disk.Close()
	p.id, err = partitionID(disk, int(p.number))
	return p, err
}

// partitionID reads the unique GUID of a partition from the GPT (UEFI specification 2.10, section
// 5.3). Partition numbers start at 1.
func partitionID(disk io.ReaderAt, number int) (id [16]byte, err error) {
	const (
		sector  = 512
		atTable = 72 // The header has the first sector of the entry table at this offset.
		atSize  = 84 // The header has the size of an entry at this offset.
		atID    = 16 // An entry has the GUID of the partition at this offset.
	)
	header := make([]byte, 92)
	if _, err := disk.ReadAt(header, sector); err != nil || string(header[:8]) != "EFI PART" {
		return id, errors.Join(errors.New("the disk has no GPT partition table"), err)
	}
	table := int64(binary.LittleEndian.Uint64(header[atTable:])) * sector
	size := int64(binary.LittleEndian.Uint32(header[atSize:]))
	_, err = disk.ReadAt(id[:], table+int64(number-1)*size+atID)
	return id, err
}

// encodeLoadOption returns a boot entry (EFI_LOAD_OPTION) that starts a file on this partition. See
// the UEFI specification 2.10, sections 3.1.3, 10.3.5.1 and 10.3.5.4.
func (p partitionLocation) encodeLoadOption(title, file string) []byte {
	le := binary.LittleEndian
	encodeUTF16 := func(s string) []byte {
		var out []byte
		for _, c := range append(utf16.Encode([]rune(s)), 0) {
			out = le.AppendUint16(out, c)
		}
		return out
	}
	path := []byte{4, 1, 42, 0} // This is the header of a hard drive node.
	path = le.AppendUint32(path, p.number)
	path = le.AppendUint64(path, p.start)
	path = le.AppendUint64(path, p.size)
	path = append(path, p.id[:]...)
	path = append(path, 2, 2) // The partition is in a GPT, and is identified by its GUID.
	name := encodeUTF16(file)
	path = append(path, 4, 4) // This is the header of a file path node.
	path = le.AppendUint16(path, uint16(4+len(name)))
	path = append(path, name...)
	path = append(path, 0x7f, 0xff, 4, 0) // This node ends the device path.

	out := []byte{1, 0, 0, 0} // The attributes mark the entry as active.
	out = le.AppendUint16(out, uint16(len(path)))
	return append(append(out, encodeUTF16(title)...), path...)
}
