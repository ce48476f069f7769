package docs

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	markdownLink = regexp.MustCompile(`\]\(([^): ]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ +(.+)$`)
	notInAnchor  = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
)

// hasAnchor reports whether a page has a heading with an anchor, by the rules of GitHub. mkdocs.yml
// selects the same rules, except for the suffix of a repeated heading, so links must not use that
// suffix.
func hasAnchor(page, anchor string) bool {
	prose, _ := Split(Text{Content: page})
	for _, match := range heading.FindAllStringSubmatch(prose.Content, -1) {
		title := notInAnchor.ReplaceAllString(strings.TrimSpace(match[1]), "")
		if strings.ReplaceAll(strings.ToLower(title), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// checkTarget checks that a file exists. If anchor is not empty, the file must have that anchor.
func checkTarget(repo fs.FS, file, anchor string) error {
	if !pathExists(repo, file) {
		return fmt.Errorf("%s does not exist", file)
	}
	if anchor == "" {
		return nil
	}
	if raw, err := fs.ReadFile(repo, file); err != nil || !hasAnchor(string(raw), anchor) {
		return fmt.Errorf("%s has no anchor #%s", file, anchor)
	}
	return nil
}

// findBrokenLinks finds relative Markdown links whose file or anchor does not exist.
func findBrokenLinks(t testing.TB, repo fs.FS) (problems []string) {
	for _, page := range Pages(t, repo) {
		prose, _ := Split(page)
		prose.Content = inlineCode.ReplaceAllString(prose.Content, "code")
		for _, match := range markdownLink.FindAllStringSubmatchIndex(prose.Content, -1) {
			relative, anchor, _ := strings.Cut(prose.Content[match[2]:match[3]], "#")
			file := page.Path
			if relative != "" {
				file = path.Join(path.Dir(page.Path), relative)
			}
			if err := checkTarget(repo, file, anchor); err != nil {
				problems = append(problems, fmt.Sprintf("%s:%d: %v", page.Path, prose.LineAt(match[0]), err))
			}
		}
	}
	return problems
}

func TestLinksResolve(t *testing.T) {
	for page, want := range map[string]string{
		"# Top\n[a](../a.md#rto--rpo-in-drill_run) [b](#top) [c](https://example.org/x) `[d](code)`": "",

		"\n![a](a.svg)":        "docs/x/y/b.md:2: docs/x/y/a.svg does not exist",
		"[a](../a.md#comment)": "no anchor #comment",
		"[a](#top)":            "no anchor #top",
	} {
		repo := repositoryOf("docs/x/a.md", "## RTO & RPO in `drill_run`\n"+shellBlock("# comment"),
			"docs/x/y/b.md", page)
		expectProblem(t, page, findBrokenLinks(t, repo), want)
	}
	checkRepository(t, findBrokenLinks)
}

// pathReferences are the ways in which a source file names a page or an example. The first group
// is a path below the directory, and the second group is an optional anchor.
var pathReferences = []struct {
	directory string
	keyword   string // A file without this text has no such reference.
	pattern   *regexp.Regexp
}{
	{
		"docs",
		"docs/",
		regexp.MustCompile(`(?:^|[^\w/.-])(?:\.\./)*docs/([\w./-]+\.(?:md|svg|png|json))\b(?:#([\w-]+))?`),
	},
	{"docs", "lab.Doc", regexp.MustCompile(`lab\.Doc(?:CodeBlock|Commands)\(\s*[\w.]+,\s+"([^"]+)"(),`)},
	{"examples", "lab.ReadExample", regexp.MustCompile(`lab\.ReadExample\(\s*[\w.]+,\s+"([^"]+)"()[,)]`)},
}

// sourceFile matches the names of text files that can refer to the documentation.
var sourceFile = regexp.MustCompile(
	`\.(go|sh|ya?ml|js|py|html|md|service|\w+sonnet)$|^Makefile$|^\.ci/|^image/package/`,
)

// findMissingPaths finds references from source files to pages, anchors and examples that do not
// exist.
func findMissingPaths(t testing.TB, repo fs.FS) (problems []string) {
	isSource := func(name string) bool {
		return sourceFile.MatchString(name) && !strings.HasPrefix(name, "test/docs/") // These tests invent paths.
	}
	for _, file := range readFiles(t, repo, isSource) {
		for _, reference := range pathReferences {
			if !strings.Contains(file.Content, reference.keyword) {
				continue
			}
			for _, match := range reference.pattern.FindAllStringSubmatch(file.Content, -1) {
				if err := checkTarget(repo, path.Join(reference.directory, match[1]), match[2]); err != nil {
					problems = append(problems, fmt.Sprintf("%s: %v", file.Path, err))
				}
			}
		}
	}
	return problems
}

func TestNamedPathsExist(t *testing.T) {
	for source, want := range map[string]string{
		"See docs/a.md#top, or https://example.org/docs/b.md.": "",

		"See docs/b.md.":                        "docs/b.md does not exist",
		`"../../docs/a.md#end"`:                 "no anchor #end",
		`lab.DocCodeBlock(t, "b.md", "#", "c")`: "docs/b.md does not exist",
		`lab.ReadExample(t, "a/b.sql")`:         "examples/a/b.sql does not exist",
	} {
		expectProblem(t, source, findMissingPaths(t, repositoryOf("docs/a.md", "# Top", "a/b.go", source)), want)
	}
	checkRepository(t, findMissingPaths)
}
