package raftlog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/quorate/quorate/test/must"
)

// A file can belong to root after an operator has run a repair command with sudo.
func TestInaccessibleLogIsNotCalledDamaged(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("file permissions do not apply to root")
	}
	dir := t.TempDir()
	must.NoError(t, must.Get(Open(dir, hclog.NewNullLogger()))(t).Close())
	files := must.Get(filepath.Glob(filepath.Join(dir, logDirName, "*")))(t)
	must.Equal(t, len(files) > 0, true, "the log has files")
	for _, file := range files {
		must.NoError(t, os.Chmod(file, 0))
		_, err := Open(dir, hclog.NewNullLogger())
		if err == nil {
			t.Fatalf("the log was opened without access to %s", file)
		}
		must.Contain(t, err.Error(), "cannot access the Raft log")
		must.NoError(t, os.Chmod(file, 0o600))
	}
}
