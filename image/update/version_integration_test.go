//go:build integration

package update

import (
	"errors"
	"math/rand/v2"
	"os/exec"
	"testing"
)

// TestNewerAsSystemd: the boot loader chooses among our versions as we do.
func TestNewerAsSystemd(t *testing.T) {
	for i := range len(order) - 1 {
		older, newer := NormalizeVersion(order[i]), NormalizeVersion(order[i+1])
		if !sorted(t, newer, older) || sorted(t, older, newer) {
			t.Errorf("the boot loader does not take %s for newer than %s", newer, older)
		}
	}
}

// TestCompareAsSystemd compares what no version looks like, too.
func TestCompareAsSystemd(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	version := func() (s string) {
		for range 1 + random.IntN(6) {
			s += []string{"0", "1", "02", "10", "~", "-", "^", ".", "a", "rc", "Z", "_"}[random.IntN(12)]
		}
		return s
	}
	for range 100 {
		if a, b := version(), version(); (compare(a, b) > 0) != sorted(t, a, b) {
			t.Errorf("%q and %q: %d", a, b, compare(a, b))
		}
	}
}

// sorted asks the code that systemd's boot loader has, too, whether a is newer than b.
func sorted(t *testing.T, a, b string) bool {
	t.Helper()
	err := exec.Command("systemd-analyze", "compare-versions", "--", a, "gt", b).Run()
	var no *exec.ExitError
	if err != nil && (!errors.As(err, &no) || no.ExitCode() != 1) {
		t.Fatal(err)
	}
	return err == nil
}
