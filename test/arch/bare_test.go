package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// needs is what a test does that runs programs or asks for rights: a bare machine has neither.
var needs = regexp.MustCompile(`exec\.LookPath\(|exec\.Command(Context)?\((\w[\w.()]*, )?"([^"]+)"|os\.Gete?uid\(\) [!=]= 0|syscall\.Mount\(`)

// TestBareMachine: `make test` passes on a machine with nothing but Go and make, for an ordinary user, and skips nothing
// there. What needs an installed program or root is an integration test, and test/install.sh installs the program.
func TestBareMachine(t *testing.T) {
	for _, file := range goFiles(t) {
		if !strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, filepath.Join("test", "house")) {
			continue
		}
		raw, err := os.ReadFile(filepath.Join("..", "..", file))
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(string(raw), "//go:build integration") {
			continue
		}
		for _, found := range needs.FindAllStringSubmatch(string(raw), -1) {
			if program := found[3]; program != "go" && program != "sh" {
				t.Errorf("%s: %s needs more than a bare machine has: make it an integration test (//go:build integration)", file, found[0])
			}
		}
	}
}
