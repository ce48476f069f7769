package update

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"errors"
	"io"
)

// ErrUnsigned means that a firmware with Secure Boot does not start a version.
var ErrUnsigned = errors.New("the update is not signed with a Secure Boot key that this machine trusts. " +
	"Rebuild the update with `make image SECURE_BOOT=DIR`, where DIR contains a trusted key")

// x509List is the type EFI_CERT_X509_GUID, UEFI specification 2.10, section 32.4.1.
var x509List = []byte{0xa1, 0x59, 0xc0, 0xa5, 0xe4, 0x94, 0xa7, 0x4a, 0x87, 0xb5, 0xab, 0x15, 0x5c, 0x2b, 0xf0, 0x72}

// CheckBootable returns nil if an EFI file is signed with a key whose certificate is in db,
// the list of a firmware of what may start, and [ErrUnsigned] if not. It does not look
// whether the file was altered since: [Open] does.
func CheckBootable(efi io.ReaderAt, db []byte) error {
	signatures := signatureTable(efi)
	for _, cert := range certificates(db) {
		if bytes.Contains(signatures, cert) {
			return nil
		}
	}
	return ErrUnsigned
}

// certificates returns those of a row of EFI_SIGNATURE_LIST.
func certificates(db []byte) [][]byte {
	const head, owner = 28, 16
	le := binary.LittleEndian
	var out [][]byte
	for len(db) >= head {
		length, skip, each := uint64(le.Uint32(db[16:])), uint64(le.Uint32(db[20:])), uint64(le.Uint32(db[24:]))
		if length < head+skip || length > uint64(len(db)) || each <= owner {
			return out
		}
		if bytes.Equal(db[:16], x509List) {
			for items := db[head+skip : length]; uint64(len(items)) >= each; items = items[each:] {
				out = append(out, items[owner:each])
			}
		}
		db = db[length:]
	}
	return out
}

const longestTable = 64 << 10 // a signature has some 2 KB

// signatureTable returns the part of an EFI file that holds its signatures, with their
// certificates: Microsoft's PE format, "The Attribute Certificate Table".
func signatureTable(efi io.ReaderAt) []byte {
	f, err := pe.NewFile(efi)
	if err != nil {
		return nil
	}
	opt, ok := f.OptionalHeader.(*pe.OptionalHeader64)
	if !ok {
		return nil
	}
	at := opt.DataDirectory[pe.IMAGE_DIRECTORY_ENTRY_SECURITY]
	table := make([]byte, min(at.Size, longestTable))
	if _, err := efi.ReadAt(table, int64(at.VirtualAddress)); err != nil && !errors.Is(err, io.EOF) {
		return nil
	}
	return table
}
