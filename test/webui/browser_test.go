//go:build integration

package webui

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// browser is one tab of Chromium or Firefox.
//
// The test fails at its end if the page has logged an error, violated its Content Security Policy,
// opened a JavaScript dialog, or sent a request to a server that the test has not opened.
type browser struct {
	t             *testing.T
	driver        driver
	screenshotDir string // screenshotDir is next to the logs.

	mu                sync.Mutex
	problems          []string
	toleratedPatterns []string
}

// driver contains the operations that differ between the browsers. Tests use the methods of
// [browser] instead.
type driver interface {
	navigate(address string) error
	evaluate(script string, out any) error
	resizeWindow(width, height int) error
	emulateMedia(media, colorScheme string) error
	takeScreenshot(whole bool) ([]byte, error)
	// findElements returns the elements that have the role, and a name that contains name.
	findElements(role, name string) ([]element, error)
	// hasFocus reports whether the focused element has the role, and a name that contains name.
	hasFocus(role, name string) (bool, error)
	click(e element) error
	pressKey(name string) error
	typeText(text string) error
}

// forEachBrowser runs test in the subtest "chromium". In a full run, it then runs test again in the
// subtest "firefox". Each browser stops at the end of its subtest.
func forEachBrowser(t *testing.T, host *lab.Host, test func(t *testing.T, b *browser)) {
	t.Helper()
	t.Run("chromium", func(t *testing.T) { test(t, startBrowser(t, host, profile{})) })
	if isFullRun {
		t.Run("firefox", func(t *testing.T) { test(t, startFirefox(t, host)) })
	}
}

// attach completes the start of a browser. When the test ends, the process is killed and the
// problems that occurred on the page are reported.
func (b *browser) attach(d driver, process *lab.Process, screenshotDirName string) {
	b.t.Helper()
	b.driver = d
	b.screenshotDir = filepath.Join(filepath.Dir(process.LogPath), screenshotDirName)
	b.t.Cleanup(func() {
		if b.t.Failed() {
			png, _ := b.takeScreenshot(true) // The image is empty if the browser itself has failed.
			lab.WriteFile(b.t, b.screenshotDir, "last.png", string(png))
		}
		process.Kill()
		for _, problem := range b.takeProblems() {
			b.t.Error("in the browser: " + problem)
		}
	})
	b.resizeWindow(desktopViewport.width, desktopViewport.height)
}

// recordProblem records a problem that occurred on the page. Any goroutine may call it.
func (b *browser) recordProblem(problem error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.problems = append(b.problems, problem.Error())
}

// tolerateProblem ignores the problems that match a regular expression, because the test causes
// them on purpose. Examples are `status of 401` and `request to https://idp`.
func (b *browser) tolerateProblem(pattern string) {
	b.toleratedPatterns = append(b.toleratedPatterns, pattern)
}

// takeProblems returns the recorded problems that are not tolerated, without duplicates, and clears
// the record.
func (b *browser) takeProblems() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	problems := slices.Compact(slices.Sorted(slices.Values(b.problems)))
	b.problems = nil
	return slices.DeleteFunc(problems,
		regexp.MustCompile(cmp.Or(strings.Join(b.toleratedPatterns, "|"), "^$")).MatchString)
}

// evaluate runs JavaScript in the page, bypassing the Content Security Policy. It awaits the
// result, and decodes it into out unless out is nil.
func (b *browser) evaluate(script string, out any) error {
	return b.driver.evaluate(script, out)
}

// mustEval runs JavaScript in the page and returns its value. An error ends the test.
func mustEval[T any](b *browser, script string) (value T) {
	b.t.Helper()
	must.NoError(b.t, b.evaluate(script, &value))
	return value
}
