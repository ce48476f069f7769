package webui_test

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/webui"
)

var (
	staticImport  = regexp.MustCompile(`from ?['"]([^'" ]+\.js)['"]`)
	dynamicImport = regexp.MustCompile(`import\('([^']+\.js)'\)`)
	preloadLink   = regexp.MustCompile(`rel="modulepreload" href="([^"]+)"`)
)

// findImports adds a module to found, together with all modules that it imports directly or
// indirectly in a way that one of the patterns matches. It fails the test if a module is missing.
func findImports(t *testing.T, url string, found map[string]bool, patterns ...*regexp.Regexp) {
	if found[url] {
		return
	}
	found[url] = true
	file, exists := webui.Files()[url]
	must.Equal(t, exists, true, "for whether the imported module exists: ", url)
	for _, pattern := range patterns {
		for _, match := range pattern.FindAllSubmatch(file.Bytes, -1) {
			findImports(t, path.Join(path.Dir(url), string(match[1])), found, patterns...)
		}
	}
}

// A browser discovers the modules that are not preloaded one level at a time, with a round trip for
// each level. Preloading further modules would delay the overview.
func TestIndexPreloadsExactlyTheModulesOfTheOverview(t *testing.T) {
	needed := map[string]bool{}
	findImports(t, "/page/app.js", needed, staticImport)
	preloaded := []string{"/page/app.js"}
	for _, match := range preloadLink.FindAllSubmatch(webui.Files()["/"].Bytes, -1) {
		preloaded = append(preloaded, string(match[1]))
	}
	slices.Sort(preloaded)
	must.Equal(t, strings.Join(preloaded, "\n"), strings.Join(slices.Sorted(maps.Keys(needed)), "\n"))
}

func TestEveryModuleIsImported(t *testing.T) {
	imported := map[string]bool{}
	findImports(t, "/page/app.js", imported, staticImport, dynamicImport)
	for url := range webui.Files() {
		must.Equal(t, imported[url], strings.HasSuffix(url, ".js"), "for whether this file is imported: ", url)
	}
}
