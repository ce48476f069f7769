package docs

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// repositoryOf returns a repository in memory. The arguments are pairs of a name and a content.
func repositoryOf(namesAndContents ...string) fstest.MapFS {
	repo := fstest.MapFS{}
	for pair := range slices.Chunk(namesAndContents, 2) {
		repo[pair[0]] = &fstest.MapFile{Data: []byte(pair[1])}
	}
	return repo
}

// expectProblem requires exactly one problem that contains want, or no problem if want is empty.
func expectProblem(t *testing.T, input string, problems []string, want string) {
	t.Helper()
	if want == "" && len(problems) == 0 {
		return
	}
	isExpected := len(problems) == 1 && strings.Contains(problems[0], want)
	if want == "" || !isExpected {
		t.Errorf("%q has the problems %q, want %q", input, problems, want)
	}
}

// checkRepository reports the problems that a check finds in the real repository.
func checkRepository(t *testing.T, check func(testing.TB, fs.FS) []string) {
	t.Helper()
	for _, problem := range check(t, Repository(t)) {
		t.Error(problem)
	}
}

func pathExists(repo fs.FS, name string) bool {
	_, err := fs.Stat(repo, name)
	return err == nil
}
