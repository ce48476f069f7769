package image

import (
	"encoding/binary"
	"fmt"
	"io"
)

// Types of partitions in a master boot record.
const (
	mbrFAT   = 0x0c // FAT32, found by sector numbers
	mbrLinux = 0x83
)

// WriteMBR writes a partition table of the old kind: four partitions at most, known
// by their numbers. Their names and identifiers have no place in it.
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
			return fmt.Errorf("image: partition %s starts before the end of what precedes it on the disk", p.Name)
		case p.LastSector < p.FirstSector || p.LastSector > 0xffffffff:
			return fmt.Errorf("image: sectors %d to %d of partition %s are not a valid range in an MBR", p.FirstSector, p.LastSector, p.Name)
		}
		next = p.LastSector + 1
		e := table[446+16*i:]
		// Cylinders and heads of long ago, as everybody says that they do not matter.
		copy(e, []byte{0, 0xfe, 0xff, 0xff, kinds[i], 0xfe, 0xff, 0xff})
		le.PutUint32(e[8:], uint32(p.FirstSector))
		le.PutUint32(e[12:], uint32(p.LastSector-p.FirstSector+1))
	}
	table[510], table[511] = 0x55, 0xaa
	_, err := disk.WriteAt(table, 0)
	return err
}
