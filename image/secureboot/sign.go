package secureboot

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/foxboron/go-uefi/authenticode"
	"github.com/foxboron/go-uefi/pkcs7"
)

// Signer signs EFI programs with the db key, for machines that have enrolled that key.
type Signer struct {
	key  crypto.Signer
	cert *x509.Certificate
	// EnrollVariables holds the signed variables that enroll the owner's keys in the firmware, by
	// file name, such as "PK.auth".
	EnrollVariables map[string][]byte
}

// Load returns a Signer for a directory that [GenerateKeys] has created. The private keys of PK and
// KEK may be absent. Load returns an error if another required file is missing or invalid, or if
// db.crt does not match db.key.
func Load(dir string) (*Signer, error) {
	var errs []error
	read := func(name string) []byte {
		raw, err := os.ReadFile(filepath.Join(dir, name))
		errs = append(errs, err)
		return raw
	}
	s := &Signer{EnrollVariables: map[string][]byte{}}
	for _, name := range keyNames {
		s.EnrollVariables[name+".auth"] = read(name + ".auth")
	}
	key, cert := read("db.key"), read("db.crt")
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("cannot read the Secure Boot keys. Create them with `mkimage keys`. Cause: %w", err)
	}
	block, _ := pem.Decode(key)
	if block == nil {
		return nil, fmt.Errorf("db.key in the directory %q is not a PEM key", dir)
	}
	private, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("cannot parse db.key: %w", err)
	}
	if s.cert, err = ParseCertificate(cert); err != nil {
		return nil, fmt.Errorf("cannot parse db.crt: %w", err)
	}
	signer, isSigner := private.(crypto.Signer)
	public, isComparable := s.cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !isSigner || !isComparable || !public.Equal(signer.Public()) {
		return nil, fmt.Errorf("db.crt in the directory %q does not match db.key", dir)
	}
	s.key = signer
	return s, nil
}

// Sign returns the EFI program with an Authenticode signature. The signature contains no timestamp,
// so the same program and key always give the same bytes.
func (s *Signer) Sign(efi []byte) ([]byte, error) {
	program, err := authenticode.Parse(bytes.NewReader(efi))
	if err != nil {
		return nil, fmt.Errorf("cannot sign the image for Secure Boot. Either the systemd-boot loader or the unified "+
			"kernel image is not a valid EFI program. Download and unpack the Debian packages again, then rebuild "+
			"the image. Cause: %w", err)
	}
	if _, err := program.Sign(s.key, s.cert, pkcs7.NoAttr()); err != nil {
		return nil, fmt.Errorf("cannot sign the boot loader or the kernel image for Secure Boot. "+
			"Check db.key and db.crt. Cause: %w", err)
	}
	return program.Bytes(), nil
}
