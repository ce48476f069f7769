package lab

import (
	"fmt"
	"path/filepath"
	"slices"
)

// PostgreSQL is the folder of the programs of the newest PostgreSQL of this machine, as Patroni's bin_dir names it. Each
// Debian has another one (test/root.sh).
func PostgreSQL() (string, error) {
	folders, err := filepath.Glob("/usr/lib/postgresql/[0-9][0-9]/bin") // the versions since 10
	if err != nil || len(folders) == 0 {
		return "", fmt.Errorf("there is no PostgreSQL in /usr/lib/postgresql: test/install.sh installs it")
	}
	return slices.Max(folders), nil
}
