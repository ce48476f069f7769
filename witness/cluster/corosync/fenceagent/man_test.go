package fenceagent

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"quorate/image"
)

var manDir = flag.String("man", "", "write the manual page to this folder")

// TestManPage makes the manual page; `make release` keeps it.
func TestManPage(t *testing.T) {
	dir := *manDir
	if dir == "" {
		dir = t.TempDir()
	}
	if err := image.ManText("fence_witness", "8", help(), dir); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "fence_witness.8"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
