// Package fatrepair puts a boot partition in order on which a file was being written when
// the power was cut. Linux takes such a partition as it is: what belongs to no file is
// lost for good, and when the unfinished file is removed it finds the chain of its
// clusters broken, and makes the partition read-only in the middle of the next update.
//
// It imports nothing but the standard library.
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

// Places in the boot sector and in the one with the free space, Microsoft's FAT
// specification of 2005; Linux keeps in "state" whether the partition is in use.
const (
	sector    = 512
	atState   = 65
	dirty     = 1
	atFree    = 488
	entrySize = 32
	endMark   = 0x0ffffff8
	badMark   = 0x0ffffff7
)

var le = binary.LittleEndian

type fat struct {
	disk    Disk
	table   int64    // first one, in bytes
	tables  int64    // how many copies
	length  int64    // of each, in bytes
	data    int64    // where cluster 2 is
	cluster int64    // bytes
	next    []uint32 // without the four upper bits, which are not ours
	used    []bool
	scrap   string  // short name of files that are dropped
	drop    []int64 // places of their entries
}

// Repair mends a file system FAT32: it drops files with a short name such as "NEW     TMP",
// and frees what belongs to no file. It returns how many bytes were freed. One that is
// in order, or has another fault, is not written to. A power cut meanwhile does no harm:
// it begins anew. That the file system was in use is no sign to go by, since this mark
// may have been lost as well.
func Repair(disk Disk, scrap string) (freed int64, err error) {
	boot := make([]byte, sector)
	if _, err := disk.ReadAt(boot, 0); err != nil {
		return 0, err
	}
	if string(boot[82:87]) != "FAT32" || le.Uint16(boot[11:]) != sector || boot[13] == 0 {
		return 0, errors.New("the partition has no FAT32 file system with 512-byte sectors")
	}
	f := &fat{
		disk: disk, scrap: scrap, table: sector * int64(le.Uint16(boot[14:])), tables: int64(boot[16]),
		length: sector * int64(le.Uint32(boot[36:])), cluster: sector * int64(boot[13]),
	}
	f.data = f.table + f.tables*f.length
	size := sector * int64(le.Uint32(boot[32:]))
	if err := f.read((size - f.data) / f.cluster); err != nil {
		return 0, err
	}
	if err := f.walk(le.Uint32(boot[44:]), 0); err != nil {
		return 0, err
	}
	if boot[atState]&dirty == 0 && len(f.drop) == 0 && !f.wastes() {
		return 0, nil
	}
	if err := f.dropScrap(); err != nil {
		return 0, err
	}
	if freed, err = f.free(); err != nil {
		return freed, err
	}
	unknown := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff} // Linux counts what is free
	if _, err := disk.WriteAt(unknown, sector*int64(le.Uint16(boot[48:]))+atFree); err != nil {
		return freed, err
	}
	if err := disk.Sync(); err != nil {
		return freed, err
	}
	_, err = disk.WriteAt([]byte{boot[atState] &^ dirty}, atState)
	return freed, errors.Join(err, disk.Sync())
}

func (f *fat) read(clusters int64) error {
	if clusters <= 0 || 4*(clusters+2) > f.length || f.length > 64<<20 {
		return fmt.Errorf("the file allocation table (%d bytes) does not match the number of clusters (%d)", f.length, clusters)
	}
	raw := make([]byte, 4*(clusters+2))
	if _, err := f.disk.ReadAt(raw, f.table); err != nil {
		return err
	}
	f.next, f.used = make([]uint32, clusters+2), make([]bool, clusters+2)
	for i := range f.next {
		f.next[i] = le.Uint32(raw[4*i:]) & 0x0fffffff
	}
	return nil
}

// chain marks the clusters of a file as used and returns them.
func (f *fat) chain(c uint32) ([]uint32, error) {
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

// walk marks what a folder and everything in it use.
func (f *fat) walk(first uint32, depth int) error {
	clusters, err := f.chain(first)
	if err != nil {
		return err
	}
	if depth > 16 {
		return errors.New("the directories are nested too deeply")
	}
	var long []int64 // entries with the long name of the next one
	raw := make([]byte, f.cluster)
	for _, c := range clusters {
		at := f.data + int64(c-2)*f.cluster
		if _, err := f.disk.ReadAt(raw, at); err != nil {
			return err
		}
		for i := int64(0); i < f.cluster; i += entrySize {
			e := raw[i:][:entrySize]
			const free, longName, volume, folder = 0xe5, 0x0f, 0x08, 0x10
			kind, start := e[11], uint32(le.Uint16(e[20:]))<<16|uint32(le.Uint16(e[26:]))
			switch {
			case e[0] == 0:
				return nil
			case e[0] == free:
				long = nil
				continue
			case kind == longName:
				long = append(long, at+i)
				continue
			case string(e[:11]) == f.scrap:
				f.drop = append(append(f.drop, long...), at+i)
			case kind&volume != 0 || e[0] == '.' || start == 0:
			case kind&folder != 0:
				err = f.walk(start, depth+1)
			default:
				_, err = f.chain(start)
			}
			if err != nil {
				return err
			}
			long = nil
		}
	}
	return nil
}

// dropScrap removes entries before their clusters are freed.
func (f *fat) dropScrap() error {
	for _, at := range f.drop {
		if _, err := f.disk.WriteAt([]byte{0xe5}, at); err != nil {
			return err
		}
	}
	return f.disk.Sync()
}

// lost says whether a cluster is taken and belongs to no file.
func (f *fat) lost(c int64) bool {
	n := f.next[c]
	return c >= 2 && n != 0 && n != badMark && !f.used[c]
}

func (f *fat) wastes() bool {
	for c := range f.next {
		if f.lost(int64(c)) {
			return true
		}
	}
	return false
}

// free frees what nobody uses, in all copies of the table.
func (f *fat) free() (int64, error) {
	freed := int64(0)
	raw := make([]byte, sector)
	for first := int64(0); first < int64(len(f.next)); first += sector / 4 {
		var lost []int64
		for c := first; c < min(first+sector/4, int64(len(f.next))); c++ {
			if f.lost(c) {
				lost = append(lost, c-first)
			}
		}
		for copied := range f.tables {
			at := f.table + copied*f.length + 4*first
			if len(lost) == 0 {
				break
			}
			if _, err := f.disk.ReadAt(raw, at); err != nil {
				return freed, err
			}
			for _, i := range lost {
				le.PutUint32(raw[4*i:], le.Uint32(raw[4*i:])&^0x0fffffff)
			}
			if _, err := f.disk.WriteAt(raw, at); err != nil {
				return freed, err
			}
		}
		freed += int64(len(lost)) * f.cluster
	}
	return freed, nil
}
