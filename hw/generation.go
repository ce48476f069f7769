package hw

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// VMGenerationIDFile is where the driver qemu_fw_cfg shows the VM generation ID, to root only
// until root allows more. Linux's own driver for that ID, vmgenid, keeps it to itself.
const VMGenerationIDFile = "/sys/firmware/qemu_fw_cfg/by_name/etc/vmgenid_guid/raw"

// generationAt is the place of the ID in that file: docs/specs/vmgenid.rst of QEMU.
const generationAt = 40

// VMGenerationID returns the ID that the hypervisor changes when it restores or copies this
// machine, as the hypervisor's own settings spell it; "" if there is none. Each call asks
// the hypervisor, so the answer is new from the first instruction after a restore.
func (r Root) VMGenerationID() (string, error) {
	f, err := os.Open(r.path(VMGenerationIDFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer f.Close()
	var id [16]byte // not the whole page: it comes through a port, byte by byte
	if _, err := f.ReadAt(id[:], generationAt); err != nil {
		return "", fmt.Errorf("%s: %w", f.Name(), err)
	}
	le := binary.LittleEndian
	return fmt.Sprintf("%08x-%04x-%04x-%x-%x", le.Uint32(id[:]), le.Uint16(id[4:]), le.Uint16(id[6:]), id[8:10], id[10:]), nil
}
