package arch

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// renameCall matches a rename by any package or value, including os.Root and the system calls.
var renameCall = regexp.MustCompile(`(\w+)\.Rename(at2?)?\b`)

// allowedRenames lists the files that rename something other than a file that they have written,
// or that need a different order of syncs, each with the reason.
var allowedRenames = map[string]string{
	"image/pid1/upgrade.go":                      "on FAT, the file must be synced before its directory",
	"witness/agent/state.go":                     "it changes with every renewal, and is ignored after a reboot",
	"witness/metrics/profiler.go":                "it moves a socket",
	"witness/agent/driver/pacemaker/resource.go": "it moves a marker that must not outlive the boot",
}

// hasDirectRename reports whether Go source code renames a file without the package atomicfile.
func hasDirectRename(source string) bool {
	for _, match := range renameCall.FindAllStringSubmatch(source, -1) {
		if match[1] != "atomicfile" {
			return true
		}
	}
	return false
}

// TestFilesAreReplacedOnlyByAtomicfile forbids direct renames, because a power cut can undo a
// rename unless the directory is synced.
func TestFilesAreReplacedOnlyByAtomicfile(t *testing.T) {
	for _, source := range []string{"os.Rename(a, b)", "root.Rename(a, b)", "unix.Renameat2(0, a, 0, b, 0)"} {
		if !hasDirectRename(source) {
			t.Errorf("%s is not recognized as a rename", source)
		}
	}
	for _, file := range goFiles(t) {
		isTest := strings.HasSuffix(file, "_test.go") || isWithin(file, "test")
		if isTest || isWithin(file, "internal/atomicfile") {
			continue
		}
		renames := hasDirectRename(string(must.ReadFile(t, filepath.Join("../..", file))))
		_, allowed := allowedRenames[file]
		if renames && !allowed {
			t.Errorf("%s renames a file: use internal/atomicfile, which also syncs the directory", file)
		}
		if allowed && !renames {
			t.Errorf("%s no longer renames a file: remove it from allowedRenames", file)
		}
	}
}
