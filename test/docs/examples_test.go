package docs

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
)

// containsBlock reports whether a file contains the lines of a block. The block may omit their
// common indentation.
func containsBlock(file, block string) bool {
	for indent := ""; len(indent) <= 12; indent += " " {
		var indented strings.Builder
		for line := range strings.Lines(block) {
			if line != "\n" {
				indented.WriteString(indent)
			}
			indented.WriteString(line)
		}
		if strings.Contains("\n"+file+"\n", "\n"+indented.String()) {
			return true
		}
	}
	return false
}

// findStaleExamples finds code blocks that no longer match the example file that their marker
// names, and markers without a block.
func findStaleExamples(t testing.TB, repo fs.FS) (problems []string) {
	for _, page := range Pages(t, repo) {
		prose, blocks := Split(page)
		if slices.ContainsFunc(strings.Split(prose.Content, "\n"), exampleMarker.MatchString) {
			problems = append(problems, page.Path+" has an example marker that is not directly before a code block")
		}
		for _, block := range blocks {
			if block.Example == "" {
				continue
			}
			raw, err := fs.ReadFile(repo, "examples/"+block.Example)
			if err == nil && !containsBlock(string(raw), block.Content) {
				err = fmt.Errorf("examples/%s does not contain this block", block.Example)
			}
			if err != nil {
				problems = append(problems, fmt.Sprintf("%s:%d: %v", page.Path, block.Line, err))
			}
		}
	}
	return problems
}

func TestBlocksMatchTheirExampleFiles(t *testing.T) {
	const marker = "<!-- example: a/a.yaml -->\n"
	for page, want := range map[string]string{
		marker + "```yaml\na:\n  b: 10\n```":       "",
		marker + "  ```yaml\n  b: 10\n  ```":       "",
		marker + "```yaml\na:\n  b: 1\n```":        "does not contain",
		marker + "```yaml\na:\nb: 10\n```":         "does not contain",
		marker + "\n```yaml\na:\n```":              "not directly before",
		"<!-- example: b.yaml -->\n```yaml\n```\n": "does not exist",
	} {
		repo := repositoryOf("docs/a.md", page, "examples/a/a.yaml", "a:\n  b: 10\nc: 2\n")
		expectProblem(t, page, findStaleExamples(t, repo), want)
	}
	checkRepository(t, findStaleExamples)
}

// findGuidesWithoutExamples finds guides that show YAML but have no files in their directory below
// examples/.
func findGuidesWithoutExamples(t testing.TB, repo fs.FS) (problems []string) {
	for _, page := range UserPages(t, repo) {
		_, blocks := Split(page)
		hasConfiguration := slices.ContainsFunc(blocks, func(b Block) bool { return b.Language == "yaml" })
		if path.Dir(page.Path) != "docs/guides" || !hasConfiguration {
			continue
		}
		directory := "examples/" + strings.TrimSuffix(path.Base(page.Path), ".md")
		if files, _ := fs.ReadDir(repo, directory); len(files) == 0 {
			problems = append(problems,
				fmt.Sprintf("%s shows configuration, but %s has no files", page.Path, directory))
		}
	}
	return problems
}

func TestGuidesHaveExamples(t *testing.T) {
	for page, want := range map[string]string{"docs/guides/a.md": "", "docs/guides/b.md": "examples/b has no files"} {
		repo := repositoryOf(page, "```yaml\na: 1\n```\n", "examples/a/quorate.yaml", "a: 1\n")
		expectProblem(t, page, findGuidesWithoutExamples(t, repo), want)
	}
	checkRepository(t, findGuidesWithoutExamples)
}
