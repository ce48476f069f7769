package command

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

var manDir = flag.String("man", "", "write the manual pages to this directory")

// TestManPages generates the manual pages. `make release` passes -man to keep them.
func TestManPages(t *testing.T) {
	t.Setenv("QUORATE_SERVER", "")
	t.Setenv("USER", "")
	dir := t.TempDir()
	if *manDir != "" {
		dir = *manDir
	}
	must.NoError(t, image.WriteManPages(New("dev"), "8", dir))
	page, err := os.ReadFile(filepath.Join(dir, "witnessd.8"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
