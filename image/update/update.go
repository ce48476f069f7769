// Package update signs appliance updates, and verifies an update before a machine installs it. It
// imports only the standard library.
//
// An update is the EFI file of a version, followed by 64 bytes: the Ed25519ph signature (RFC 8032)
// of the file. For a Raspberry Pi, the file system image of a partition takes the place of the EFI
// file.
package update

import (
	"bytes"
	"crypto"
	"crypto/ed25519"
	"crypto/sha512"
	"crypto/x509"
	"debug/pe"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"strings"
)

// signatureOptions selects Ed25519ph. The context prevents a signature that the same key made for
// another purpose from being valid for an update.
var signatureOptions = &ed25519.Options{Hash: crypto.SHA512, Context: "quorate appliance update"}

// Sign returns an update, which is a copy of the EFI file with its signature appended.
func Sign(efi []byte, key ed25519.PrivateKey) ([]byte, error) {
	sum := sha512.Sum512(efi)
	sig, err := key.Sign(nil, sum[:], signatureOptions)
	if err != nil {
		return nil, err
	}
	return append(bytes.Clone(efi), sig...), nil
}

// Update is an update whose signature was valid when it was opened. The content stays in its file,
// because an appliance does not have enough memory to hold it.
type Update struct {
	*io.SectionReader // The reader covers the EFI file without the signature.
	signature         []byte
	key               ed25519.PublicKey
}

// Open reads an update of size bytes from r, and verifies its signature with key. The Update must
// not be used if the error is not nil.
func Open(r io.ReaderAt, size int64, key ed25519.PublicKey) (*Update, error) {
	n := size - ed25519.SignatureSize
	if n <= 0 {
		return nil, errors.New("the file is too short to be an appliance update")
	}
	u := &Update{io.NewSectionReader(r, 0, n), make([]byte, ed25519.SignatureSize), key}
	if _, err := r.ReadAt(u.signature, n); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return u, u.VerifyCopy(io.NewSectionReader(r, 0, n))
}

// VerifyCopy returns an error unless the content of efi, such as a copy of the EFI file, matches
// the signature of the update.
func (u *Update) VerifyCopy(efi io.Reader) error {
	h := sha512.New()
	if _, err := io.Copy(h, efi); err != nil {
		return err
	}
	if err := ed25519.VerifyWithOptions(u.key, h.Sum(nil), u.signature, signatureOptions); err != nil {
		return errors.New("the signature of the update is invalid. " +
			"The file was modified, is truncated, or was signed with a different key")
	}
	return nil
}

// Release is the version information that is embedded in an update.
type Release struct {
	Version string
	Arch    string // Arch is a GOARCH value.
	Variant string // Variant is rpi for a Raspberry Pi, or "" for UEFI.
}

// ReadRelease returns the version information of an EFI file, or of a partition image for a
// Raspberry Pi. It does not check the signature.
func ReadRelease(efi io.ReaderAt) (Release, error) {
	if text := readFATRelease(efi); text != nil {
		r := Release{Arch: "arm64"}
		return r, r.parseOSRelease(text)
	}
	f, err := pe.NewFile(efi)
	if err != nil {
		return Release{}, fmt.Errorf("the update is not an EFI file. Use the appliance update file of a Quorate "+
			"release.\n%w", err)
	}
	r := Release{
		Arch: map[uint16]string{pe.IMAGE_FILE_MACHINE_AMD64: "amd64", pe.IMAGE_FILE_MACHINE_ARM64: "arm64"}[f.Machine],
	}
	section := f.Section(".osrel")
	if section == nil {
		return r, errors.New("the EFI file is not a Quorate appliance image")
	}
	text, err := section.Data()
	if err != nil {
		return r, err
	}
	return r, r.parseOSRelease(text)
}

// parseOSRelease sets Version and Variant from an os-release(5) text, and validates the release.
// The caller must have set Arch.
func (r *Release) parseOSRelease(text []byte) error {
	for line := range strings.Lines(strings.TrimRight(string(text), "\x00")) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "VERSION_ID="); ok {
			r.Version = value
		}
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "VARIANT_ID="); ok {
			r.Variant = value
		}
	}
	if r.Version == "" || r.Arch == "" || strings.ContainsAny(r.Version, `/\+ `) {
		return fmt.Errorf("the update has invalid release information (version %q, architecture %q)", r.Version, r.Arch)
	}
	return nil
}

// ParseKey parses a private key in the PEM format that `openssl genpkey -algorithm ed25519` writes.
// The key is used to sign updates when an image is built.
func ParseKey(text []byte) (ed25519.PrivateKey, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("the file is not a PEM key")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	private, ok := key.(ed25519.PrivateKey)
	if !ok {
		return nil, errors.New("the key is not an Ed25519 key. Create one with `openssl genpkey -algorithm ed25519`")
	}
	return private, nil
}
