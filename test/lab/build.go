package lab

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// ModuleRoot is the folder of the module.
func ModuleRoot(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for must.NoError(t, err); dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("the test does not run inside the module")
	return ""
}

// built has the commands that this process has built: even to find one up to date takes Go a second.
var built sync.Map

// Build returns the path of a command of this module, such as "cmd/witnessd". test/integration.sh has built them for all
// suites, and says where in QUORATE_PROGRAMS; without it they are built into out/lab/bin.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	if dir := os.Getenv("QUORATE_PROGRAMS"); dir != "" {
		return filepath.Join(dir, filepath.Base(pkg))
	}
	dir := filepath.Join(ModuleRoot(t), "out", "lab", "bin")
	defer lock(t, dir).Close()
	if _, done := built.Load(pkg); !done {
		shell(t, `go build -buildvcs=false -o "$1" "./$2"`, dir, pkg)
		built.Store(pkg, true)
	}
	return filepath.Join(dir, filepath.Base(pkg))
}

// BuildAt is [Build] of another commit, whose program then calls itself that version.
func BuildAt(t testing.TB, commit, version, pkg string) string {
	t.Helper()
	commit = strings.TrimSpace(shell(t, `git rev-parse --verify "$1^{commit}"`, commit))
	dir := filepath.Join(ModuleRoot(t), "out", "lab", "bin", commit+version)
	defer lock(t, dir).Close()
	program := filepath.Join(dir, filepath.Base(pkg))
	if _, err := os.Stat(program); err != nil {
		shell(t, `git archive "$1" | tar -x -C "$2" && cd "$2" && go build -buildvcs=false -ldflags "-X main.version=$3" -o "$5.new" "./$4" && mv "$5.new" "$5"`,
			commit, t.TempDir(), version, pkg, program)
	}
	return program
}

// WithCommit prepares witnesses to run the witnessd of another commit.
func WithCommit(t testing.TB, commit string) func(*Node) {
	program := BuildAt(t, commit, "dev", "cmd/witnessd")
	return func(n *Node) { n.Program = program }
}

// BuildNextRelease returns the path of a witnessd that is built from this tree with the next feature
// level. It is the target of upgrade tests until there is a real release to upgrade from.
func BuildNextRelease(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	source := filepath.Join(ModuleRoot(t), "witness", "entry", "level.go")
	raised := WriteFile(t, dir, "level.go", strings.Replace(ReadFile(t, source), "const Level = ", "const Level = 1 + ", 1))
	overlay := WriteFile(t, dir, "overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, source, raised))
	program := filepath.Join(dir, "witnessd")
	shell(t, `go build -buildvcs=false -overlay "$1" -ldflags "-X main.version=next" -o "$2" ./cmd/witnessd`, overlay, program)
	return program
}

// lock has a folder until the file is closed: suites run side by side, and a binary that another one is writing cannot be started.
func lock(t testing.TB, dir string) *os.File {
	t.Helper()
	must.NoError(t, os.MkdirAll(dir, 0o755))
	f := must.Get(os.Open(dir))(t)
	must.NoError(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
	return f
}

// shell runs a script in the folder of the module, with the Go of whoever runs the tests.
func shell(t testing.TB, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = ModuleRoot(t), append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", script, args, err, out)
	}
	return string(out)
}
