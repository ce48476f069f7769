package docs

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

// findUnlistedPages finds pages that are missing from the navigation in mkdocs.yml, and user pages
// to which docs/index.md does not link.
func findUnlistedPages(t testing.TB, repo fs.FS) (problems []string) {
	navigation := string(must.Get(fs.ReadFile(repo, "mkdocs.yml"))(t))
	index := string(must.Get(fs.ReadFile(repo, "docs/index.md"))(t))
	for _, page := range Pages(t, repo) {
		name, isInSite := strings.CutPrefix(page.Path, "docs/")
		if !isInSite {
			continue
		}
		if !strings.Contains(navigation, " "+name+"\n") {
			problems = append(problems, page.Path+" is not in the navigation of mkdocs.yml")
		}
		needsLink := name != "index.md" && !strings.HasPrefix(name, "dev/")
		if needsLink && !strings.Contains(index, "]("+name+")") {
			problems = append(problems, "docs/index.md does not link to "+page.Path)
		}
	}
	return problems
}

func TestEveryPageIsListed(t *testing.T) {
	for page, want := range map[string]string{
		"docs/guides/a.md": "",
		"docs/guides/b.md": "does not link to",
		"docs/guides/c.md": "is not in the navigation",
		"docs/dev/d.md":    "is not in the navigation",
	} {
		repo := repositoryOf(page, "", "mkdocs.yml", "- index.md\n- A: guides/a.md\n- guides/b.md\n",
			"docs/index.md", "[A](guides/a.md) [C](guides/c.md)")
		expectProblem(t, page, findUnlistedPages(t, repo), want)
	}
	checkRepository(t, findUnlistedPages)
}

// findMermaidDiagrams finds diagrams that the site could only render with a script from the
// network.
func findMermaidDiagrams(t testing.TB, repo fs.FS) (problems []string) {
	for _, page := range Pages(t, repo) {
		_, blocks := Split(page)
		for _, block := range blocks {
			if block.Language == "mermaid" {
				problems = append(problems,
					fmt.Sprintf("%s:%d: replace the Mermaid diagram with a text block or an SVG image",
						page.Path, block.Line))
			}
		}
	}
	return problems
}

func TestDiagramsNeedNoScript(t *testing.T) {
	const page = "```mermaid\nflowchart LR\n```\n"
	expectProblem(t, page, findMermaidDiagrams(t, repositoryOf("docs/a.md", page)), "docs/a.md:2")
	checkRepository(t, findMermaidDiagrams)
}
