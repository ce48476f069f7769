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

// The generators, validators and clients are a module of their own, with pinned versions: testdata/tools. It is built in a copy
// that stays at one place, so that Go's cache knows it again.
var tools struct {
	sync.Mutex
	dir string
}

// inTools runs a script in that copy, one at a time, and returns what it prints. `build PACKAGE…` puts programs into bin/: most are
// built to run once, not fast.
func inTools(t *testing.T, script string, args ...string) string {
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
	var said strings.Builder
	// Other laboratories run beside it, and must not wait for compilers.
	cmd := exec.CommandContext(t.Context(), "nice", append([]string{"sh", "-c", prelude + script, "sh"}, args...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = tools.dir, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS="), &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &said)
	}
	return string(out)
}

// fetch writes what a witness serves at some paths into a folder.
func fetch(t *testing.T, api lab.APIClient, n *lab.Node, paths ...string) (dir string) {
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
