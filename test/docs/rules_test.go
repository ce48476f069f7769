package docs

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

const architecturePage = "docs/dev/architecture.md"

// functionCitation matches the path of a Go file, and the functions that are named before it, as in
// "`f`, `g` and `Type.h` in `dir/file.go`". The first group has the functions, and may be empty.
// The second group is the path.
var functionCitation = regexp.MustCompile("((?:`[\\w.]+`(?:,|\\s+and|\\s+in)\\s+)*)`([\\w./-]+\\.go)`")

// declaredFunctions returns the names of the functions in a Go file. A method is named Type.method.
func declaredFunctions(repo fs.FS, path string) (names []string, err error) {
	source, err := fs.ReadFile(repo, path)
	if err != nil {
		return nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, declaration := range file.Decls {
		function, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}
		name := function.Name.Name
		if function.Recv != nil {
			receiver := types.ExprString(function.Recv.List[0].Type)
			name = strings.TrimPrefix(receiver, "*") + "." + name
		}
		names = append(names, name)
	}
	return names, nil
}

// checkEnforcingFunctions checks the text of one safety rule. The rule must cite at least one
// function after "Enforced by:", and each cited function must exist in its file.
func checkEnforcingFunctions(repo fs.FS, rule string) (problems []string) {
	_, list, _ := strings.Cut(rule, "Enforced by:")
	citations := functionCitation.FindAllStringSubmatch(list, -1)
	if len(citations) == 0 {
		return []string{`no function is cited after "Enforced by:"`}
	}
	for _, citation := range citations {
		path := citation[2]
		declared, err := declaredFunctions(repo, path)
		if err != nil {
			problems = append(problems, err.Error())
			continue
		}
		cited := inlineCode.FindAllString(citation[1], -1)
		if len(cited) == 0 {
			problems = append(problems, path+" is cited without a function")
		}
		for _, name := range cited {
			if !slices.Contains(declared, strings.Trim(name, "`")) {
				problems = append(problems, fmt.Sprintf("%s has no function %s", path, name))
			}
		}
	}
	return problems
}

// findUnenforcedRules finds the safety rules in the architecture page that cite no function, or a
// function that was renamed, moved or deleted.
func findUnenforcedRules(t testing.TB, repo fs.FS) (problems []string) {
	page := string(must.Get(fs.ReadFile(repo, architecturePage))(t))
	_, section, _ := strings.Cut(page, "\n## Safety rules\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rules := strings.Split(section, "\n### ")[1:]
	if len(rules) == 0 {
		return []string{architecturePage + " has no safety rules, so nothing would be checked"}
	}
	for _, rule := range rules {
		title, text, _ := strings.Cut(rule, "\n")
		for _, problem := range checkEnforcingFunctions(repo, text) {
			problems = append(problems, fmt.Sprintf("%s: %s: %s", architecturePage, title, problem))
		}
	}
	return problems
}

func TestSafetyRulesCiteExistingFunctions(t *testing.T) {
	const source = "package a\nfunc f() {}\nfunc (t *T) m() {}\n"
	const rule = "### Rule 1\nEnforced by:\n\n- "
	for section, want := range map[string]string{
		rule + "`f` and `T.m` in `a/a.go` check it.": "",

		rule + "`f`, `g` and `T.m` in `a/a.go`": "Rule 1: a/a.go has no function `g`",
		rule + "`U.m` in `a/a.go`":              "no function `U.m`",
		rule + "`f` in `a/b.go`":                "a/b.go: file does not exist",
		rule + "`f` (see `a/a.go`)":             "cited without a function",
		"### Rule 1\nSome text.":                "no function is cited",
		"Some text.":                            "has no safety rules",
	} {
		page := "# Top\n## Safety rules\nIntroduction.\n" + section + "\n## Next\n### Not a rule\n"
		repo := repositoryOf(architecturePage, page, "a/a.go", source)
		expectProblem(t, section, findUnenforcedRules(t, repo), want)
	}
	checkRepository(t, findUnenforcedRules)
}
