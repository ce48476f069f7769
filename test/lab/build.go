package lab

import (
	"encoding/json"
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

// ModuleRoot returns the root directory of the Go module that contains the working directory.
func ModuleRoot(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	must.NoError(t, err)
	for ; dir != "/"; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("the test does not run inside the module")
	return ""
}

// builtPackages records the commands that this process has built, because go build takes a second
// even for a binary that is up to date.
var builtPackages sync.Map

// Build returns the path of the binary for a command of this module, such as "cmd/witnessd". The
// script test/integration.sh builds the commands for all suites, and sets QUORATE_PROGRAMS to their
// directory. Without that variable, Build compiles the command into out/lab/bin.
//
// All commands are in one directory, so a witness finds witness-vmfence or witness-bgp once a test has
// called Build for that command.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	if dir := os.Getenv("QUORATE_PROGRAMS"); dir != "" {
		return filepath.Join(dir, filepath.Base(pkg))
	}
	dir := filepath.Join(ModuleRoot(t), "out", "lab", "bin")
	defer lockDir(t, dir).Close()
	if _, done := builtPackages.Load(pkg); !done {
		runShell(t, `go build -buildvcs=false -tags vmclients -o "$1" "./$2"`, dir, pkg)
		builtPackages.Store(pkg, true)
	}
	return filepath.Join(dir, filepath.Base(pkg))
}

// BuildAt is like [Build], but compiles the source of another commit. The program reports the given
// version.
func BuildAt(t testing.TB, commit, version, pkg string) string {
	t.Helper()
	commit = strings.TrimSpace(runShell(t, `git rev-parse --verify "$1^{commit}"`, commit))
	dir := filepath.Join(ModuleRoot(t), "out", "lab", "bin", commit+version)
	defer lockDir(t, dir).Close()
	program := filepath.Join(dir, filepath.Base(pkg))
	if _, err := os.Stat(program); err != nil {
		runShell(t, `git archive "$1" | tar -x -C "$2" && cd "$2" && go build -buildvcs=false -ldflags "-X `+
			`main.version=$3" -o "$5.new" "./$4" && mv "$5.new" "$5"`,
			commit, t.TempDir(), version, pkg, program)
	}
	return program
}

// WithCommit returns a function for [WitnessOptions.Prepare] that makes a witness run the witnessd
// of another commit.
func WithCommit(t testing.TB, commit string) func(*Node) {
	program := BuildAt(t, commit, "dev", "cmd/witnessd")
	return func(n *Node) { n.Program = program }
}

// BaselineCommit returns the last commit that recorded the upgrade baseline. The backup identifies
// that commit, because it is encrypted differently in each recording.
func BaselineCommit(t testing.TB) string {
	t.Helper()
	must.Equal(t, runShell(t, "git rev-parse --is-shallow-repository"), "false\n", "the full Git history is required")
	return strings.TrimSpace(runShell(t, "git log -1 --format=%H -- 'test/baseline/testdata/*.backup'"))
}

// BuildNextRelease returns the path of a witnessd that is built from this tree with the next
// feature level. It is the target of upgrade tests while the tree has the level of the baseline.
func BuildNextRelease(t testing.TB) string {
	t.Helper()
	return BuildWith(t, t.TempDir(), "next", "cmd/witnessd", NextFeatureLevel(t))
}

// Overlay maps the paths of source files to the content that a build uses in their place.
type Overlay map[string]string

// NextFeatureLevel returns an overlay that raises the highest feature level by one.
func NextFeatureLevel(t testing.TB) Overlay {
	t.Helper()
	source := filepath.Join(ModuleRoot(t), "witness", "entry", "level.go")
	return insertAfter(t, source, "const MaxFeatureLevel = ", "1 + ")
}

// insertAfter returns an overlay that inserts text after the first marker in a source file.
func insertAfter(t testing.TB, source, marker, text string) Overlay {
	t.Helper()
	before, after, found := strings.Cut(ReadFile(t, source), marker)
	if !found {
		t.Fatalf("%s does not contain %q; update the overlay", source, marker)
	}
	return Overlay{source: before + marker + text + after}
}

// BuildWith compiles a command with overlays into dir, and returns the path of the program. The
// program reports the given version.
func BuildWith(t testing.TB, dir, version, pkg string, overlays ...Overlay) string {
	t.Helper()
	temp, replace := t.TempDir(), map[string]string{}
	for _, overlay := range overlays {
		for path, content := range overlay {
			replace[path] = WriteFile(t, temp, fmt.Sprint(len(replace), ".go"), content)
		}
	}
	index := must.Get(json.Marshal(map[string]any{"Replace": replace}))(t)
	program := filepath.Join(dir, filepath.Base(pkg))
	runShell(t, `go build -buildvcs=false -overlay "$1" -ldflags "-X main.version=$2" -o "$3" "./$4"`,
		WriteFile(t, temp, "overlay.json", string(index)), version, program, pkg)
	return program
}

// lockDir creates a directory and locks it until the returned file is closed. Suites run in
// parallel, and a binary cannot be started while another suite is writing it.
func lockDir(t testing.TB, dir string) *os.File {
	t.Helper()
	must.NoError(t, os.MkdirAll(dir, 0o755))
	f := must.Get(os.Open(dir))(t)
	must.NoError(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
	return f
}

// runShell runs a script in the module's root directory, and returns its combined output. The
// script inherits the environment, so it uses the Go toolchain of the user who runs the tests.
func runShell(t testing.TB, script string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = ModuleRoot(t), append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", script, args, err, out)
	}
	return string(out)
}
