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

	"github.com/quorate/quorate/image/vmfence"
	"github.com/quorate/quorate/test/must"
)

// writeEFIWithProgram writes a file in the COFF format whose only section holds the program.
func writeEFIWithProgram(t *testing.T, name, program string) {
	var section, file bytes.Buffer
	compressor := gzip.NewWriter(&section)
	must.Get(io.WriteString(compressor, program))(t)
	must.NoError(t, compressor.Close())
	section.Write(make([]byte, 512))
	fileHeader := pe.FileHeader{Machine: pe.IMAGE_FILE_MACHINE_AMD64, NumberOfSections: 1}
	header := pe.SectionHeader32{SizeOfRawData: uint32(section.Len())}
	header.PointerToRawData = uint32(binary.Size(fileHeader) + binary.Size(header))
	copy(header.Name[:], vmfence.SectionName)
	for _, part := range []any{fileHeader, header, section.Bytes()} {
		must.NoError(t, binary.Write(&file, binary.LittleEndian, part))
	}
	must.WriteFile(t, name, file.Bytes())
}

func TestOnlyTheVMFenceProgramOfTheRunningVersionIsInstalled(t *testing.T) {
	versions, programs := t.TempDir(), t.TempDir()
	writeEFIWithProgram(t, filepath.Join(versions, "quorate-1.0.0.efi"), "old program")
	writeEFIWithProgram(t, filepath.Join(versions, "quorate-1.1.0+2-1.efi"), "new program")
	target := filepath.Join(programs, "program")
	install := func(version string) error {
		return readVMFenceSection(versions, version, func(compressed io.Reader) error {
			return installProgram(target, compressed, vmfence.Checksum([]byte("new program")))
		})
	}
	must.Contain(t, fmt.Sprint(install("1.2.0")), "quorate-1.2.0.efi is missing")
	must.Contain(t, fmt.Sprint(install("1.0.0")), "damaged or belongs to another version")
	must.Equal(t, len(must.Get(os.ReadDir(programs))(t)), 0)

	must.NoError(t, install("1.1.0"))
	must.Equal(t, string(must.ReadFile(t, target)), "new program")
	must.Equal(t, must.Get(os.Stat(target))(t).Mode().Perm(), 0o755)
}
