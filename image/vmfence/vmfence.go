// Package vmfence defines how an appliance stores the program witness-vmfence.
//
// The root file system of an appliance is in RAM, and most appliances never fence a VM. The program
// is therefore stored compressed in the file of the version on the disk, where the signature and the
// updates cover it. The root file system has only its checksum. Init unpacks the program on first use.
package vmfence

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/pe"
	"errors"
	"io"
)

// These are the locations of the program on an appliance.
const (
	// LauncherPath is where the witness expects the program. It is a link to init, which starts the
	// unpacked program.
	LauncherPath = "/bin/witness-vmfence"
	// ChecksumPath is the file with the SHA-256 of the unpacked program.
	ChecksumPath = "/etc/witness-vmfence.sha256"
	// SectionName is the section of the EFI file that holds the compressed program.
	SectionName = ".vmfence"
	// PiPath is the compressed program in the system partition of a Raspberry Pi.
	PiPath = "/vmfence.gz"
)

// maxProgramBytes keeps a damaged file from filling the memory before its checksum is known.
const maxProgramBytes = 128 << 20

// Checksum returns the content of [ChecksumPath] for a program.
func Checksum(program []byte) []byte {
	sum := sha256.Sum256(program)
	return sum[:]
}

// OpenSection returns the compressed program in an EFI file.
func OpenSection(efi io.ReaderAt) (io.Reader, error) {
	file, err := pe.NewFile(efi)
	if err != nil {
		return nil, err
	}
	section := file.Section(SectionName)
	if section == nil {
		return nil, errors.New("the EFI file does not contain the program")
	}
	return section.Open(), nil
}

// Unpack decompresses a program. After an error, the output must not be executed, because the disk
// may have been modified since the firmware verified it.
func Unpack(to io.Writer, compressed io.Reader, checksum []byte) error {
	program, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	program.Multistream(false) // A section is padded with zeros.
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(to, hash), io.LimitReader(program, maxProgramBytes)); err != nil {
		return err
	}
	if !bytes.Equal(hash.Sum(nil), checksum) {
		return errors.New("the program on the disk is damaged or belongs to another version")
	}
	return nil
}
