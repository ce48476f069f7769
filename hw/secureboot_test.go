package hw

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestSecureBoot(t *testing.T) {
	dir := t.TempDir()
	r := Root(dir)
	if got := r.SecureBoot(); got != "" || r.SecureBootDB() != nil {
		t.Errorf("without UEFI: %q", got)
	}
	must.NoError(t, os.MkdirAll(filepath.Join(dir, efiVariables), 0o700))
	set := func(name string, value ...byte) {
		must.NoError(t,
			os.WriteFile(filepath.Join(dir, efiVariables, name), append([]byte{6, 0, 0, 0}, value...), 0o600))
	}
	for _, c := range []struct {
		on, setup byte
		want      SecureBoot
	}{{1, 0, SecureBootOn}, {0, 0, SecureBootOff}, {0, 1, SecureBootSetup}} {
		set("SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c", c.on)
		set("SetupMode-8be4df61-93ca-11d2-aa0d-00e098032b8c", c.setup)
		if got := r.SecureBoot(); got != c.want {
			t.Errorf("SecureBoot=%d SetupMode=%d: %q, want %q", c.on, c.setup, got, c.want)
		}
	}
	set("db-d719b2cb-3d3a-4596-a3bc-dad00e67656f", 1, 2, 3)
	if got := string(r.SecureBootDB()); got != "\x01\x02\x03" {
		t.Errorf("db = %q", got)
	}
}
