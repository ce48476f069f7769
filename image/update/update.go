// Package update signs versions of the appliance, and checks what a machine is
// offered. It imports nothing but the standard library.
//
// An update is the EFI file of a version with 64 bytes behind it: the signature of
// Ed25519ph, RFC 8032, over all before them. For a Raspberry Pi it is the file system
// of a partition instead.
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

// scheme keeps signatures of other things from being good for an update.
var scheme = &ed25519.Options{Hash: crypto.SHA512, Context: "quorate appliance update"}

// Sign makes an update of an EFI file.
func Sign(efi []byte, key ed25519.PrivateKey) ([]byte, error) {
	sum := sha512.Sum512(efi)
	sig, err := key.Sign(nil, sum[:], scheme)
	if err != nil {
		return nil, err
	}
	return append(bytes.Clone(efi), sig...), nil
}

// Update is an update whose signature was right when it was opened. It stays in its
// file: a machine has not the memory for it.
type Update struct {
	*io.SectionReader // the EFI file
	signature         []byte
	key               ed25519.PublicKey
}

// Open reads an update of so many bytes that the owner of the key has signed.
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

// VerifyCopy says whether a copy of the EFI file is what the owner of the key has signed.
func (u *Update) VerifyCopy(efi io.Reader) error {
	h := sha512.New()
	if _, err := io.Copy(h, efi); err != nil {
		return err
	}
	if err := ed25519.VerifyWithOptions(u.key, h.Sum(nil), u.signature, scheme); err != nil {
		return errors.New("the signature of the update is invalid. The file was modified, is truncated, or was signed with a different key")
	}
	return nil
}

// Release is what a version says of itself.
type Release struct {
	Version string
	Arch    string // Go's name
	Variant string // rpi for a Raspberry Pi, or "" for UEFI
}

// ReadRelease finds out which version an EFI file is, or a partition for a Raspberry Pi.
func ReadRelease(efi io.ReaderAt) (Release, error) {
	if text := cardText(efi); text != nil {
		r := Release{Arch: "arm64"}
		return r, r.parse(text)
	}
	f, err := pe.NewFile(efi)
	if err != nil {
		return Release{}, fmt.Errorf("the update is not an EFI file: %w", err)
	}
	r := Release{Arch: map[uint16]string{pe.IMAGE_FILE_MACHINE_AMD64: "amd64", pe.IMAGE_FILE_MACHINE_ARM64: "arm64"}[f.Machine]}
	section := f.Section(".osrel")
	if section == nil {
		return r, errors.New("the EFI file is not a Quorate appliance image")
	}
	text, err := section.Data()
	if err != nil {
		return r, err
	}
	return r, r.parse(text)
}

// parse reads os-release(5).
func (r *Release) parse(text []byte) error {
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

// ParseKey reads a private key as `openssl genpkey -algorithm ed25519` writes it.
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
