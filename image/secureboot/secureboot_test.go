package secureboot

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"debug/pe"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/foxboron/go-uefi/authenticode"

	"github.com/quorate/quorate/image/update"
	"github.com/quorate/quorate/test/must"
)

// testProgram returns a 64-bit EFI program with one section and some trailing bytes.
func testProgram() []byte {
	b := make([]byte, 1024+512, 1024+512+64)
	le := binary.LittleEndian
	copy(b, "MZ")
	le.PutUint32(b[0x3c:], 64)
	copy(b[64:], "PE\x00\x00\x64\x86\x01\x00")
	le.PutUint16(b[64+20:], 240)
	opt := b[64+24:]
	for at, n := range map[int]uint32{0: 0x20b, 32: 4096, 36: 512, 60: 1024, 108: 16} {
		le.PutUint32(opt[at:], n)
	}
	copy(opt[240:], ".text")
	for at, n := range map[int]uint32{8: 100, 12: 4096, 16: 512, 20: 1024} {
		le.PutUint32(opt[240+at:], n)
	}
	copy(b[1024:], "code")
	return append(b, "odd"...)
}

// dbVariable returns the db variable as the firmware exposes it: db.auth without the signature by
// KEK.
func dbVariable(s *Signer) []byte {
	raw := s.EnrollVariables["db.auth"]
	return raw[16+binary.LittleEndian.Uint32(raw[16:]):]
}

// verifySignature verifies a signature as the firmware does. The library's own check cannot be
// used, because it requires a timestamp.
func verifySignature(efi []byte, cert *x509.Certificate) error {
	program, err := authenticode.Parse(bytes.NewReader(efi))
	if err != nil {
		return err
	}
	found, err := program.Signatures()
	if err != nil || len(found) != 1 {
		return fmt.Errorf("%d signatures, %w", len(found), err)
	}
	sig, err := authenticode.ParseAuthenticode(found[0].Certificate)
	if err != nil {
		return err
	}
	if !bytes.Equal(sig.Digest, program.Hash(crypto.SHA256)) {
		return errors.New("it is of another program")
	}
	var content asn1.RawValue
	if _, err := asn1.Unmarshal(sig.Pkcs.ContentInfo, &content); err != nil {
		return err
	}
	return cert.CheckSignature(x509.SHA256WithRSA, content.Bytes, sig.Pkcs.SignerInfo[0].EncryptedDigest)
}

func TestSign(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	must.NoError(t, GenerateKeys(dir, "Quorate of the Northern Hospital", nil))
	s := must.Get(Load(dir))(t)
	must.NoError(t, GenerateKeys(other, "somebody", nil))
	otherSigner := must.Get(Load(other))(t)
	signed := must.Get(s.Sign(testProgram()))(t)
	if again, _ := s.Sign(testProgram()); !bytes.Equal(signed, again) {
		t.Error("the same program has two signatures")
	}
	if _, err := pe.NewFile(bytes.NewReader(signed)); err != nil {
		t.Errorf("the signed file is no program any more: %v", err)
	}
	if err := verifySignature(signed, s.cert); err != nil {
		t.Errorf("the signature does not hold: %v", err)
	}
	altered := bytes.Clone(signed)
	altered[1030] ^= 1
	if verifySignature(altered, s.cert) == nil {
		t.Error("the signature covers less than the program")
	}
	if err := update.CheckBootable(bytes.NewReader(signed), dbVariable(s)); err != nil {
		t.Errorf("a machine refuses its own version: %v", err)
	}
	for name, err := range map[string]error{
		"unsigned":             update.CheckBootable(bytes.NewReader(testProgram()), dbVariable(s)),
		"with another key":     update.CheckBootable(bytes.NewReader(signed), dbVariable(otherSigner)),
		"without keys":         update.CheckBootable(bytes.NewReader(signed), nil),
		"no program":           update.CheckBootable(strings.NewReader("MZ"), dbVariable(s)),
		"with half a variable": update.CheckBootable(bytes.NewReader(signed), dbVariable(s)[:200]),
	} {
		if err == nil {
			t.Errorf("%s: taken", name)
		}
	}
}

// TestGenerateKeysKeepsExistingKeys checks that existing keys are never replaced, that Load works
// without the private keys of PK and KEK, and that additional trusted certificates are in db.
func TestGenerateKeysKeepsExistingKeys(t *testing.T) {
	dir := t.TempDir()
	must.NoError(t, GenerateKeys(dir, "a", nil))
	raw := must.ReadFile(t, filepath.Join(dir, "PK.crt"))
	cert, err := ParseCertificate(raw)
	if err != nil || cert.Subject.CommonName != "a PK" {
		t.Fatalf("%v, %v", cert, err)
	}
	if err := GenerateKeys(dir, "b", nil); err == nil {
		t.Error("keys are replaced")
	}
	for _, name := range []string{"PK.key", "KEK.key"} {
		must.NoError(t, os.Remove(filepath.Join(dir, name)))
	}
	must.Get(Load(dir))(t)
	must.NoError(t, os.Remove(filepath.Join(dir, "db.auth")))
	if _, err := Load(dir); err == nil {
		t.Error("without its variable a firmware learns no key")
	}

	trusting := t.TempDir()
	must.NoError(t, GenerateKeys(trusting, "c", []*x509.Certificate{cert}))
	s := must.Get(Load(trusting))(t)
	if n := bytes.Count(dbVariable(s), cert.Raw); n != 1 {
		t.Errorf("the certificate that is trusted besides is there %d times", n)
	}
}
