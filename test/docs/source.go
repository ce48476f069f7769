package docs

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// Text is a part of a file. Path is relative to the root of the repository, and Line is the first
// line of the part.
type Text struct {
	Path    string
	Line    int
	Content string
}

// LineAt returns the line of the file that contains an offset of the content.
func (x Text) LineAt(offset int) int { return x.Line + strings.Count(x.Content[:offset], "\n") }

// Root returns the root directory of the repository.
func Root(t testing.TB) string {
	t.Helper()
	for dir := must.Get(os.Getwd())(t); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("the working directory is not in a Go module")
	return ""
}

// Repository returns the files of the repository.
func Repository(t testing.TB) fs.FS { return os.DirFS(Root(t)) }

// readFiles returns the source files that a filter accepts. It fails the test if there are none.
func readFiles(t testing.TB, repo fs.FS, accept func(name string) bool) (files []Text) {
	t.Helper()
	must.NoError(t, fs.WalkDir(repo, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && !isSourceDirectory(name):
			return fs.SkipDir
		case !d.Type().IsRegular() || !accept(name):
			return nil
		}
		raw, err := fs.ReadFile(repo, name)
		files = append(files, Text{name, 1, string(raw)})
		return err
	}))
	if len(files) == 0 {
		t.Fatal("no files were found, so nothing would be checked")
	}
	return files
}

// isSourceDirectory reports whether a directory is searched. Build output, vendored code and hidden
// directories other than those of the CI are not.
func isSourceDirectory(name string) bool {
	if strings.HasPrefix(name, ".") {
		top, _, _ := strings.Cut(name, "/")
		return slices.Contains([]string{".", ".ci", ".github"}, top)
	}
	return !slices.Contains([]string{"out", "bin", "vendor"}, name)
}

// Pages returns all Markdown files, except for those in test/, which are parts of generated pages.
func Pages(t testing.TB, repo fs.FS) []Text {
	t.Helper()
	return readFiles(t, repo, func(name string) bool {
		return path.Ext(name) == ".md" && !strings.HasPrefix(name, "test/")
	})
}

// UserPages returns the README and the pages in docs/, except for the developer documentation.
func UserPages(t testing.TB, repo fs.FS) []Text {
	t.Helper()
	return slices.DeleteFunc(Pages(t, repo), func(page Text) bool {
		isUserDoc := strings.HasPrefix(page.Path, "docs/") && !strings.HasPrefix(page.Path, "docs/dev/")
		return !isUserDoc && page.Path != "README.md"
	})
}

// CheckExamples loads each file in examples/ whose name matches prefix*.yaml. It also checks that
// load rejects the same file with an additional unknown key.
func CheckExamples(t *testing.T, prefix string, load func(file string) error) {
	t.Helper()
	files := must.Get(filepath.Glob(filepath.Join(Root(t), "examples", "*", prefix+"*.yaml")))(t)
	if len(files) == 0 {
		t.Fatalf("no file matches examples/*/%s*.yaml", prefix)
	}
	for _, file := range files {
		if err := load(file); err != nil {
			t.Errorf("%s is invalid: %v", file, err)
		}
	}
	invalid := string(must.ReadFile(t, files[0])) + "\nno_such_key: 1\n"
	err := load(must.WriteFile(t, filepath.Join(t.TempDir(), prefix+".yaml"), invalid))
	if err == nil || !strings.Contains(err.Error(), "no_such_key") {
		t.Errorf("an unknown key in %s is not reported: %v", files[0], err)
	}
}
