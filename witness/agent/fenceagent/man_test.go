package fenceagent

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
)

var manDir = flag.String("man", "", "write the manual page to this folder")

// TestManPage makes the manual page; `make release` keeps it.
func TestManPage(t *testing.T) {
	dir := cmp.Or(*manDir, t.TempDir())
	must.NoError(t, image.WriteManPageFromHelp("fence_witness", "8", help(), dir))
	page, err := os.ReadFile(filepath.Join(dir, "fence_witness.8"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
