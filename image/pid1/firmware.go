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

// The firmware starts the entries of its list one after the other until one does not
// come back. systemd-boot comes back if it cannot load a version, with one try less.
// So with one entry more than a version has tries, a file that is damaged costs
// seconds; with one entry the machine would stop in the menu of its firmware.
const (
	firstEntry = 0x0100
	entries    = 4

	variables = "/sys/firmware/efi/efivars/"
	global    = "-8be4df61-93ca-11d2-aa0d-00e098032b8c" // of the UEFI specification
)

// loaders are where a firmware looks on a disk that it does not know.
var loaders = map[string]string{"amd64": `\EFI\BOOT\BOOTX64.EFI`, "arm64": `\EFI\BOOT\BOOTAA64.EFI`}

// listInFirmware puts the boot loader into the firmware's list several times, before
// all else. It writes only what is not there: that memory wears, too.
func listInFirmware(device string) error {
	if !there(variables) || device == "" {
		return nil // no UEFI
	}
	if !there(variables + "BootOrder" + global) {
		return nil // its variables are not there, or cannot be kept
	}
	place, err := findPlace(device)
	if err != nil {
		return err
	}
	option := place.option("Quorate", loaders[runtime.GOARCH])
	var order []byte
	for n := range entries {
		if err := setVariable(fmt.Sprintf("Boot%04X", firstEntry+n), option); err != nil {
			return err
		}
		order = binary.LittleEndian.AppendUint16(order, uint16(firstEntry+n))
	}
	raw, err := os.ReadFile(variables + "BootOrder" + global)
	if err != nil || len(raw) < 4 {
		return errors.Join(errors.New("cannot read the UEFI variable BootOrder"), err)
	}
	return setVariable("BootOrder", mergeOrder(order, raw[4:]))
}

// mergeOrder puts ours before the entries that are there.
func mergeOrder(ours, there []byte) []byte {
	out := slices.Clone(ours)
	for pair := range slices.Chunk(there, 2) {
		if n := int(pair[0]) | int(pair[len(pair)-1])<<8; n < firstEntry || n >= firstEntry+entries {
			out = append(out, pair...)
		}
	}
	return out
}

// setVariable writes a variable that stays, and that the firmware sees.
func setVariable(name string, value []byte) error {
	const attributes = 7 // non-volatile, boot services, run time
	value = append([]byte{attributes, 0, 0, 0}, value...)
	file := variables + name + global
	if have, err := os.ReadFile(file); err == nil && bytes.Equal(have, value) {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(value) // whole, or not at all
	return errors.Join(err, f.Close())
}

// place is where a partition is, as a firmware finds it.
type place struct {
	number      uint32
	start, size uint64
	id          [16]byte
}

func findPlace(device string) (place, error) {
	class := "/sys/class/block/" + filepath.Base(device)
	number := func(name string) uint64 {
		raw, _ := os.ReadFile(filepath.Join(class, name))                 // then it is 0
		n, _ := strconv.ParseUint(strings.TrimSpace(string(raw)), 10, 64) // the kernel writes numbers
		return n
	}
	p := place{number: uint32(number("partition")), start: number("start"), size: number("size")}
	real, err := filepath.EvalSymlinks(class)
	if err != nil || p.number == 0 {
		return p, errors.Join(fmt.Errorf("%s is not a partition", device), err)
	}
	disk, err := os.Open("/dev/" + filepath.Base(filepath.Dir(real)))
	if err != nil {
		return p, err
	}
	defer disk.Close()
	p.id, err = partitionID(disk, int(p.number))
	return p, err
}

// partitionID reads the identifier of a partition, UEFI specification 2.10, section 5.3.
func partitionID(disk io.ReaderAt, number int) (id [16]byte, err error) {
	const sector, atTable, atSize, atID = 512, 72, 84, 16
	header := make([]byte, 92)
	if _, err := disk.ReadAt(header, sector); err != nil || string(header[:8]) != "EFI PART" {
		return id, errors.Join(errors.New("the disk has no GPT partition table"), err)
	}
	table := int64(binary.LittleEndian.Uint64(header[atTable:])) * sector
	size := int64(binary.LittleEndian.Uint32(header[atSize:]))
	_, err = disk.ReadAt(id[:], table+int64(number-1)*size+atID)
	return id, err
}

// option is an EFI_LOAD_OPTION: UEFI specification 2.10, sections 3.1.3, 10.3.5.1 and
// 10.3.5.4.
func (p place) option(title, file string) []byte {
	le := binary.LittleEndian
	text := func(s string) []byte {
		var out []byte
		for _, c := range append(utf16.Encode([]rune(s)), 0) {
			out = le.AppendUint16(out, c)
		}
		return out
	}
	path := []byte{4, 1, 42, 0} // a partition of a disk
	path = le.AppendUint32(path, p.number)
	path = le.AppendUint64(path, p.start)
	path = le.AppendUint64(path, p.size)
	path = append(path, p.id[:]...)
	path = append(path, 2, 2) // GPT, known by its identifier
	name := text(file)
	path = append(path, 4, 4) // a file
	path = le.AppendUint16(path, uint16(4+len(name)))
	path = append(path, name...)
	path = append(path, 0x7f, 0xff, 4, 0) // the end

	out := []byte{1, 0, 0, 0} // active
	out = le.AppendUint16(out, uint16(len(path)))
	return append(append(out, text(title)...), path...)
}
