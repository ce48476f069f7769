// Package secureboot generates an owner's keys for UEFI Secure Boot, and signs the programs that
// machines with these keys may boot. See the UEFI specification 2.10, chapter 32.
//
// A machine has three keys. The platform key (PK) identifies the owner, and signs the key exchange
// key (KEK). KEK signs the signature database (db), and programs are signed with a key in db. Only
// the db key is needed for each new version, so the other two can be locked away after they have
// been generated.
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

// keyNames lists the three UEFI variables. Each is signed with the key of the one before it.
var keyNames = []string{"PK", "KEK", "db"}

var efiVariables = map[string]efivar.Efivar{"PK": efivar.PK, "KEK": efivar.KEK, "db": efivar.Db}

// rsaKeyBits is the key size that all firmware supports. Support for longer keys is optional.
const rsaKeyBits = 2048

// validityYears is the lifetime of the certificates. Firmware does not check it.
const validityYears = 30

type keyPair struct {
	key  *rsa.PrivateKey
	cert *x509.Certificate
}

// GenerateKeys generates the Secure Boot keys of an owner in dir. For each of PK, KEK and db, it
// writes a private key (.key), a certificate (.crt), and the signed variable (.auth) that
// systemd-boot enrolls in the firmware.
//
// The certificates in trust are added to db, so that programs signed with them can run too. An
// example is Microsoft's certificate for the firmware of expansion cards. GenerateKeys returns an
// error if dir already contains one of the keys.
func GenerateKeys(dir, owner string, trust []*x509.Certificate) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, name := range keyNames {
		if _, err := os.Stat(filepath.Join(dir, name+".key")); !errors.Is(err, fs.ErrNotExist) {
			return errors.Join(fmt.Errorf("the directory %q already contains keys. They were not replaced, because "+
				"existing machines would not boot images signed with new keys. Use another directory", dir), err)
		}
	}
	ownerGUID := make([]byte, util.SizeofEFIGUID)
	_, _ = rand.Read(ownerGUID) // rand.Read never fails.
	var signer *keyPair
	for _, name := range keyNames {
		keys, err := newKeyPair(owner + " " + name)
		if err != nil {
			return err
		}
		signer = cmp.Or(signer, keys) // PK signs itself.
		list := signature.NewSignatureDatabase()
		certs := []*x509.Certificate{keys.cert}
		if name == "db" {
			certs = append(certs, trust...)
		}
		for _, c := range certs {
			if err := list.Append(signature.CERT_X509_GUID, *util.BytesToGUID(ownerGUID), c.Raw); err != nil {
				return fmt.Errorf("cannot add the certificate of %s to the trusted Secure Boot certificates. Check "+
					"that you did not specify the same certificate twice. Cause: %w", c.Subject, err)
			}
		}
		_, signed, err := signature.SignEFIVariable(efiVariables[name], list, signer.key, signer.cert)
		if err != nil {
			return err
		}
		if err := keys.writeFiles(dir, name, signed.Bytes()); err != nil {
			return err
		}
		signer = keys
	}
	return nil
}

// newKeyPair generates an RSA key, and a self-signed certificate with the given common name.
func newKeyPair(name string) (*keyPair, error) {
	key, err := rsa.GenerateKey(rand.Reader, rsaKeyBits)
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
		NotBefore: now.Add(-24 * time.Hour), NotAfter: now.AddDate(validityYears, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
	}
	raw, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(raw)
	return &keyPair{key, cert}, err
}

// writeFiles writes the private key, the certificate and the signed variable to name.key, name.crt
// and name.auth in dir.
func (p *keyPair) writeFiles(dir, name string, signed []byte) error {
	raw, err := x509.MarshalPKCS8PrivateKey(p.key)
	if err != nil {
		return err
	}
	writeFile := func(extension string, data []byte, mode os.FileMode) error {
		return os.WriteFile(filepath.Join(dir, name+extension), data, mode)
	}
	return errors.Join(
		writeFile(".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}), 0o600),
		writeFile(".crt", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.cert.Raw}), 0o644),
		writeFile(".auth", signed, 0o644))
}

// ParseCertificate parses an X.509 certificate in PEM or DER format.
func ParseCertificate(raw []byte) (*x509.Certificate, error) {
	if block, _ := pem.Decode(raw); block != nil {
		raw = block.Bytes
	}
	return x509.ParseCertificate(raw)
}
