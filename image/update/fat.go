package update

import "io"

// fatReleaseOffset is the byte offset of the os-release(5) text in the partition image for a
// Raspberry Pi. The text is in one of the unused sectors at the start of the FAT32 file system, so
// that a machine can read it without mounting anything.
const fatReleaseOffset = 16 * 512

// readFATRelease returns the sector with the os-release(5) text of a FAT32 file system. It returns
// nil if r cannot be read or is not such a file system. [ReadRelease] uses it to recognize an
// update for a Raspberry Pi and to read its version.
func readFATRelease(r io.ReaderAt) []byte {
	head := make([]byte, fatReleaseOffset+512)
	if _, err := r.ReadAt(head, 0); err != nil {
		return nil
	}
	isFAT32 := string(head[82:90]) == "FAT32   "
	hasBootSignature := head[510] == 0x55 && head[511] == 0xaa
	if !isFAT32 || !hasBootSignature {
		return nil
	}
	return head[fatReleaseOffset:]
}
