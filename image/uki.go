package image

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"errors"
	"fmt"
)

// Section is one part of a unified kernel image. systemd's stub understands .osrel, .cmdline,
// .uname, .initrd and .linux; see systemd-stub(7).
type Section struct {
	Name string // Name has at most eight bytes.
	Data []byte
}

// These sizes and offsets come from the sections "COFF File Header" and "Optional Header" of
// Microsoft's PE format. They are the same for PE32+ on every architecture.
const (
	sectionHeaderSize = 40
	coffSize          = 20
	sizeOfImageOffset = 56
	checksumOffset    = 64
	readableDataFlags = 0x40000040 // initialized, readable data
)

// UKI builds a unified kernel image. It appends the sections to systemd's EFI stub, which must be a
// 64-bit PE file, and updates the PE headers. The same input gives the same bytes.
func UKI(stub []byte, sections []Section) ([]byte, error) {
	stubFile, err := pe.NewFile(bytes.NewReader(stub))
	if err != nil {
		return nil, fmt.Errorf("image: the boot stub is not an EFI program: %w", err)
	}
	opt, ok := stubFile.OptionalHeader.(*pe.OptionalHeader64)
	if !ok || len(stubFile.Sections) == 0 {
		return nil, errors.New("image: the boot stub is not a 64-bit EFI program")
	}
	le := binary.LittleEndian
	// The value at 0x3c locates the four-byte PE signature, which the COFF header follows.
	coff := int(le.Uint32(stub[0x3c:])) + 4
	tableEnd := coff + coffSize + int(stubFile.SizeOfOptionalHeader) + len(stubFile.Sections)*sectionHeaderSize
	var fileEnd, memoryEnd uint32 // These are the ends of the stub's sections, in the file and in memory.
	for _, s := range stubFile.Sections {
		fileEnd = max(fileEnd, s.Offset+s.Size)
		memoryEnd = max(memoryEnd, s.VirtualAddress+s.VirtualSize)
	}
	if tableEnd+len(sections)*sectionHeaderSize > int(opt.SizeOfHeaders) {
		return nil, fmt.Errorf("image: the header of the boot stub has no space for %d more sections. Use another "+
			"version of the EFI boot stub", len(sections))
	}
	out := padToMultiple(bytes.Clone(stub[:fileEnd]), opt.FileAlignment)
	memoryEnd = alignUp(memoryEnd, opt.SectionAlignment)
	for i, s := range sections {
		if len(s.Name) > 8 {
			return nil, fmt.Errorf("image: the name of kernel image section %q is longer than 8 bytes", s.Name)
		}
		if len(s.Data) == 0 {
			return nil, fmt.Errorf("image: kernel image section %q is empty", s.Name)
		}
		header := make([]byte, sectionHeaderSize)
		copy(header, s.Name)
		size := uint32(len(s.Data))
		// This is the field VirtualSize.
		le.PutUint32(header[8:], size)
		// This is the field VirtualAddress.
		le.PutUint32(header[12:], memoryEnd)
		// This is the field SizeOfRawData.
		le.PutUint32(header[16:], alignUp(size, opt.FileAlignment))
		// This is the field PointerToRawData.
		le.PutUint32(header[20:], uint32(len(out)))
		// This is the field Characteristics.
		le.PutUint32(header[36:], readableDataFlags)
		copy(out[tableEnd+i*sectionHeaderSize:], header)
		out = padToMultiple(append(out, s.Data...), opt.FileAlignment)
		memoryEnd = alignUp(memoryEnd+size, opt.SectionAlignment)
	}
	le.PutUint16(out[coff+2:], uint16(len(stubFile.Sections)+len(sections)))
	le.PutUint64(out[coff+8:], 0) // The symbol table was cut off, so clear its offset and count.
	le.PutUint32(out[coff+coffSize+sizeOfImageOffset:], memoryEnd)
	le.PutUint32(out[coff+coffSize+checksumOffset:], 0)
	return out, nil
}

// alignUp rounds n up to a multiple of to.
func alignUp(n, to uint32) uint32 { return (n + to - 1) / to * to }

// padToMultiple appends zeros to b until its length is a multiple of to.
func padToMultiple(b []byte, to uint32) []byte {
	return append(b, make([]byte, int(alignUp(uint32(len(b)), to))-len(b))...)
}
