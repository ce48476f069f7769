package lab

import (
	"path/filepath"
	"slices"
	"testing"
)

// PostgresBinDir is the folder of the programs of the newest PostgresBinDir of this machine, as Patroni's bin_dir names it. Each
// Debian has another one (test/root.sh).
func PostgresBinDir(t testing.TB) string {
	t.Helper()
	folders, err := filepath.Glob("/usr/lib/postgresql/[0-9][0-9]/bin") // the versions since 10
	if err != nil || len(folders) == 0 {
		t.Fatal("there is no PostgreSQL in /usr/lib/postgresql: test/install.sh installs it")
	}
	return slices.Max(folders)
}
