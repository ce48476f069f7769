package image

import (
	"encoding/binary"
	"fmt"
	"io"
)

// These are partition types in a master boot record.
const (
	mbrFAT   = 0x0c // This is FAT32 with logical block addressing.
	mbrLinux = 0x83
)

// WriteMBR writes a master boot record with the disk identifier id and at most four partitions.
// kinds holds the type of each partition. An MBR identifies partitions only by number, so their
// names and GUIDs are not stored. It returns an error if the partitions are not in ascending order
// or overlap.
func WriteMBR(disk io.WriterAt, id uint32, kinds []byte, parts []Partition) error {
	table := make([]byte, SectorSize)
	le := binary.LittleEndian
	le.PutUint32(table[440:], id)
	next := uint64(1)
	for i, p := range parts {
		switch {
		case i == 4:
			return fmt.Errorf("image: cannot add partition %s, because an MBR holds only four partitions", p.Name)
		case p.FirstSector < next:
			return fmt.Errorf("image: partition %q overlaps the previous partition or the partition table", p.Name)
		case p.LastSector < p.FirstSector || p.LastSector > 0xffffffff:
			return fmt.Errorf("image: sectors %d to %d of partition %q are not a valid range in an MBR",
				p.FirstSector, p.LastSector, p.Name)
		}
		next = p.LastSector + 1
		entry := table[446+16*i:]
		// The obsolete cylinder, head and sector fields get the conventional value that marks them
		// as unused.
		copy(entry, []byte{0, 0xfe, 0xff, 0xff, kinds[i], 0xfe, 0xff, 0xff})
		le.PutUint32(entry[8:], uint32(p.FirstSector))
		le.PutUint32(entry[12:], uint32(p.LastSector-p.FirstSector+1))
	}
	table[510], table[511] = 0x55, 0xaa
	_, err := disk.WriteAt(table, 0)
	return err
}
