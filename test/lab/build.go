package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// Build builds a command of this module, such as "cmd/witnessd", for a test in a folder of test/, and returns the path of
// its binary. All of them lie in out/lab/bin, and one that is up to date is left alone.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Fatalf("build %s: %v", pkg, err)
		}
	}
	top, err := filepath.Abs("../..")
	must(err)
	dir := filepath.Join(top, "out", "lab", "bin")
	must(os.MkdirAll(dir, 0o755))
	// Suites run side by side, and a binary that another one is writing cannot be started.
	lock, err := os.Open(dir)
	must(err)
	defer lock.Close()
	must(syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
	cmd := exec.CommandContext(t.Context(), "go", "build", "-buildvcs=false", "-o", dir, "./"+pkg)
	cmd.Dir, cmd.Env = top, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return filepath.Join(dir, filepath.Base(pkg))
}
