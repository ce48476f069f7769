//go:build integration

package update

import (
	"errors"
	"math/rand/v2"
	"os/exec"
	"testing"
)

// TestIsNewerMatchesSystemd checks that the boot loader orders our versions as IsNewer does.
func TestIsNewerMatchesSystemd(t *testing.T) {
	for i := range len(ascendingVersions) - 1 {
		older, newer := NormalizeVersion(ascendingVersions[i]), NormalizeVersion(ascendingVersions[i+1])
		if !isNewerForSystemd(t, newer, older) || isNewerForSystemd(t, older, newer) {
			t.Errorf("the boot loader does not take %s for newer than %s", newer, older)
		}
	}
}

// TestCompareMatchesSystemd checks that compareVersions also agrees with systemd on random strings
// that are not realistic versions.
func TestCompareMatchesSystemd(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	version := func() (s string) {
		for range 1 + random.IntN(6) {
			s += []string{"0", "1", "02", "10", "~", "-", "^", ".", "a", "rc", "Z", "_"}[random.IntN(12)]
		}
		return s
	}
	for range 100 {
		if a, b := version(), version(); (compareVersions(a, b) > 0) != isNewerForSystemd(t, a, b) {
			t.Errorf("%q and %q: %d", a, b, compareVersions(a, b))
		}
	}
}

// isNewerForSystemd reports whether systemd-analyze considers a newer than b. It uses the same code
// as systemd's boot loader.
func isNewerForSystemd(t *testing.T, a, b string) bool {
	t.Helper()
	err := exec.Command("systemd-analyze", "compare-versions", "--", a, "gt", b).Run()
	var no *exec.ExitError
	if err != nil && (!errors.As(err, &no) || no.ExitCode() != 1) {
		t.Fatal(err)
	}
	return err == nil
}
