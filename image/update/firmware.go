package update

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"errors"
	"io"
)

// ErrUnsigned means that firmware with Secure Boot would refuse to boot the update.
var ErrUnsigned = errors.New("the update is not signed with a Secure Boot key that this machine trusts. " +
	"Rebuild the update with `make image SECURE_BOOT=DIR`, where DIR contains a trusted key")

// x509ListGUID is the signature type EFI_CERT_X509_GUID (UEFI specification 2.10, section 32.4.1).
var x509ListGUID = []byte{
	0xa1, 0x59, 0xc0, 0xa5, 0xe4, 0x94, 0xa7, 0x4a, 0x87, 0xb5, 0xab, 0x15, 0x5c, 0x2b, 0xf0, 0x72,
}

// CheckBootable returns nil if the signatures of an EFI file contain a certificate from db, the
// firmware's database of trusted signers. Otherwise it returns [ErrUnsigned]. It does not check
// whether the file was modified after signing, because [Open] does that. With Secure Boot on, the
// appliance uses this check to refuse an update that its firmware would not boot.
func CheckBootable(efi io.ReaderAt, db []byte) error {
	signatures := readSignatureTable(efi)
	for _, cert := range parseSignatureLists(db) {
		if bytes.Contains(signatures, cert) {
			return nil
		}
	}
	return ErrUnsigned
}

// parseSignatureLists returns the X.509 certificates in a sequence of EFI_SIGNATURE_LIST
// structures. It stops at the first malformed list.
func parseSignatureLists(db []byte) [][]byte {
	// A list has a fixed part and a header, followed by entries of equal size. Each entry starts
	// with the GUID of its owner.
	const fixedSize, ownerSize = 28, 16
	le := binary.LittleEndian
	var out [][]byte
	for len(db) >= fixedSize {
		listSize := uint64(le.Uint32(db[16:]))
		headerSize := uint64(le.Uint32(db[20:]))
		entrySize := uint64(le.Uint32(db[24:]))
		if listSize < fixedSize+headerSize || listSize > uint64(len(db)) || entrySize <= ownerSize {
			return out
		}
		if bytes.Equal(db[:16], x509ListGUID) {
			for entries := db[fixedSize+headerSize : listSize]; uint64(len(entries)) >=
				entrySize; entries = entries[entrySize:] {
				out = append(out, entries[ownerSize:entrySize])
			}
		}
		db = db[listSize:]
	}
	return out
}

const maxSignatureTableBytes = 64 << 10 // One signature has about 2 KB.

// readSignatureTable returns the part of an EFI file that holds its signatures and their
// certificates, or nil if the file cannot be parsed. See "The Attribute Certificate Table" in
// Microsoft's PE format.
func readSignatureTable(efi io.ReaderAt) []byte {
	f, err := pe.NewFile(efi)
	if err != nil {
		return nil
	}
	opt, ok := f.OptionalHeader.(*pe.OptionalHeader64)
	if !ok {
		return nil
	}
	directory := opt.DataDirectory[pe.IMAGE_DIRECTORY_ENTRY_SECURITY]
	table := make([]byte, min(directory.Size, maxSignatureTableBytes))
	if _, err := efi.ReadAt(table, int64(directory.VirtualAddress)); err != nil && !errors.Is(err, io.EOF) {
		return nil
	}
	return table
}
