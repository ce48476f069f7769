package atomicfile

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// observeSyncs calls observe in place of every sync until the test ends.
func observeSyncs(t *testing.T, observe func(name string, isDir bool) error) {
	original := syncFile
	t.Cleanup(func() { syncFile = original })
	syncFile = func(f *os.File) error {
		return observe(filepath.Clean(f.Name()), must.Get(f.Stat())(t).IsDir())
	}
}

func TestWriteSyncsTheFileBeforeTheRenameAndTheDirectoryAfterIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "epoch")
	must.NoError(t, Write(path, []byte("old"), 0o600))
	var steps []string
	observeSyncs(t, func(_ string, isDir bool) error {
		kind := map[bool]string{false: "file", true: "directory"}[isDir]
		steps = append(steps, kind+" while "+string(must.ReadFile(t, path)))
		return nil
	})
	must.NoError(t, Write(path, []byte("new"), 0o644))
	if want := []string{"file while old", "directory while new"}; !slices.Equal(steps, want) {
		t.Errorf("synced %q, want %q", steps, want)
	}
	if mode := must.Get(os.Stat(path))(t).Mode(); mode != 0o644 {
		t.Errorf("the mode is %s", mode)
	}
}

func TestFailedSyncIsReportedAndLeavesNoTemporaryFile(t *testing.T) {
	for failsOnDirectory, want := range map[bool]string{false: "old", true: "new"} {
		t.Run(want, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "epoch")
			must.NoError(t, Write(path, []byte("old"), 0o600))
			errDisk := errors.New("disk error")
			observeSyncs(t, func(_ string, isDir bool) error {
				if isDir == failsOnDirectory {
					return errDisk
				}
				return nil
			})
			if err := Write(path, []byte("new"), 0o600); !errors.Is(err, errDisk) {
				t.Errorf("Write returned %v", err)
			}
			if got := string(must.ReadFile(t, path)); got != want {
				t.Errorf("the file contains %q", got)
			}
			if files := must.Get(os.ReadDir(dir))(t); len(files) != 1 {
				t.Errorf("the directory contains %v", files)
			}
		})
	}
}

func TestWriteDoesNotFollowASymbolicLink(t *testing.T) {
	target := filepath.Join(t.TempDir(), "target")
	link := filepath.Join(t.TempDir(), "link")
	must.NoError(t, errors.Join(Write(target, []byte("kept"), 0o600), os.Symlink(target, link)))
	must.NoError(t, Write(link, []byte("new"), 0o600))
	if got := string(must.ReadFile(t, target)); got != "kept" {
		t.Errorf("the target of the link contains %q", got)
	}
}

func TestChangedDirectoriesAreSynced(t *testing.T) {
	top := t.TempDir()
	middle := filepath.Join(top, "a")
	bottom := filepath.Join(middle, "b")
	must.NoError(t, Write(filepath.Join(top, "file"), nil, 0o600))
	var synced []string
	observeSyncs(t, func(name string, _ bool) error {
		synced = append(synced, name)
		return nil
	})
	must.NoError(t, MkdirAll(bottom, 0o700))
	must.NoError(t, Rename(filepath.Join(top, "file"), filepath.Join(bottom, "file")))
	must.NoError(t, Remove(filepath.Join(bottom, "file")))
	if want := []string{top, middle, bottom, top, bottom}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
}
