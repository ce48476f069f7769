package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// nonBareCall matches the calls with which a test runs another program or needs root. A bare
// machine offers neither.
var nonBareCall = regexp.MustCompile(
	`exec\.LookPath\(|exec\.Command(Context)?\(\s*(\w[\w.()]*,\s+)?"([^"]+)"|os\.Gete?uid\(\) [!=]= 0|syscall\.Mount\(`,
)

// TestUnitTestsNeedOnlyGoAndMake checks that `make test` passes for an ordinary user on a machine
// that has only Go and make, and skips nothing there. A test that needs an installed program or
// root must be an integration test, and test/install.sh installs the program.
func TestUnitTestsNeedOnlyGoAndMake(t *testing.T) {
	for _, file := range goFiles(t) {
		if !strings.HasSuffix(file, "_test.go") {
			continue
		}
		raw, err := os.ReadFile(filepath.Join("..", "..", file))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(string(raw), "//go:build integration") {
			continue
		}
		for _, found := range nonBareCall.FindAllStringSubmatch(string(raw), -1) {
			if program := found[3]; program != "go" && program != "sh" {
				t.Errorf(
					"%s: %s needs more than a bare machine has: make it an integration test (//go:build integration)",
					file, found[0],
				)
			}
		}
	}
}
