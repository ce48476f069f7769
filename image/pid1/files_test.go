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

// tempDirWith creates a temporary directory with the given files, by relative path.
func tempDirWith(t *testing.T, files map[string]string) string {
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

// TestFailedJoinKeepsOnlyTheKey checks that only the private key of a failed join remains. With a
// leftover certificate, `witnessctl join` would consider the machine a witness, whatever token it
// gets.
func TestFailedJoinKeepsOnlyTheKey(t *testing.T) {
	// Before the first attempt, there is nothing to remove.
	must.NoError(t, removePartialIdentity(t.TempDir()))
	dir := tempDirWith(t, map[string]string{"identity/node.key": "", "identity/node.pem": "", "identity/ca.key": ""})
	must.NoError(t, removePartialIdentity(dir))
	if left, err := os.ReadDir(filepath.Join(dir, "identity")); err != nil || len(left) != 1 ||
		left[0].Name() != "node.key" {
		t.Errorf("left: %v, %v", left, err)
	}
}

// TestRevisedConfiguration checks that an operator can replace the configuration of a witness, but
// cannot accidentally turn it into another witness.
func TestRevisedConfiguration(t *testing.T) {
	to := tempDirWith(t, map[string]string{witnessConfigName: "name: w1\n"})
	for _, c := range []struct {
		files map[string]string
		want  bool
	}{
		{map[string]string{witnessConfigName: "name: w1\nlog: {level: debug}\n"}, true},
		{map[string]string{witnessConfigName: "name: w2\n"}, false},
		{map[string]string{witnessConfigName: "log: {level: debug}\n"}, false},
		{map[string]string{witnessConfigName: "name: w1\n", "node.key": "another"}, false},
		{map[string]string{}, false},
	} {
		if got := isConfigUpdate(tempDirWith(t, c.files), to); got != c.want {
			t.Errorf("%v: %t", c.files, got)
		}
	}
}

// TestQnetdConfigSection checks that the generated qnetd section opens its port, and is added only
// once.
func TestQnetdConfigSection(t *testing.T) {
	const config = "name: w2\nhttp: {listen: \"10.0.2.12:8080\"}\n"
	more := must.Get(missingQnetdConfig([]byte(config)))(t)
	whole := append([]byte(config), more...)
	open, err := configuredPorts(whole)
	if want := (firewallPort{unix.IPPROTO_TCP, 5403}); err != nil || !slices.Contains(open, want) {
		t.Errorf("%s\nopens %v, %v", whole, open, err)
	}
	if again, err := missingQnetdConfig(whole); again != nil || err != nil {
		t.Errorf("a configuration that has the part gets it once more: %s, %v", again, err)
	}
}
