//go:build integration

package webui

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"github.com/quorate/quorate/test/must"
)

// axeSource installs the accessibility checker axe-core and returns its source. The lock file in
// testdata pins its version and checksum.
var axeSource = sync.OnceValues(func() ([]byte, error) {
	dir := filepath.Join("..", "..", "out", "lab", "axe")
	script := `mkdir -p "$1" && cp testdata/package*.json "$1" && cd "$1" && npm ci --prefer-offline ` +
		`--ignore-scripts --no-audit --no-fund`
	if out, err := exec.Command("sh", "-c", script, "sh", dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("npm ci: %w\n%s", err, out)
	}
	return os.ReadFile(filepath.Join(dir, "node_modules", "axe-core", "axe.min.js"))
})

// reportProblems reports each finding of a check as a test failure, with the current screen and
// window width. The test continues.
func (b *browser) reportProblems(found []string) {
	b.t.Helper()
	for _, text := range found {
		b.t.Errorf("%s: %s", mustEval[string](b, "`${location.hash} at ${innerWidth} px`"), text)
	}
}

// runAxe returns the violations of WCAG 2.2 AA and of best practices that axe-core finds.
func (b *browser) runAxe() []string {
	b.t.Helper()
	// The source is evaluated directly, because Trusted Types would reject a script element.
	if !mustEval[bool](b, "'axe' in window") {
		must.NoError(b.t, b.evaluate(string(must.Get(axeSource())(b.t)), nil))
	}
	return mustEval[[]string](b,
		`axe.run({runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'], resultTypes: ['violations'], preload: false})
		.then(r => r.violations.map(v => v.id + ', ' + v.nodes.length + ' times: ' + v.nodes[0].html.slice(0, 200) + '\n' + v.nodes[0].failureSummary))`)
}

// findInvisibleFocus returns a finding if the focused element has no outline or is outside the
// window (WCAG 2.4.7 and 2.4.11).
func (b *browser) findInvisibleFocus() []string {
	b.t.Helper()
	return mustEval[[]string](b, `(e => {
		const style = getComputedStyle(e), outlined = style.outlineStyle != 'none' && parseFloat(style.outlineWidth) > 0
		const seen = [...e.getClientRects()].some(r => r.width > 1 && r.height > 1 && r.bottom > 0 && r.top < innerHeight && r.right > 0 && r.left < innerWidth)
		return outlined && seen ? [] : ['the focus cannot be seen at ' + e.outerHTML.slice(0, 200)]
	})(document.activeElement)`)
}

// takeScreenshot returns a PNG image of the window, or of the entire page if whole is set.
func (b *browser) takeScreenshot(whole bool) ([]byte, error) {
	return b.driver.takeScreenshot(whole)
}
