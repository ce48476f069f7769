package hw

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// VMGenerationIDFile is the file in which the driver qemu_fw_cfg exposes the VM generation ID. Only
// root can read the file until root grants access. Linux's own driver for the ID, vmgenid, does not
// expose it.
const VMGenerationIDFile = "/sys/firmware/qemu_fw_cfg/by_name/etc/vmgenid_guid/raw"

// generationIDOffset is the byte offset of the ID in VMGenerationIDFile; see docs/specs/vmgenid.rst
// in QEMU.
const generationIDOffset = 40

// VMGenerationID returns the ID that the hypervisor changes when it restores or clones this virtual
// machine, or "" if there is none. The ID is formatted as in the hypervisor's configuration. Each
// call queries the hypervisor, so the new ID is visible immediately after a restore.
func (r Root) VMGenerationID() (string, error) {
	f, err := os.Open(r.path(VMGenerationIDFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	// Read only the ID and not the whole page, because the data comes through an I/O port one byte
	// at a time.
	var id [16]byte
	if _, err := f.ReadAt(id[:], generationIDOffset); err != nil {
		return "", fmt.Errorf("%s: %w", f.Name(), err)
	}
	// The first three groups of a GUID are little-endian.
	first := binary.LittleEndian.Uint32(id[:])
	second := binary.LittleEndian.Uint16(id[4:])
	third := binary.LittleEndian.Uint16(id[6:])
	return fmt.Sprintf("%08x-%04x-%04x-%x-%x", first, second, third, id[8:10], id[10:]), nil
}
