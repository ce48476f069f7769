package docs

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

var makeCall = regexp.MustCompile("(?m)(?:^|`)(?:[A-Z_]+=\\S+ )*make ([a-z-]+)")

// findUnknownMakeTargets finds make commands in the pages whose target the Makefile does not have.
func findUnknownMakeTargets(t testing.TB, repo fs.FS) (problems []string) {
	makefile := "\n" + string(must.Get(fs.ReadFile(repo, "Makefile"))(t))
	for _, page := range Pages(t, repo) {
		for _, match := range makeCall.FindAllStringSubmatch(page.Content, -1) {
			if !strings.Contains(makefile, "\n"+match[1]+":") {
				problems = append(problems, fmt.Sprintf("%s: the Makefile has no target %s", page.Path, match[1]))
			}
		}
	}
	return problems
}

func TestMakeTargetsExist(t *testing.T) {
	for page, want := range map[string]string{"`make test`": "", "A=b make tests": "no target tests"} {
		expectProblem(t, page, findUnknownMakeTargets(t, repositoryOf("a.md", page, "Makefile", "test:\n")), want)
	}
	checkRepository(t, findUnknownMakeTargets)
}

var (
	goTestCall  = regexp.MustCompile("go test [^`\n]*")
	testPackage = regexp.MustCompile(` \./([\w/-]+)(?: |$)`)
	testName    = regexp.MustCompile(`-run ["']?(Test\w+)`)
)

// findUnknownTests finds commands that would run no test, and would still report success.
func findUnknownTests(t testing.TB, repo fs.FS) (problems []string) {
	for _, page := range Pages(t, repo) {
		for _, call := range goTestCall.FindAllString(page.Content, -1) {
			directory, name := testPackage.FindStringSubmatch(call), testName.FindStringSubmatch(call)
			if directory == nil || name == nil {
				continue
			}
			definesTest := func(file string) bool {
				return strings.Contains(string(must.Get(fs.ReadFile(repo, file))(t)), "func "+name[1])
			}
			if !slices.ContainsFunc(must.Get(fs.Glob(repo, path.Join(directory[1], "*_test.go")))(t), definesTest) {
				problems = append(problems, fmt.Sprintf("%s: %s has no test %s", page.Path, directory[1], name[1]))
			}
		}
	}
	return problems
}

func TestNamedTestsExist(t *testing.T) {
	for page, want := range map[string]string{
		"`go test ./a -run TestA`":  "",
		"`go test ./a -run TestB`":  "no test TestB",
		"go test -v -run TestB ./a": "no test TestB",
	} {
		expectProblem(t, page, findUnknownTests(t, repositoryOf("a.md", page, "a/a_test.go", "func TestA(")), want)
	}
	checkRepository(t, findUnknownTests)
}
