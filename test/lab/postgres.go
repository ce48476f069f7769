package lab

import (
	"path/filepath"
	"slices"
	"testing"
)

// PostgresBinDir returns the program directory of the newest installed PostgreSQL, for Patroni's
// bin_dir setting. The version differs between Debian releases (see test/root.sh).
func PostgresBinDir(t testing.TB) string {
	t.Helper()
	// The pattern matches version 10 and later.
	folders, err := filepath.Glob("/usr/lib/postgresql/[0-9][0-9]/bin")
	if err != nil || len(folders) == 0 {
		t.Fatal("there is no PostgreSQL in /usr/lib/postgresql: test/install.sh installs it")
	}
	return slices.Max(folders)
}
