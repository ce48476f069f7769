//go:build integration

package update

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// TestEachWorkTreeChangeGivesNewerVersion changes a Git repository step by step, and checks that
// version.sh prints a version that is newer than all earlier ones after each step.
func TestEachWorkTreeChangeGivesNewerVersion(t *testing.T) {
	script := must.Get(filepath.Abs("../version.sh"))(t)
	dir := t.TempDir()
	version := func(step string) string {
		cmd := exec.Command("bash", "-ec", `
			edit() { echo $1 >>$2; touch -d @$((1800000000 + $1)) $2; }
			commit() { edit $1 a.go; git add .; GIT_COMMITTER_DATE="$((1800000000 + $1)) ${2:-+0000}" git -c user.name=a -c user.email=a@example.org commit -qm m; }
			`+step+`; "$0" $(git describe --tags --match 'v*' --always --dirty 2>/dev/null || echo dev)`, script)
		cmd.Dir, cmd.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", step, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	// These versions were built without a timestamp.
	before := []string{"dev", "fe86080", "999999999999", "9999999-dirty", "v0.1.0-53-g11b1aa4"}
	for _, step := range []string{
		"git init -q -b main; commit 0",
		"commit 1 -1100",
		"edit 5 a.go",
		"edit 20 a.go",
		"commit 1",
		"commit 1",
		"edit 30 new.go",
		"commit 40",
		"git tag v0.2.0-rc1",
		"git tag -d v0.2.0-rc1 >/dev/null; git tag v0.2.0",
		"rm new.go",
		"commit 50",
		"git checkout -q -b side HEAD~3; commit 60",
		"commit 70; git archive --prefix=copy/ HEAD | tar -x --warning=no-timestamp; cd copy",
	} {
		v := version(step)
		t.Logf("%s is %s", v, NormalizeVersion(v))
		for _, old := range before {
			isNewer := IsNewer(v, old) && !IsNewer(old, v)
			normalizedNew, normalizedOld := NormalizeVersion(v), NormalizeVersion(old)
			if !isNewer || !IsNewer(normalizedNew, normalizedOld) ||
				!isNewerForSystemd(t, normalizedNew, normalizedOld) {
				t.Errorf("after %q: %s is not newer than %s", step, v, old)
			}
		}
		before = append(before, v)
	}
}
