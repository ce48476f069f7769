// Package fatrepair repairs a FAT32 boot partition that lost power while a file was being written.
//
// Linux mounts such a partition without repairing it, so clusters that belong to no file are lost
// permanently. When the unfinished file is deleted, Linux finds its cluster chain broken, and makes
// the partition read-only in the middle of the next update.
//
// The package imports only the standard library.
package fatrepair

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Disk is a partition that is not mounted.
type Disk interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// These sizes, offsets and marks come from Microsoft's FAT specification of 2005. stateOffset is in
// the boot sector, where Linux sets dirtyFlag while the partition is in use. freeCountOffset is in
// the FSInfo sector, which records the free space.
const (
	sectorSize      = 512
	stateOffset     = 65
	dirtyFlag       = 1
	freeCountOffset = 488
	entrySize       = 32
	endMark         = 0x0ffffff8
	badMark         = 0x0ffffff7
)

var le = binary.LittleEndian

// filesystem holds the layout of a FAT32 file system and the results of scanning it.
type filesystem struct {
	disk        Disk
	tableOffset int64    // The first allocation table starts at this byte.
	tableCount  int64    // The allocation table has this many copies.
	tableSize   int64    // Each copy has this size in bytes.
	dataOffset  int64    // Cluster 2, the first data cluster, starts at this byte.
	clusterSize int64    // in bytes
	next        []uint32 // next holds the table entries, without the four reserved upper bits.
	// used is true for each cluster that belongs to a file or directory.
	used        []bool
	tempName    string  // Files with this short name are deleted.
	tempEntries []int64 // tempEntries holds the byte offsets of their directory entries.
}

// Repair repairs a FAT32 file system, and returns the number of bytes that it freed. It deletes the
// files with the short name tempName, such as "NEW     TMP", frees all clusters that belong to no
// file, and clears the dirty flag.
//
// Repair does not write to a file system that is clean, or that has any other kind of damage. It
// returns an error for such damage. A power loss during the repair is harmless, because the next
// call starts again. Repair scans the file system even if the dirty flag is clear, because that
// flag may have been lost as well.
func Repair(disk Disk, tempName string) (freed int64, err error) {
	boot := make([]byte, sectorSize)
	if _, err := disk.ReadAt(boot, 0); err != nil {
		return 0, err
	}
	if string(boot[82:87]) != "FAT32" || le.Uint16(boot[11:]) != sectorSize || boot[13] == 0 {
		return 0, errors.New("the partition has no FAT32 file system with 512-byte sectors")
	}
	f := &filesystem{
		disk:        disk,
		tempName:    tempName,
		tableOffset: sectorSize * int64(le.Uint16(boot[14:])),
		tableCount:  int64(boot[16]),
		tableSize:   sectorSize * int64(le.Uint32(boot[36:])),
		clusterSize: sectorSize * int64(boot[13]),
	}
	f.dataOffset = f.tableOffset + f.tableCount*f.tableSize
	size := sectorSize * int64(le.Uint32(boot[32:]))
	if err := f.readTable((size - f.dataOffset) / f.clusterSize); err != nil {
		return 0, err
	}
	rootCluster := le.Uint32(boot[44:])
	if err := f.markDirectory(rootCluster, 0); err != nil {
		return 0, err
	}
	if boot[stateOffset]&dirtyFlag == 0 && len(f.tempEntries) == 0 && !f.hasLostClusters() {
		return 0, nil
	}
	if err := f.deleteTempEntries(); err != nil {
		return 0, err
	}
	if freed, err = f.freeLostClusters(); err != nil {
		return freed, err
	}
	// Mark the free space in the FSInfo sector as unknown, so that Linux counts it again.
	unknown := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	if _, err := disk.WriteAt(unknown, sectorSize*int64(le.Uint16(boot[48:]))+freeCountOffset); err != nil {
		return freed, err
	}
	if err := disk.Sync(); err != nil {
		return freed, err
	}
	_, err = disk.WriteAt([]byte{boot[stateOffset] &^ dirtyFlag}, stateOffset)
	return freed, errors.Join(err, disk.Sync())
}

// readTable loads the first copy of the allocation table into f.next. It returns an error if the
// table is too small for the given number of data clusters, or is implausibly large.
func (f *filesystem) readTable(clusters int64) error {
	if clusters <= 0 || 4*(clusters+2) > f.tableSize || f.tableSize > 64<<20 {
		return fmt.Errorf("the file allocation table (%d bytes) does not match the number of clusters (%d)",
			f.tableSize, clusters)
	}
	raw := make([]byte, 4*(clusters+2))
	if _, err := f.disk.ReadAt(raw, f.tableOffset); err != nil {
		return err
	}
	f.next = make([]uint32, clusters+2)
	f.used = make([]bool, clusters+2)
	for i := range f.next {
		f.next[i] = le.Uint32(raw[4*i:]) & 0x0fffffff
	}
	return nil
}

