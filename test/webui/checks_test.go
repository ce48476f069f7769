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

// axeSource is axe-core, as the lock file in testdata has it by version and checksum.
var axeSource = sync.OnceValues(func() ([]byte, error) {
	dir := filepath.Join("..", "..", "out", "lab", "axe")
	script := `mkdir -p "$1" && cp testdata/package*.json "$1" && cd "$1" && npm ci --prefer-offline --ignore-scripts --no-audit --no-fund`
	if out, err := exec.Command("sh", "-c", script, "sh", dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("npm ci: %w\n%s", err, out)
	}
	return os.ReadFile(filepath.Join(dir, "node_modules", "axe-core", "axe.min.js"))
})

// report fails the test, which goes on, for each thing that a check has found.
func (b *browser) report(found []string) {
	b.t.Helper()
	for _, text := range found {
		b.t.Errorf("%s: %s", js[string](b, "`${location.hash} at ${innerWidth} px`"), text)
	}
}

// axe returns what axe-core finds against WCAG 2.2 AA and its best practices.
func (b *browser) axe() []string {
	b.t.Helper()
	if !js[bool](b, "'axe' in window") { // evaluated: Trusted Types refuse a script element
		must.NoError(b.t, b.evaluate(string(must.Get(axeSource())(b.t)), nil))
	}
	return js[[]string](b, `axe.run({runOnly: ['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa', 'best-practice'], resultTypes: ['violations'], preload: false})
		.then(r => r.violations.map(v => v.id + ', ' + v.nodes.length + ' times: ' + v.nodes[0].html.slice(0, 200) + '\n' + v.nodes[0].failureSummary))`)
}

// unseenFocus says if what has the focus has no outline, or is out of sight (WCAG 2.4.7 and 2.4.11).
func (b *browser) unseenFocus() []string {
	b.t.Helper()
	return js[[]string](b, `(e => {
		const style = getComputedStyle(e), outlined = style.outlineStyle != 'none' && parseFloat(style.outlineWidth) > 0
		const seen = [...e.getClientRects()].some(r => r.width > 1 && r.height > 1 && r.bottom > 0 && r.top < innerHeight && r.right > 0 && r.left < innerWidth)
		return outlined && seen ? [] : ['the focus cannot be seen at ' + e.outerHTML.slice(0, 200)]
	})(document.activeElement)`)
}

// screenshot is a PNG of the window, or of all that the page has if whole.
func (b *browser) screenshot(whole bool) ([]byte, error) {
	var r struct{ Data []byte }
	err := b.call("Page.captureScreenshot", object{"captureBeyondViewport": whole}, &r)
	return r.Data, err
}

// TestChecksCanFail shows the checks a page that has every fault.
func TestChecksCanFail(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Security-Policy", "style-src-attr 'none'")
		fmt.Fprint(w, `<!doctype html><meta name=viewport content="width=device-width"><style>p {color: #bbb; width: 500px} button {outline: none}</style>
			<p style="top: 0">undefined</p><p>turned &#x202e;</p><img src="http://127.0.0.1:9/far"><input aria-label="Word"><a href="#x" tabindex="-1">skipped</a>
			<button onclick="console.error('logged'); document.body.append('pressed ' + document.querySelector('input').value); missing()">Press</button>`)
	}))
	defer server.Close()
	b := browse(t, lab.LocalHost(t), profile{})
	b.open(server.URL)
	b.fill("Word", "twice")
	b.press("Tab")
	must.Contain(t, strings.Join(b.unseenFocus(), ""), "cannot be seen at <button")
	b.press("Enter")
	b.click("button", "Press")
	b.wait("pressed twicepressed twice")
	must.Contain(t, strings.Join(b.axe(), "\n"), "color-contrast", "image-alt", "landmark-one-main")
	must.Contain(t, strings.Join(b.garbled(), "\n"), "undefined", "turned", "has become markup: <img")
	must.Contain(t, strings.Join(b.pastTheKeyboard(), "\n"), "cannot be seen at <button", "does not lead to <a")
	b.show(phone)
	must.Contain(t, strings.Join(b.sideways(phone.width), ""), "sideways, by <p")
	must.Contain(t, strings.Join(b.takeFaults(), "\n"), "Content Security Policy", "a request to http://127.0.0.1:9/far", "logged", "missing is not defined")
}
