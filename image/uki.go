package image

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"errors"
	"fmt"
)

// Section is one part of a unified kernel image. The stub of systemd knows
// .osrel, .cmdline, .uname, .initrd and .linux, see systemd-stub(7).
type Section struct {
	Name string // at most eight bytes
	Data []byte
}

// Sizes and places in a PE file, Microsoft's PE format, "COFF File Header" and
// "Optional Header": the same for 32+ bits on every architecture.
const (
	sectionHeaderSize = 40
	coffSize          = 20
	atSizeOfImage     = 56
	atCheckSum        = 64
	readable          = 0x40000040 // initialized data that may be read
)

// UKI joins the stub of systemd with the parts of a system into one EFI program.
// The same input gives the same bytes.
func UKI(stub []byte, sections []Section) ([]byte, error) {
	f, err := pe.NewFile(bytes.NewReader(stub))
	if err != nil {
		return nil, fmt.Errorf("image: the boot stub is not an EFI program: %w", err)
	}
	opt, ok := f.OptionalHeader.(*pe.OptionalHeader64)
	if !ok || len(f.Sections) == 0 {
		return nil, errors.New("image: the boot stub is not a 64-bit EFI program")
	}
	le := binary.LittleEndian
	coff := int(le.Uint32(stub[0x3c:])) + 4
	table := coff + coffSize + int(f.SizeOfOptionalHeader) + len(f.Sections)*sectionHeaderSize
	var end, memory uint32 // of the file without its symbols, and in memory
	for _, s := range f.Sections {
		end, memory = max(end, s.Offset+s.Size), max(memory, s.VirtualAddress+s.VirtualSize)
	}
	if table+len(sections)*sectionHeaderSize > int(opt.SizeOfHeaders) {
		return nil, fmt.Errorf("image: the header of the boot stub has no space for %d more sections", len(sections))
	}
	out := pad(bytes.Clone(stub[:end]), opt.FileAlignment)
	memory = align(memory, opt.SectionAlignment)
	for i, s := range sections {
		if len(s.Name) > 8 {
			return nil, fmt.Errorf("image: the name of kernel image section %q is longer than 8 bytes", s.Name)
		}
		if len(s.Data) == 0 {
			return nil, fmt.Errorf("image: kernel image section %q is empty", s.Name)
		}
		h := make([]byte, sectionHeaderSize)
		copy(h, s.Name)
		size := uint32(len(s.Data))
		le.PutUint32(h[8:], size)
		le.PutUint32(h[12:], memory)
		le.PutUint32(h[16:], align(size, opt.FileAlignment))
		le.PutUint32(h[20:], uint32(len(out)))
		le.PutUint32(h[36:], readable)
		copy(out[table+i*sectionHeaderSize:], h)
		out = pad(append(out, s.Data...), opt.FileAlignment)
		memory = align(memory+size, opt.SectionAlignment)
	}
	le.PutUint16(out[coff+2:], uint16(len(f.Sections)+len(sections)))
	le.PutUint64(out[coff+8:], 0) // the symbols are cut off
	le.PutUint32(out[coff+coffSize+atSizeOfImage:], memory)
	le.PutUint32(out[coff+coffSize+atCheckSum:], 0)
	return out, nil
}

func align(n, to uint32) uint32 { return (n + to - 1) / to * to }

func pad(b []byte, to uint32) []byte {
	return append(b, make([]byte, int(align(uint32(len(b)), to))-len(b))...)
}
