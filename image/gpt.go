package image

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"unicode/utf16"
)

// GUID is a globally unique identifier in on-disk byte order, in which the first three groups of
// its text form are little-endian.
type GUID [16]byte

// These partition types come from table 5.7 of the UEFI specification 2.10, and from the
// Discoverable Partitions Specification.
var (
	TypeESP   = GUID{0x28, 0x73, 0x2a, 0xc1, 0x1f, 0xf8, 0xd2, 0x11, 0xba, 0x4b, 0x00, 0xa0, 0xc9, 0x3e, 0xc9, 0x3b}
	TypeLinux = GUID{0xaf, 0x3d, 0xc6, 0x0f, 0x83, 0x84, 0x72, 0x47, 0x8e, 0x79, 0x3d, 0x69, 0xd8, 0x47, 0x7d, 0xe4}
)

// GUIDFromName derives a GUID from a text. The same text always gives the same GUID. Disk images
// use such GUIDs instead of random ones, so that they are reproducible.
func GUIDFromName(text string) GUID {
	sum := sha256.Sum256([]byte(text))
	g := GUID(sum[:16])
	g[7] = g[7]&0x0f | 0x80 // UUID version 8 of RFC 9562 denotes a custom algorithm.
	g[8] = g[8]&0x3f | 0x80
	return g
}

// String returns the standard text form, such as c12a7328-f81f-11d2-ba4b-00a0c93ec93b.
func (g GUID) String() string {
	le := binary.LittleEndian
	return fmt.Sprintf("%08x-%04x-%04x-%x-%x", le.Uint32(g[:]), le.Uint16(g[4:]), le.Uint16(g[6:]), g[8:10], g[10:])
}

// Partition is one entry of a partition table.
type Partition struct {
	Type, ID                GUID
	Name                    string
	FirstSector, LastSector uint64 // Both sectors belong to the partition.
}

// These sizes of a sector and of a GPT follow section 5.3 of the UEFI specification 2.10.
const (
	SectorSize   = 512
	tableEntries = 128
	entrySize    = 128
	tableSectors = tableEntries * entrySize / SectorSize
)

// WriteGPT writes a protective MBR and both copies of a GUID partition table to a disk with the
// given number of sectors. It returns an error if the partitions are not in ascending order,
// overlap, or lie outside the usable sectors.
func WriteGPT(disk io.WriterAt, sectors uint64, id GUID, parts []Partition) error {
	var entries [tableEntries * entrySize]byte
	le := binary.LittleEndian
	next := uint64(2 + tableSectors)
	for i, p := range parts {
		if p.FirstSector < next {
			return fmt.Errorf("image: partition %q overlaps the previous partition or the partition table", p.Name)
		}
		if p.LastSector < p.FirstSector || p.LastSector >= sectors-1-tableSectors {
			return fmt.Errorf("image: sectors %d to %d of partition %q are not a valid range on this disk",
				p.FirstSector, p.LastSector, p.Name)
		}
		next = p.LastSector + 1
		entry := entries[i*entrySize:]
		copy(entry, p.Type[:])
		copy(entry[16:], p.ID[:])
		le.PutUint64(entry[32:], p.FirstSector)
		le.PutUint64(entry[40:], p.LastSector)
		for j, r := range utf16.Encode([]rune(p.Name)) {
			le.PutUint16(entry[56+2*j:], r)
		}
	}
	// The header function builds the primary or the backup GPT header, including both checksums.
	header := func(ownSector, otherHeaderSector, tableSector uint64) []byte {
		h := make([]byte, SectorSize)
		copy(h, "EFI PART\x00\x00\x01\x00\x5c\x00\x00\x00") // revision 1.0, 92 bytes
		le.PutUint64(h[24:], ownSector)
		le.PutUint64(h[32:], otherHeaderSector)
		le.PutUint64(h[40:], 2+tableSectors)
		le.PutUint64(h[48:], sectors-2-tableSectors)
		copy(h[56:], id[:])
		le.PutUint64(h[72:], tableSector)
		le.PutUint32(h[80:], tableEntries)
		le.PutUint32(h[84:], entrySize)
		le.PutUint32(h[88:], crc32.ChecksumIEEE(entries[:]))
		le.PutUint32(h[16:], crc32.ChecksumIEEE(h[:92]))
		return h
	}
	// The protective MBR has a single partition of type 0xee that covers the disk from sector 1, so
	// that tools without GPT support do not treat the disk as empty.
	mbr := make([]byte, SectorSize)
	copy(mbr[446:], []byte{0, 0, 2, 0, 0xee, 0xff, 0xff, 0xff, 1, 0, 0, 0})
	le.PutUint32(mbr[458:], uint32(min(sectors-1, 0xffffffff)))
	mbr[510], mbr[511] = 0x55, 0xaa

	first := bytes.Join([][]byte{mbr, header(1, sectors-1, 2), entries[:]}, nil)
	if _, err := disk.WriteAt(first, 0); err != nil {
		return err
	}
	last := sectors - 1 - tableSectors
	_, err := disk.WriteAt(append(entries[:], header(sectors-1, 1, last)...), int64(last*SectorSize))
	return err
}