// markChain marks the chain of clusters that starts at c as used, and returns the clusters. It
// returns an error if the chain is broken, loops, or shares a cluster with another file.
func (f *filesystem) markChain(c uint32) ([]uint32, error) {
	var out []uint32
	for ; c < badMark; c = f.next[c] {
		if c < 2 || int(c) >= len(f.next) || f.used[c] {
			return nil, fmt.Errorf("a file refers to FAT cluster %d, which is invalid or already in use", c)
		}
		f.used[c] = true
		out = append(out, c)
	}
	return out, nil
}

// markDirectory marks the clusters of the directory that starts at the cluster first, and of
// everything in it, as used. For files named f.tempName, it records the directory entries in
// f.tempEntries instead, so that their clusters count as lost and are freed.
func (f *filesystem) markDirectory(first uint32, depth int) error {
	clusters, err := f.markChain(first)
	if err != nil {
		return err
	}
	if depth > 16 {
		return errors.New("the directories are nested too deeply")
	}
	var longNameEntries []int64 // The entries at these offsets hold the next file's long name.
	raw := make([]byte, f.clusterSize)
	for _, c := range clusters {
		offset := f.dataOffset + int64(c-2)*f.clusterSize
		if _, err := f.disk.ReadAt(raw, offset); err != nil {
			return err
		}
		for i := int64(0); i < f.clusterSize; i += entrySize {
			entry := raw[i:][:entrySize]
			const (
				deletedMark     = 0xe5
				attrLongName    = 0x0f
				attrVolumeLabel = 0x08
				attrDirectory   = 0x10
			)
			attributes := entry[11]
			start := uint32(le.Uint16(entry[20:]))<<16 | uint32(le.Uint16(entry[26:]))
			switch {
			// This entry marks the end of the directory.
			case entry[0] == 0:
				return nil
			case entry[0] == deletedMark:
				longNameEntries = nil
				continue
			case attributes == attrLongName:
				longNameEntries = append(longNameEntries, offset+i)
				continue
			case string(entry[:11]) == f.tempName:
				f.tempEntries = append(append(f.tempEntries, longNameEntries...), offset+i)
				// A volume label, "." or "..", and an empty file have no clusters of their own.
			case attributes&attrVolumeLabel != 0 || entry[0] == '.' || start == 0:
			case attributes&attrDirectory != 0:
				err = f.markDirectory(start, depth+1)
			default:
				_, err = f.markChain(start)
			}
			if err != nil {
				return err
			}
			longNameEntries = nil
		}
	}
	return nil
}

// deleteTempEntries marks the directory entries in f.tempEntries as deleted, and syncs the disk. It
// must run before their clusters are freed, so that no entry ever refers to a free cluster.
func (f *filesystem) deleteTempEntries() error {
	for _, at := range f.tempEntries {
		if _, err := f.disk.WriteAt([]byte{0xe5}, at); err != nil {
			return err
		}
	}
	return f.disk.Sync()
}

// isLostCluster reports whether a cluster is allocated but belongs to no file.
func (f *filesystem) isLostCluster(c int64) bool {
	isAllocated := f.next[c] != 0 && f.next[c] != badMark
	return c >= 2 && isAllocated && !f.used[c]
}

func (f *filesystem) hasLostClusters() bool {
	for c := range f.next {
		if f.isLostCluster(int64(c)) {
			return true
		}
	}
	return false
}

// freeLostClusters frees the lost clusters in all copies of the allocation table, and returns their
// total size in bytes. It rewrites only the table sectors that change, and preserves the four
// reserved upper bits of each entry.
func (f *filesystem) freeLostClusters() (int64, error) {
	freed := int64(0)
	raw := make([]byte, sectorSize)
	for first := int64(0); first < int64(len(f.next)); first += sectorSize / 4 {
		var lost []int64
		for c := first; c < min(first+sectorSize/4, int64(len(f.next))); c++ {
			if f.isLostCluster(c) {
				lost = append(lost, c-first)
			}
		}
		for tableIndex := range f.tableCount {
			offset := f.tableOffset + tableIndex*f.tableSize + 4*first
			if len(lost) == 0 {
				break
			}
			if _, err := f.disk.ReadAt(raw, offset); err != nil {
				return freed, err
			}
			for _, i := range lost {
				le.PutUint32(raw[4*i:], le.Uint32(raw[4*i:])&^0x0fffffff)
			}
			if _, err := f.disk.WriteAt(raw, offset); err != nil {
				return freed, err
			}
		}
		freed += int64(len(lost)) * f.clusterSize
	}
	return freed, nil
}
