//go:build integration

package api

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// tools holds the directory of a working copy of testdata/tools. That separate module has the
// generators, validators and clients, with pinned versions. The copy always has the same path, so
// that Go's build cache can be reused.
var tools struct {
	sync.Mutex
	dir string
}

// runToolScript runs a shell script in the working copy of testdata/tools, and returns its standard
// output. Only one script runs at a time. In the script, `build PACKAGE…` puts programs into bin/.
// Most are built without optimization, because they run only once.
func runToolScript(t *testing.T, script string, args ...string) string {
	t.Helper()
	tools.Lock()
	defer tools.Unlock()
	if tools.dir == "" {
		dir := filepath.Join(lab.ModuleRoot(t), "out", "lab", "tools")
		must.NoError(t, os.RemoveAll(dir))
		must.NoError(t, os.CopyFS(dir, os.DirFS("testdata/tools")))
		tools.dir = dir
	}
	const prelude = `set -eu
		build() { go build -buildvcs=false -ldflags=-s -gcflags='all=-N -l -dwarf=false' -gcflags=std= -gcflags=github.com/getkin/...= -o bin/ "$@"; }
		packages() { [ -d node_modules ] || npm ci --ignore-scripts --no-audit --no-fund >&2; }
	`
	var stderr strings.Builder
	// The script runs with nice, so that the compilers do not delay concurrent tests.
	cmd := exec.CommandContext(t.Context(), "nice", append([]string{"sh", "-c", prelude + script, "sh"}, args...)...)
	cmd.Dir = tools.dir
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}

// downloadFiles saves what a witness serves at the given paths in a new directory, and returns that
// directory.
func downloadFiles(t *testing.T, api lab.APIClient, n *lab.Node, paths ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for _, path := range paths {
		status, text, err := api.Call(t.Context(), "GET", n.URL()+"/"+path, "", nil)
		if status != 200 || err != nil {
			t.Fatalf("%s: %d %s %v", path, status, text, err)
		}
		lab.WriteFile(t, dir, path, text)
	}
	return dir
}
