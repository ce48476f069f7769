//go:build integration

package webui

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/lab"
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
	var r struct{ Data []byte }
	err := b.call("Page.captureScreenshot", object{"captureBeyondViewport": whole}, &r)
	return r.Data, err
}

// TestChecksCanFail runs the checks on a page that has every defect that they should find.
func TestChecksCanFail(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "style-src-attr 'none'")
		fmt.Fprint(w, `<!doctype html><meta name=viewport content="width=device-width"><style>p {color: #bbb; width: 500px} button {outline: none}</style>
			<p style="top: 0">undefined</p><p>turned &#x202e;</p><img src="http://127.0.0.1:9/far"><input aria-label="Word"><a href="#x" tabindex="-1">skipped</a>
			<button onclick="console.error('logged'); document.body.append('pressed ' + document.querySelector('input').value); missing()">Press</button>`)
	}))
	defer server.Close()
	b := startBrowser(t, lab.LocalHost(t), profile{})
	b.open(server.URL)
	b.fillField("Word", "twice")
	b.pressKeys("Tab")
	must.Contain(t, strings.Join(b.findInvisibleFocus(), ""), "cannot be seen at <button")
	b.pressKeys("Enter")
	b.click("button", "Press")
	b.waitForText("pressed twicepressed twice")
	must.Contain(t, strings.Join(b.runAxe(), "\n"), "color-contrast", "image-alt", "landmark-one-main")
	must.Contain(t, strings.Join(b.findGarbledText(), "\n"), "undefined", "turned", "has become markup: <img")
	must.Contain(t, strings.Join(b.findKeyboardProblems(), "\n"), "cannot be seen at <button", "does not lead to <a")
	b.setViewport(phoneViewport)
	must.Contain(t, strings.Join(b.findHorizontalOverflow(phoneViewport.width), ""), "sideways, by <p")
	must.Contain(t, strings.Join(b.takeProblems(), "\n"), "Content Security Policy",
		"a request to http://127.0.0.1:9/far", "logged", "missing is not defined")
}
