//go:build integration

package image

import (
	"encoding/binary"
	"fmt"
	"path"
	"strings"
	"unicode/utf16"
)

// fatVolume is a FAT32 file system in memory. It is read as firmware would read it, following
// Microsoft's FAT specification of 2005. The reader trusts none of the data, because the writer was
// interrupted by a power cut.
type fatVolume struct {
	disk  []byte
	table []uint32
	// The offset of the first cluster and the size of a cluster are in bytes.
	dataOffset, clusterSize      int
	rootCluster, reachedClusters uint32
	// brokenChains counts the cluster chains that lead to a free or invalid cluster.
	brokenChains int
}

// readFAT parses the boot sector and the first allocation table of a FAT32 partition.
func readFAT(disk []byte) (*fatVolume, error) {
	le := binary.LittleEndian
	sectorSize := int(le.Uint16(disk[11:]))
	reservedSectors := int(le.Uint16(disk[14:]))
	tableCount := int(disk[16])
	sectorsPerTable := int(le.Uint32(disk[36:]))
	f := &fatVolume{
		disk:        disk,
		clusterSize: sectorSize * int(disk[13]),
		rootCluster: le.Uint32(disk[44:]),
		dataOffset:  sectorSize * (reservedSectors + tableCount*sectorsPerTable),
	}
	if sectorSize != 512 || f.clusterSize == 0 || f.dataOffset >= len(disk) {
		return nil, fmt.Errorf("this is no FAT32: sectors of %d bytes, clusters of %d", sectorSize, f.clusterSize)
	}
	f.table = make([]uint32, min(sectorSize*sectorsPerTable/4, 2+(len(disk)-f.dataOffset)/f.clusterSize))
	for i := range f.table {
		f.table[i] = le.Uint32(disk[sectorSize*reservedSectors+4*i:]) & 0x0fffffff
	}
	return f, nil
}

const endOfChain = 0x0ffffff8

// readChain returns the content of the cluster chain that starts at the given cluster. It updates
// the counts of reached clusters and broken chains. On an error, it also returns the data read so
// far.
func (f *fatVolume) readChain(cluster uint32) ([]byte, error) {
	var out []byte
	for n := 0; cluster != 0 && cluster < endOfChain; n++ {
		if cluster < 2 || int(cluster) >= len(f.table) || n > len(f.table) {
			f.brokenChains++
			return out, fmt.Errorf("a chain leads to cluster %d after %d others", cluster, n)
		}
		f.reachedClusters++
		out = append(out, f.disk[f.dataOffset+int(cluster-2)*f.clusterSize:][:f.clusterSize]...)
		cluster = f.table[cluster]
		if cluster == 0 {
			f.brokenChains++
		}
	}
	return out, nil
}

// countLostClusters returns the number of allocated clusters that belong to no file. The caller
// must have called readFiles.
func (f *fatVolume) countLostClusters() int {
	used := 0
	for _, next := range f.table[2:] {
		if next != 0 {
			used++
		}
	}
	return used - int(f.reachedClusters)
}

// readFiles returns the content of every file by its path. For a file with a broken chain, it
// returns the readable part.
func (f *fatVolume) readFiles() (map[string][]byte, error) {
	out := map[string][]byte{}
	return out, f.walkDirectory("/", f.rootCluster, out, 0)
}

// walkDirectory adds the files in the directory that starts at cluster, and in its subdirectories,
// to out.
func (f *fatVolume) walkDirectory(dir string, cluster uint32, out map[string][]byte, depth int) error {
	raw, err := f.readChain(cluster)
	if err != nil {
		return fmt.Errorf("directory %s: %w", dir, err)
	}
	if depth > 8 {
		return fmt.Errorf("directory %s contains itself", dir)
	}
	le := binary.LittleEndian
	var longNameChars []uint16
	for ; len(raw) >= 32 && raw[0] != 0; raw = raw[32:] {
		dirEntry := raw[:32]
		const attrVolumeID, attrDirectory, attrLongName = 0x08, 0x10, 0x0f
		// The first byte 0xe5 marks a deleted entry.
		if dirEntry[0] == 0xe5 {
			longNameChars = nil
			continue
		}
		if dirEntry[11] == attrLongName {
			part := make([]uint16, 0, 13)
			for _, at := range []int{1, 3, 5, 7, 9, 14, 16, 18, 20, 22, 24, 28, 30} {
				part = append(part, le.Uint16(dirEntry[at:]))
			}
			longNameChars = append(part, longNameChars...)
			continue
		}
		name := strings.TrimSpace(string(dirEntry[:8]))
		if extension := strings.TrimSpace(string(dirEntry[8:11])); extension != "" {
			name += "." + extension
		}
		if longNameChars != nil {
			name, _, _ = strings.Cut(string(utf16.Decode(longNameChars)), "\x00")
		}
		longNameChars = nil
		start := uint32(le.Uint16(dirEntry[20:]))<<16 | uint32(le.Uint16(dirEntry[26:]))
		switch {
		case dirEntry[11]&attrVolumeID != 0 || name == "." || name == "..":
		case dirEntry[11]&attrDirectory != 0:
			if err := f.walkDirectory(path.Join(dir, name), start, out, depth+1); err != nil {
				return err
			}
		default:
			data, _ := f.readChain(start) // A broken chain shows up as missing content.
			out[path.Join(dir, name)] = data[:min(len(data), int(le.Uint32(dirEntry[28:])))]
		}
	}
	return nil
}
