package update

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"io"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// readVerified verifies an update as a machine does, and returns its EFI file.
func readVerified(raw []byte, key ed25519.PublicKey) ([]byte, error) {
	u, err := Open(bytes.NewReader(raw), int64(len(raw)), key)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(u)
}

func TestSignature(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	must.NoError(t, err)
	efi := bytes.Repeat([]byte("kernel"), 1000)
	signed := must.Get(Sign(efi, private))(t)
	if got, err := readVerified(signed, public); err != nil || !bytes.Equal(got, efi) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	opened, err := Open(bytes.NewReader(signed), int64(len(signed)), public)
	if err != nil || opened.VerifyCopy(bytes.NewReader(efi[1:])) == nil {
		t.Errorf("want a copy without its first byte to fail verification: %v", err)
	}
	otherKey, _, _ := ed25519.GenerateKey(nil)
	if _, err := readVerified(signed, otherKey); err == nil {
		t.Error("an update that was signed with another key was accepted")
	}
	for name, bad := range map[string][]byte{
		"cut off": signed[:len(signed)-100],
		"longer":  append(bytes.Clone(signed), 0),
		"empty":   nil,
	} {
		if _, err := readVerified(bad, public); err == nil {
			t.Errorf("%s was accepted, want an error", name)
		}
	}
	for _, at := range []int{0, 3000, len(efi) - 1, len(efi), len(signed) - 1} {
		bad := bytes.Clone(signed)
		bad[at] ^= 1
		if _, err := readVerified(bad, public); err == nil {
			t.Errorf("a changed byte at %d was accepted, want an error", at)
		}
	}
}

func TestKeyFile(t *testing.T) {
	_, private, _ := ed25519.GenerateKey(nil)
	der := must.Get(x509.MarshalPKCS8PrivateKey(private))(t)
	got, err := ParseKey(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	if err != nil || !got.Equal(private) {
		t.Errorf("%v", err)
	}
	if _, err := ParseKey([]byte("no key")); err == nil {
		t.Error("arbitrary text was accepted as a key")
	}
	if _, err := ReadRelease(strings.NewReader("no program")); err == nil {
		t.Error("arbitrary text was accepted as an EFI file")
	}
}
