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

// Signer signs programs for machines that know its key.
type Signer struct {
	key  crypto.Signer
	cert *x509.Certificate
	// EnrollVariables has the variables with which a firmware learns the keys of the owner, by
	// the names of their files.
	EnrollVariables map[string][]byte
}

// Load reads a folder that [Make] has made. The private keys of PK and KEK need not be
// there.
func Load(dir string) (*Signer, error) {
	var faults []error
	read := func(name string) []byte {
		raw, err := os.ReadFile(filepath.Join(dir, name))
		faults = append(faults, err)
		return raw
	}
	s := &Signer{EnrollVariables: map[string][]byte{}}
	for _, name := range names {
		s.EnrollVariables[name+".auth"] = read(name + ".auth")
	}
	key, cert := read("db.key"), read("db.crt")
	if err := errors.Join(faults...); err != nil {
		return nil, fmt.Errorf("cannot read the Secure Boot keys. Create them with `mkimage keys`. Cause: %w", err)
	}
	block, _ := pem.Decode(key)
	if block == nil {
		return nil, fmt.Errorf("db.key in %s is not a PEM key", dir)
	}
	private, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("cannot parse db.key: %w", err)
	}
	if s.cert, err = ParseCertificate(cert); err != nil {
		return nil, fmt.Errorf("cannot parse db.crt: %w", err)
	}
	signer, ok := private.(crypto.Signer)
	public, fits := s.cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !fits || !public.Equal(signer.Public()) {
		return nil, fmt.Errorf("db.crt in %s does not match db.key", dir)
	}
	s.key = signer
	return s, nil
}

// Sign returns an EFI program with a signature. The same program and key give the same
// bytes: the signature has no time in it.
func (s *Signer) Sign(efi []byte) ([]byte, error) {
	program, err := authenticode.Parse(bytes.NewReader(efi))
	if err != nil {
		return nil, fmt.Errorf("cannot sign the program for Secure Boot: %w", err)
	}
	if _, err := program.Sign(s.key, s.cert, pkcs7.NoAttr()); err != nil {
		return nil, fmt.Errorf("cannot sign the program for Secure Boot: %w", err)
	}
	return program.Bytes(), nil
}
