//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/test/must"
)

// folderWith makes a folder with files at their paths.
func folderWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		putFile(t, dir, name, text)
	}
	return dir
}

func putFile(t *testing.T, dir, name, text string) {
	t.Helper()
	must.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
	must.WriteFile(t, filepath.Join(dir, name), text)
}

// TestForgetAttempt: a certificate that is left of an attempt would make `witnessctl join`
// take the machine for a witness, whatever token it gets.
func TestForgetAttempt(t *testing.T) {
	must.NoError(t, forgetAttempt(t.TempDir())) // the first attempt
	dir := folderWith(t, map[string]string{"identity/node.key": "", "identity/node.pem": "", "identity/ca.key": ""})
	must.NoError(t, forgetAttempt(dir))
	if left, err := os.ReadDir(filepath.Join(dir, "identity")); err != nil || len(left) != 1 || left[0].Name() != "node.key" {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestRevisedConfiguration: the owner of an appliance can change how its witness works,
// but not turn it into another one by accident.
func TestRevisedConfiguration(t *testing.T) {
	to := folderWith(t, map[string]string{nodeName: "name: w1\n"})
	for _, c := range []struct {
		files map[string]string
		want  bool
	}{
		{map[string]string{nodeName: "name: w1\nlog: {level: debug}\n"}, true},
		{map[string]string{nodeName: "name: w2\n"}, false},
		{map[string]string{nodeName: "log: {level: debug}\n"}, false},
		{map[string]string{nodeName: "name: w1\n", "node.key": "another"}, false},
		{map[string]string{}, false},
	} {
		if got := isRevised(folderWith(t, c.files), to); got != c.want {
			t.Errorf("%v: %t", c.files, got)
		}
	}
}

func TestQnetdPart(t *testing.T) {
	const config = "name: w2\nhttp: {listen: \"10.0.2.12:8080\"}\n"
	more := must.Get(withQnetd([]byte(config)))(t)
	whole := append([]byte(config), more...)
	open, err := ports(whole)
	if want := (port{unix.IPPROTO_TCP, 5403}); err != nil || !slices.Contains(open, want) {
		t.Errorf("%s\nopens %v, %v", whole, open, err)
	}
	if again, err := withQnetd(whole); again != nil || err != nil {
		t.Errorf("a configuration that has the part gets it once more: %s, %v", again, err)
	}
}
