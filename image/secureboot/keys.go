// Package secureboot makes an owner's keys for UEFI Secure Boot, and signs the
// programs that a machine with these keys starts: UEFI specification 2.10, chapter 32.
//
// A machine knows three keys. PK says who owns it, and signs KEK; KEK signs lists of
// what may start; a program is signed with a key of the list db. Only db is needed
// again, for each version: the others may be locked away once the keys are made.
package secureboot

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"time"

	"github.com/foxboron/go-uefi/efi/signature"
	"github.com/foxboron/go-uefi/efi/util"
	"github.com/foxboron/go-uefi/efivar"
)

// names are the three variables, each after the one whose key signs it.
var names = []string{"PK", "KEK", "db"}

var variables = map[string]efivar.Efivar{"PK": efivar.PK, "KEK": efivar.KEK, "db": efivar.Db}

// Firmware knows RSA with 2048 bits; longer keys are optional there.
const bits = 2048

// years is how long the certificates say that they are valid. No firmware looks.
const years = 30

type pair struct {
	key  *rsa.PrivateKey
	cert *x509.Certificate
}

// GenerateKeys makes the keys of an owner in a folder that has none: for each of PK, KEK and
// db a private key, its certificate, and the signed variable (.auth) that systemd-boot
// gives to a firmware. Certificates in trust may sign programs, too, such as those of
// Microsoft for the firmware of cards.
func GenerateKeys(dir, owner string, trust []*x509.Certificate) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(dir, name+".key")); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(fmt.Errorf("%s already contains keys. They are not overwritten, because machines that trust the old keys would not boot images "+
				"that are signed with new keys. Use another directory", dir), err)
		}
	}
	id := make([]byte, util.SizeofEFIGUID)
	_, _ = rand.Read(id) // never fails
	var above *pair
	for _, name := range names {
		p, err := newPair(owner + " " + name)
		if err != nil {
			return err
		}
		above = cmp.Or(above, p) // PK signs itself
		list := signature.NewSignatureDatabase()
		certs := []*x509.Certificate{p.cert}
		if name == "db" {
			certs = append(certs, trust...)
		}
		for _, c := range certs {
			if err := list.Append(signature.CERT_X509_GUID, *util.BytesToGUID(id), c.Raw); err != nil {
				return fmt.Errorf("cannot add the certificate of %s: %w", c.Subject, err)
			}
		}
		_, signed, err := signature.SignEFIVariable(variables[name], list, above.key, above.cert)
		if err != nil {
			return err
		}
		if err := p.write(dir, name, signed.Bytes()); err != nil {
			return err
		}
		above = p
	}
	return nil
}

func newPair(name string) (*pair, error) {
	key, err := rsa.GenerateKey(rand.Reader, bits)
	if err != nil {
		return nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name}, SignatureAlgorithm: x509.SHA256WithRSA,
		NotBefore: now.Add(-24 * time.Hour), NotAfter: now.AddDate(years, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(raw)
	return &pair{key, cert}, err
}

func (p *pair) write(dir, name string, signed []byte) error {
	raw, err := x509.MarshalPKCS8PrivateKey(p.key)
	if err != nil {
		return err
	}
	file := func(end string, data []byte, mode os.FileMode) error {
		return os.WriteFile(filepath.Join(dir, name+end), data, mode)
	}
	return errors.Join(
		file(".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}), 0o600),
		file(".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.cert.Raw}), 0o644),
		file(".auth", signed, 0o644))
}

// ParseCertificate reads a certificate in PEM or DER.
func ParseCertificate(raw []byte) (*x509.Certificate, error) {
	if block, _ := pem.Decode(raw); block != nil {
		raw = block.Bytes
	}
	return x509.ParseCertificate(raw)
}
