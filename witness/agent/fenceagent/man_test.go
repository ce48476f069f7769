package fenceagent

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

var manDir = flag.String("man", "", "write the manual page to this directory")

// TestManPage generates the manual page. `make release` uses the -man flag to keep it.
func TestManPage(t *testing.T) {
	dir := t.TempDir()
	if *manDir != "" {
		dir = *manDir
	}
	must.NoError(t, image.WriteManPageFromHelp("fence_witness", "8", formatHelp(), dir))
	page, err := os.ReadFile(filepath.Join(dir, "fence_witness.8"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
