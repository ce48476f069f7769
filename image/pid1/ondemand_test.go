//go:build linux

package pid1

import (
	"bytes"
	"compress/gzip"
	"debug/pe"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/image/ondemand"
	"github.com/quorate/quorate/test/must"
)

// writeEFIWithProgram writes a file in the COFF format whose only section holds witness-bgp.
func writeEFIWithProgram(t *testing.T, name, program string) {
	var section, file bytes.Buffer
	compressor := gzip.NewWriter(&section)
	must.Get(io.WriteString(compressor, program))(t)
	must.NoError(t, compressor.Close())
	section.Write(make([]byte, 512))
	fileHeader := pe.FileHeader{Machine: pe.IMAGE_FILE_MACHINE_AMD64, NumberOfSections: 1}
	header := pe.SectionHeader32{SizeOfRawData: uint32(section.Len())}
	header.PointerToRawData = uint32(binary.Size(fileHeader) + binary.Size(header))
	copy(header.Name[:], ondemand.BGP.Section)
	for _, part := range []any{fileHeader, header, section.Bytes()} {
		must.NoError(t, binary.Write(&file, binary.LittleEndian, part))
	}
	must.WriteFile(t, name, file.Bytes())
}

func TestOnlyTheProgramOfTheRunningVersionIsInstalled(t *testing.T) {
	versions, programs := t.TempDir(), t.TempDir()
	writeEFIWithProgram(t, filepath.Join(versions, "quorate-1.0.0.efi"), "old program")
	writeEFIWithProgram(t, filepath.Join(versions, "quorate-1.1.0+2-1.efi"), "new program")
	target := filepath.Join(programs, "program")
	install := func(program ondemand.Program, version string) error {
		return readProgramSection(program, versions, version, func(compressed io.Reader) error {
			return installProgram(target, compressed, ondemand.Checksum([]byte("new program")))
		})
	}
	must.Contain(t, fmt.Sprint(install(ondemand.BGP, "1.2.0")), "quorate-1.2.0.efi is missing")
	must.Contain(t, fmt.Sprint(install(ondemand.BGP, "1.0.0")), "damaged or belongs to another version")
	must.Contain(t, fmt.Sprint(install(ondemand.VMFence, "1.1.0")), "does not contain the program")
	must.Equal(t, len(must.Get(os.ReadDir(programs))(t)), 0)

	must.NoError(t, install(ondemand.BGP, "1.1.0"))
	must.Equal(t, string(must.ReadFile(t, target)), "new program")
	must.Equal(t, must.Get(os.Stat(target))(t).Mode().Perm(), 0o755)
}

// The witness chooses the text of the request, and init runs as root.
func TestUnknownProgramsAreNotUnpacked(t *testing.T) {
	for _, path := range []string{"", "witness-bgp", "/bin/witnessd", "/bin/../bin/witness-bgp"} {
		must.Contain(t, fmt.Sprint(unpackProgram(uefiLoader{}, path)), "does not know the program")
	}
}
