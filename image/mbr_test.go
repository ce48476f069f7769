package image

import "testing"

func TestWriteMBR(t *testing.T) {
	disk := make(memoryDisk, SectorSize)
	good := []Partition{{FirstSector: 8, LastSector: 15}, {FirstSector: 16, LastSector: 31}}
	if err := WriteMBR(disk, 7, []byte{mbrFAT, mbrLinux}, good); err != nil || disk[510] != 0x55 {
		t.Error(err)
	}
	if WriteMBR(disk, 7, []byte{mbrFAT, mbrLinux}, []Partition{good[1], good[0]}) == nil {
		t.Error("overlapping partitions were accepted, want an error")
	}
}
