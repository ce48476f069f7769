//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"testing"
)

// TestForgetAttempt: a certificate that is left of an attempt would make `witnessctl join`
// take the machine for a witness, whatever token it gets.
func TestForgetAttempt(t *testing.T) {
	dir := t.TempDir()
	if err := forgetAttempt(dir); err != nil {
		t.Errorf("the first attempt: %v", err)
	}
	if err := os.Mkdir(filepath.Join(dir, "identity"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"node.key", "node.pem", "ca.key"} {
		if err := os.WriteFile(filepath.Join(dir, "identity", name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := forgetAttempt(dir); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(filepath.Join(dir, "identity")); err != nil || len(left) != 1 || left[0].Name() != "node.key" {
		t.Errorf("left: %v, %v", left, err)
	}
}
