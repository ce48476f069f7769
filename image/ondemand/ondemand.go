// Package ondemand defines how an appliance stores the programs that only some witnesses run.
//
// The root file system of an appliance is in RAM, and most appliances neither fence a VM nor connect
// to a router. These programs are therefore stored compressed in the file of the version on the disk,
// where the signature and the updates cover them. The root file system has only their checksums. Init
// unpacks each program on first use.
package ondemand

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/pe"
	"errors"
	"io"
)

// Program is a child process of witnessd that stays on the disk until it is used.
type Program struct {
	Name string
	// Section is the section of the EFI file that holds the compressed program.
	Section string
	// Purpose is what the appliance needs the program for. It completes "this appliance can".
	Purpose string
}

// These are the programs that an appliance loads on demand.
var (
	VMFence = Program{Name: "witness-vmfence", Section: ".vmfence", Purpose: "fence VMs"}
	BGP     = Program{Name: "witness-bgp", Section: ".bgp", Purpose: "announce routes"}

	// Programs lists all of them. The header of systemd's EFI stub for amd64 has no space for the
	// section of a third program.
	Programs = []Program{VMFence, BGP}
)

// FindByLauncher returns the program whose [Program.LauncherPath] is path.
func FindByLauncher(path string) (Program, bool) {
	for _, program := range Programs {
		if program.LauncherPath() == path {
			return program, true
		}
	}
	return Program{}, false
}

// LauncherPath returns where the witness expects the program. That file is a link to init, which
// starts the unpacked program.
func (p Program) LauncherPath() string { return "/bin/" + p.Name }

// ChecksumPath returns the file with the SHA-256 of the unpacked program.
func (p Program) ChecksumPath() string { return "/etc/" + p.Name + ".sha256" }

// PiPath returns the compressed program in the system partition of a Raspberry Pi.
func (p Program) PiPath() string { return "/" + p.Name + ".gz" }

// maxProgramBytes keeps a damaged file from filling the memory before its checksum is known.
const maxProgramBytes = 128 << 20

// Checksum returns the content of [Program.ChecksumPath] for a program.
func Checksum(program []byte) []byte {
	sum := sha256.Sum256(program)
	return sum[:]
}

// OpenSection returns the compressed program in an EFI file.
func (p Program) OpenSection(efi io.ReaderAt) (io.Reader, error) {
	file, err := pe.NewFile(efi)
	if err != nil {
		return nil, err
	}
	section := file.Section(p.Section)
	if section == nil {
		return nil, errors.New("the appliance's EFI file does not contain the program")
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
