//go:build linux

package pid1

import (
	"os"
	"path/filepath"
	"testing"
)

// TestRevisedConfiguration: the owner of an appliance can change how its witness works,
// but not turn it into another one by accident.
func TestRevisedConfiguration(t *testing.T) {
	to := t.TempDir()
	if err := os.WriteFile(filepath.Join(to, nodeName), []byte("node: w1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		files map[string]string
		want  bool
	}{
		{map[string]string{nodeName: "node: w1\nlog: {level: debug}\n"}, true},
		{map[string]string{nodeName: "node: w2\n"}, false},
		{map[string]string{nodeName: "log: {level: debug}\n"}, false},
		{map[string]string{nodeName: "node: w1\n", "node.key": "another"}, false},
		{map[string]string{}, false},
	} {
		from := t.TempDir()
		for name, text := range c.files {
			if err := os.WriteFile(filepath.Join(from, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := isRevised(from, to); got != c.want {
			t.Errorf("%v: %t", c.files, got)
		}
	}
}
