package cli

import (
	"flag"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"quorate/image"
)

var manDir = flag.String("man", "", "write the manual pages to this folder")

// TestManPages makes the manual pages; `make release` keeps them.
func TestManPages(t *testing.T) {
	t.Setenv("QUORATE_SERVER", "")
	t.Setenv("USER", "")
	dir := *manDir
	if dir == "" {
		dir = t.TempDir()
	}
	root := newRoot(&app{})
	walk(root, func(c *cobra.Command) {
		if f := c.Flags().Lookup("by"); f != nil {
			f.DefValue = "you@this-machine"
		}
	})
	if err := image.ManPages(root, "1", dir); err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join(dir, "witnessctl.1"))
	if err != nil || len(page) < 500 {
		t.Fatalf("%d bytes, %v", len(page), err)
	}
}
